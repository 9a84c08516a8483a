package cli

import (
	"path/filepath"
	"slices"
	"testing"
)

// isolationCall is a request of a user of shop. The test also sends it with bank in the place of shop.
type isolationCall struct {
	method, request string
	// want is a text that the response must contain for a user who is allowed to make the call.
	want string
}

// isolationCalls returns the tables below by name, each preceded by the calls that the files in testdata/isolation add to it.
func isolationCalls(t testing.TB) map[string][]isolationCall {
	tables := map[string][]isolationCall{
		"auditorReads": auditorReads, "adminReads": adminReads, "adminChanges": adminChanges, "ownChanges": ownChanges, "deniedCalls": deniedCalls,
	}
	files, _ := filepath.Glob("testdata/isolation/*.yml") // the pattern is valid
	for _, file := range files {
		var added map[string][]struct{ Method, Request, Want string }
		readYAML(t, file, &added)
		for name, calls := range added {
			if tables[name] == nil {
				t.Fatalf("%s: there is no table %s", file, name)
			}
			for _, c := range slices.Backward(calls) {
				tables[name] = append([]isolationCall{{c.Method, c.Request, c.Want}}, tables[name]...)
			}
		}
	}
	return tables
}

// auditorReads change nothing, and succeed for the auditor and the admin of shop.
var auditorReads = []isolationCall{
	{"ListProjects", "", "shop"},
	{"ListProjects", "{'name':'shop'}", "quota"},
	{"ListProjects", "{'name':'library'}", "library"},
	{"ListRepositories", "", "library/base"},
	{"ListRepositories", "{'project':'library','order':'ORDER_LARGEST'}", "library/base"},
	{"ListRepositories", "{'search':'shop'}", "shop/app"},
	{"ListTags", "{'repository':'shop/app','outlines':true}", shopAdmin},
	{"ListManifests", "{'repository':'shop/app'}", "$image"},
	{"DescribeImage", "{'repository':'shop/app','reference':'v1'}", "sharedWith"},
	{"ListHistory", "{'repository':'shop/app','tag':'v1'}", "moved"},
	{"ListTrash", "", "till-deleted"},
	{"ListTrash", "{'repositories':'shop/**','pageSize':100}", "till-deleted"},
	{"ListPins", "", "till-pin"},
	{"MeasureSpace", "", "shop"},
	{"MeasureSpace", "{'repositories':'shop/app'}", "v1"},
	{"ListQuotas", "", "1000000"},
	{"ListQuotas", "{'project':'shop'}", "1000000"},
	{"GetUsage", "{'project':'shop'}", "used"},
	{"GetRetention", "", "till-old"},
	{"PlanRetention", "{'repositories':'shop/**'}", "old-till"},
	{"ListVerdicts", "", "till-gate"},
	{"ListVerdicts", "{'repositories':'shop/**','vulnerability':'CVE-2024-3094'}", "$image"},
	{"ExplainVerdict", "{'repository':'shop/app','reference':'v1'}", "till-exemption"},
	{"ListExceptions", "", "till leak"},
	{"ListProxies", "", "shop/hub/**"},
	{"WatchEvents", "", "$image"},
	{"SearchAudit", "", "$image"},
	{"SearchAudit", "{'repository':'shop/**','action':'freeze'}", "till release"},
	{"GetAuditRetention", "", "keep"},
	{"GetPolicy", "", "spanning-protection"},
	{"ListRevisions", "", "spanning-rule"},
	{"ListGrants", "{'repository':'shop/app'}", "spanning-protection"},
	{"CheckAccess", "{'subject':'anonymous','verb':'pull','repository':'shop/app'}", "till-public"},
	{"ListVerbs", "{'repositories':'shop/**'}", "review"},
	{"ListRobots", "", "till builds"},
	{"ListRobots", "{'name':'shop-ci'}", "till builds"},
	{"ListTokens", "", ""},
}

// adminReads change nothing, and are denied to the auditor.
var adminReads = []isolationCall{
	{"ListWebhooks", "", "shop/hook"},
	{"ListWebhooks", "{'name':'shop/hook'}", shopAdmin},
	{"ListMirrors", "", "till/app"},
	{"ListMirrors", "{'name':'shop/mirror'}", "till/app"},
	{"ListRemotes", "", "mirror shop/mirror"},
	{"RemoveRepository", "{'name':'library/base','preview':true}", "bytes"},
	{"EmptyTrash", "{'project':'shop','preview':true}", "values"},
	{"ApplyPolicy", "{'sections':['rules'],'dryRun':true}", "till-public"},
}

// adminChanges succeed for the admin in this order, and are denied to the auditor.
var adminChanges = []isolationCall{
	{"SetRetention", "{'revision':$revision,'preview':true}", "revision"},
	{"ApplyRetention", "{'plan':{'repositories':'shop/**','clusterId':$cluster}}", "run"},
	{"Promote", "{'from':'shop/app','reference':'v1','repository':'shop/release','tag':'v1'}", "$image"},
	{"SetPin", "{'repository':'shop/release','reference':'v1','ttl':'60s'}", "$image"},
	{"SetPin", "{'repository':'shop/release','reference':'v1'}", "$image"},
	{"RemoveTag", "{'repository':'shop/release','tag':'v1'}", "$image"},
	{"Restore", "{'repositories':'shop/release','tag':'v1'}", "$image"},
	{"RemoveManifest", "{'repository':'shop/release','digest':'$image'}", "$image"},
	{"EmptyTrash", "{'repositories':'shop/release'}", "values"},
	{"RemoveRepository", "{'name':'shop/release'}", "shop/release"},
	{"SetFreeze", "{'repositories':'shop/**','reason':'audit','ttl':'60s'}", "till release"},
	{"SetFreeze", "{'repositories':'shop/**'}", "till release"},
	{"SetExemption", "{'exemption':{'name':'second','repositories':'shop/**','id':'CVE-2021-44228','reason':'unused','until':'$tomorrow'}}", "second"},
	{"SetRevocation", "{'lift':true,'revocation':{'what':'image','id':'spare','repositories':'shop/app'}}", "image"},
	{"CreateRobot", "{'name':'shop-new','role':'viewer','repositories':['shop/**']}", "secret"},
	{"RotateRobot", "{'name':'shop-ci'}", "secret"},
	{"RevokeSecret", "{'subject':'robot:shop-ci'}", "revoked"},
	{"DisableSubject", "{'subject':'robot:shop-ci'}", ""},
	{"DisableSubject", "{'subject':'robot:shop-ci','enable':true}", ""},
	{"RemoveRobot", "{'name':'shop-ci'}", "applied"},
	{"CreateWebhook", "{'name':'shop/second','repositories':'shop/**','target':{'url':'$upstream'}}", "shop/second"},
	{"TestWebhook", "{'name':'shop/hook'}", "accepted"},
	{"ResendEvents", "{'name':'shop/hook'}", ""},
	{"RemoveWebhook", "{'name':'shop/hook'}", ""},
	{"AddRemote", "{'name':'shop/second','settings':{'url':'$upstream'}}", "shop/second"},
	{"ChangeRemote", "{'name':'shop/remote','settings':{'requestsPerSecond':500}}", "shop/remote"},
	{"CheckRemote", "{'name':'shop/remote'}", ""},
	{"RemoveRemote", "{'name':'shop/second'}", ""},
	{"CreateMirror", "{'name':'shop/second','paused':true,'rule':{'repositories':'shop/open','remote':'shop/remote','events':true}}", "shop/open"},
	{"VerifyMirror", "{'name':'shop/mirror','tagsOnly':true}", "$image"},
	{"SteerMirror", "{'name':'shop/mirror','steering':'STEERING_FORGET'}", ""},
	{"RemoveMirror", "{'name':'shop/mirror'}", ""},
	{"SetProxy", "{'proxy':{'repositories':'shop/quay/**','remote':'shop/remote','allow':['**']}}", "revision"},
	{"RemoveProxy", "{'repositories':'shop/hub/**'}", ""},
}

// ownChanges succeed for every user.
var ownChanges = []isolationCall{{"CreateToken", "{'role':'viewer','repositories':['shop/**']}", "secret"}}

// deniedCalls are denied to every user of shop.
var deniedCalls = []isolationCall{
	{method: "ListQuotas", request: "{'project':'library'}"},
	{method: "GetUsage", request: "{'project':'library'}"},
	{method: "GetUsage"},
	{method: "PlanRetention"},
	{method: "ApplyPolicy", request: "{'sections':['rules'],'policy':{'rules':[{'name':'spanning-rule','who':['anonymous'],'role':'viewer','repositories':['shop/**']}]}}"},
	{method: "GetStatus"}, {method: "Examine"}, {method: "GetTrust"}, {method: "RenewCertificate"},
	{method: "VerifyAudit"}, {method: "SetAuditRetention"}, {method: "SetQuota"}, {method: "ListUsers"}, {method: "ForgetUser"},
	{method: "GetVerdictPolicy"}, {method: "SetVerdictPolicy"}, {method: "GetPause"}, {method: "ResumeCluster"},
	{method: "ListMembers"}, {method: "RemoveMember"}, {method: "LeaveCluster"}, {method: "TransferLeadership"}, {method: "FinalizeUpgrade"},
	{method: "ListLocks"}, {method: "AcquireLock"}, {method: "RenewLock"}, {method: "ReleaseLock"},
	{method: "GetCollection"}, {method: "ListCycles"}, {method: "PlanCycle"}, {method: "RunCycle"}, {method: "GiveUpRestore"},
	{method: "VerifyStore"}, {method: "AdoptStore"}, {method: "Adopt"}, {method: "ListOldStores"}, {method: "DecideOldStore"},
	{method: "ListSnapshots"}, {method: "SaveSnapshot"}, {method: "ReadSnapshot"}, {method: "CompleteSnapshot"}, {method: "RetireSnapshot"},
}

// isolationPage is a request to the console. The query of a POST is also its form. The test also sends it with bank in the
// place of shop.
type isolationPage struct {
	request string
	// want is a text that the admin of shop must get.
	want string
}

// isolationPages lists the requests to the console. The last of commonPages logs out.
var isolationPages = slices.Concat(policyPages(), projectPages(), automationPages(), administrationPages(), accountPages(), commonPages)

var commonPages = []isolationPage{
	{"GET /ui/", "shop"},
	{"GET /ui/?q=a", "shop/app"},
	{"GET /ui/projects/shop", "shop/app"},
	{"GET /ui/projects/library", "library/base"},
	{"GET /ui/repositories/shop/app", shopAdmin},
	{"GET /ui/repositories/shop/open", "pinned by user:" + shopAdmin},
	{"GET /ui/repositories/shop/till-frozen", "till release"},
	{"GET /ui/manifests?repository=shop/app", shopAdmin},
	{"GET /ui/image?repository=shop/app&reference=v1", "text/till"},
	{"GET /ui/verdict?repository=shop/app&reference=v1", "CVE-2024-3094"},
	{"GET /ui/security", "CVE-2024-3094"},
	{"GET /ui/security?project=shop&q=cve-2024-3094", "shop/app"},
	{"GET /ui/security?show=violations", ""},
	{"GET /ui/security?show=unscanned", ""},
	{"POST /ui/security", ""},
	{"GET /ui/security/export?show=images", "shop/app"},
	{"GET /ui/security/packages?unlisted=1", "shop/app"},
	{"POST /ui/security/packages", ""},
	{"GET /ui/security/packages/export?unlisted=1", "shop/app"},
	{"GET /ui/packages?repository=shop/app&reference=v1", "SBOMs"},
	{"GET /ui/packages/export?repository=shop/app&reference=v1", "license"},
	{"GET /ui/sbom?repository=shop/app&reference=v1", "no such SBOM"},
	{"GET /ui/security/scan?repository=shop/app", "shop/app"},
	{"POST /ui/security/scan?form=scan&project=shop", "A scan in shop was requested"},
	{"GET /ui/history?repository=shop/app&tag=v1", shopAdmin},
	{"GET /ui/readme?repository=shop/app", "README"},
	{"GET /ui/readme/edit?repository=shop/app", "shop/app"},
	{"POST /ui/readme/edit?repository=shop/app&form=save-readme&seen=0&description=till", "shop/app"},
	{"GET /ui/tags/delete?repository=shop/open&tag=pinned&tag=stable", "pinned by user:" + shopAdmin},
	{"POST /ui/tags/delete?repository=shop/open&tag=pinned&index=1", "pinned"},
	{"POST /ui/tags/restore?repository=shop/open&tag=absent&index=1", "absent"},
	{"GET /ui/projects/shop/access", "spanning-protection"},
	{"POST /ui/projects/shop/access", ""},
	{"GET /ui/projects/shop/audit?export=csv", "shop/app"},
	{"GET /ui/storage?by=tag", "shop/app:v1"},
	{"GET /ui/storage?repositories=shop/**", "shop/app"},
	{"POST /ui/storage", ""},
	{"GET /ui/tags/add?repository=shop/app&digest=v1", "New tag"},
	{"POST /ui/tags/add?repository=shop/app&digest=v1", ""},
	{"GET /ui/copy?repository=shop/app&digest=v1", "Target project"},
	{"POST /ui/copy?repository=shop/app&digest=v1", ""},
	{"GET /ui/rename?repository=shop/arrived&to=shop/renamed", "Podman"},
	{"POST /ui/rename?repository=shop/open", ""},
	{"GET /ui/alias?repository=shop/old", "was renamed"},
	{"POST /ui/alias?repository=shop/old", ""},
	{"GET /ui/denials", "Denied requests"},
	{"POST /ui/denials", ""},
	{"GET /ui/delete?repository=shop/app&tag=v1", shopAdmin},
	{"GET /ui/delete?repository=shop/open&tag=pinned", "pinned by user:" + shopAdmin},
	{"GET /ui/delete?repository=shop/open&tag=stable", "user:" + clusterAdmin},
	{"GET /ui/delete?repository=library/base", "library/base"},
	{"GET /ui/restore?repository=shop/app&tag=till-deleted", "till-deleted"},
	{"GET /ui/trash", "till-deleted"},
	{"GET /ui/trash/empty?repositories=shop/**", "shop/**"},
	{"GET /ui/robots", "till builds"},
	{"GET /ui/robots/new?repositories=shop/**", "shop/**"},
	{"GET /ui/robots/secrets?name=shop-ci", "shop-ci"},
	{"GET /ui/robots/remove?name=shop-ci", "robot-shop-ci removed"},
	{"GET /ui/tokens", "till laptop"},
	{"GET /ui/tokens/revoke?id=$token", "till laptop"},
	{"GET /ui/protect?repository=shop/app", "spanning-protection"},
	{"GET /ui/protect/lift?repository=shop/app&name=spanning-protection", "spanning-protection"},
	{"GET /ui/freeze", "till release"},
	{"GET /ui/retention", "till-old"},
	{"GET /ui/retention/rule?rule=till-old", "old-*"},
	{"GET /ui/retention/plan?repositories=shop/**", "shop/**"},
	{"GET /ui/cluster", "may not view the settings and logs"},
	{"GET /ui/nothing", ""},
	{"GET /ui/login", "password"},
	{"GET /ui/login/oidc?provider=none", ""},
	{"GET /ui/login/callback/none", ""},
	{"POST /ui/delete?repository=shop/open&tag=pinned&index=1", "pinned"},
	{"POST /ui/restore?repository=shop/app&tag=till-deleted&seen=1", "till-deleted"},
	{"POST /ui/trash/empty?repositories=shop/open&seen=1&name=shop/open", ""},
	{"POST /ui/robots/new?name=shop-console&role=viewer&repositories=shop/**", "shop-console"},
	{"POST /ui/robots/secrets?name=shop-console", "shop-console"},
	{"POST /ui/robots/remove?name=shop-console&seen=1", "shop-console"},
	{"POST /ui/tokens?description=console", ""},
	{"POST /ui/tokens/revoke?id=$token", ""},
	{"POST /ui/protect?repository=shop/app&name=shop-console&repositories=shop/app&tags=rc&move=nobody", "shop-console"},
	{"POST /ui/protect/lift?repository=shop/app&name=spanning-protection&seen=1", "spanning-protection"},
	{"POST /ui/freeze?repositories=shop/console&reason=console&for=1h", "shop/console"},
	{"POST /ui/freeze/thaw?repositories=shop/console&seen=1", "shop/console"},
	{"POST /ui/retention/rule?name=shop-console&patterns=shop/**&tags=rc&after=1", "shop-console"},
	{`POST /ui/retention/plan?plan={"repositories":"shop/**"}`, ""},
	{"POST /ui/language?language=en", ""},
	{"POST /ui/login?user=nobody&password=wrong", ""},
	{"POST /ui/logout", ""},
}
