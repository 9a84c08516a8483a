package admin

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const releases = `{'sections':['protect'],'policy':{'protections':[
	{'name':'releases','repositories':['**'],'tags':['v*'],'move':['nobody'],'delete':['user:root']}]}}`

// rulesOf returns a request that applies only these rules.
func rulesOf(rules ...string) string {
	return "{'sections':['rules'],'policy':{'rules':[" + strings.Join(rules, ",") + "]}}"
}

// with adds fields to a request.
func with(fields, request string) string { return "{" + fields + "," + request[1:] }

const dry = "'dryRun':true"

func TestProjectAuditorSeesOnlyTheirScope(t *testing.T) {
	o := newAccessFixture(t)
	o.want("root", "CreateRobot", "{'name':'hidden2','role':'viewer','repositories':['hidden/absent']}")
	o.want("root", "ApplyPolicy", releases)
	token := o.secret("root", "CreateToken", "{'repositories':['pay/**']}")
	o.ids["narrowed"] = policy.Identity{Subject: token.Subject, Secret: token.ID, Issued: token.GetCreated().GetIndex()}
	for method, shown := range map[string]string{"GetPolicy": "user:dev", "ListRevisions": "releases", "ListRobots": "'ci'", "ListRepositories": "pay/api"} {
		o.want("auditor", method, "", shown, "hidden", "!owner")
		for _, who := range []string{"lead", "clerk", "narrowed"} {
			o.want(who, method, "", shown, "!hidden", "!'revision':'2'")
		}
	}
	o.want("lead", "GetPolicy", "{'revision':1}", "!hidden", "!releases", "'partial':true")
	o.want("lead", "ListTokens", "", "!user:root")
	o.want("lead", "RevokeSecret", "{'id':'$token'}", "not_found", "!user:root")
	o.want("lead", "ApplyPolicy", rulesOf(), "!hidden", "!'groups'", "no longer admin of: pay/**")
	o.want("root", "GetPolicy", "", "hidden/**", "!pay/**")
}

func TestPatternsOverlapIfANameCanMatchBoth(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"**", "a"}: true, {"a/**", "a/b/c"}: true, {"a/x*", "a/*y"}: true, {"a/*/c", "a/b/**"}: true, {"a/*x*", "a/bxb"}: true,
		{"a/**", "a"}: false, {"a/**", "ab/**"}: false, {"a/x*", "a/y*"}: false, {"a/*x", "a/*y"}: false, {"a/*", "a/b/**"}: false,
	} {
		if newReviewScope(pair[:1]).overlaps(pair[1:]) != want || newReviewScope(pair[1:]).overlaps(pair[:1]) != want {
			t.Errorf("%v: expected %t", pair, want)
		}
	}
}

func TestPreviewWarnsOfLikelyMistakes(t *testing.T) {
	f := newAccessFixture(t)
	same := with(dry, rulesOf(fixtureRules))
	f.want("root", "ApplyPolicy", same, "creates one): ci, hidden'", "!changes")
	f.secret("lead", "RotateRobot", "{'name':'ci'}")
	f.secret("root", "RotateRobot", "{'name':'hidden'}")
	f.want("root", "ApplyPolicy", same, "!warnings")
	for rule, warning := range map[string]string{
		"'who':['user:rot'],'repositories':['pay/*']":                  "htpasswd users: user:rot'",
		"'who':['group:pya'],'repositories':['pay/*']":                 "match nobody: group:pya'",
		"'who':['user:dev'],'repositories':['pay','pay/a*']":           "no repository now: pay'",
		"'who':['anonymous'],'repositories':['pay/*']":                 "without any login: new'",
		"'who':['robot:ci','robot:hidden'],'repositories':['**']":      "user created: ci (by user:lead)'",
		"'who':['robot:ci'],'repositories':['pay/*'],'tags':['dev-1']": "!warnings",
	} {
		f.want("root", "ApplyPolicy", with(dry, rulesOf(fixtureRules, "{'name':'new','role':'developer',"+rule+"}")), warning)
	}
	f.want("root", "ApplyPolicy", "{"+dry+",'sections':['groups'],'policy':{'groups':[{'name':'pay'},{'name':'hidden','members':['robot:ci']}]}}",
		"groups that are empty: pay'", "ci (by user:lead)")
	f.want("root", "ApplyPolicy", strings.Replace(same, ",'tags':['dev-*']", "", 1), "'removed':['dev-*'],'added':['(all tags)']")
	f.want("socket", "ApplyPolicy", strings.Replace(same, "user:root", "user:rot", 1), "no admin of ** remains", "!yourself")
	f.want("root", "ApplyPolicy", rulesOf(), "get disabled: ci, hidden'", "no longer admin of: **", "no admin of ** remains")
	f.want("socket", "ApplyPolicy", same, "old secrets or mappings become valid: ci, hidden'")
	f.want("socket", "CreateRobot", "{'name':'ci'}", "aborted")
	f.serve(func(c *Config) { c.Users = nil })
	f.want("socket", "ApplyPolicy", same, "auth: none", "!htpasswd")
}

func TestRemovingInitialRuleListsLostPermissions(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyPolicy", rulesOf(fixtureRules, "{'name':'initial','who':['login:htpasswd'],'role':'maintainer','repositories':['**']}"),
		"initial is restored", "!losses")
	f.want("root", "ApplyPolicy", releases, "initial is still active", "!is restored")
	f.serve(func(c *Config) { c.Users = func() []string { return append(fixtureUsers(), "x", "y") } })
	f.want("root", "ListGrants", "{'repository':'any'}", "{'subject':'user:x','verbs':['list','pull','push','delete','pin'],'rules':['initial']}")
	f.want("root", "ApplyPolicy", "{'endInitial':true}", "!'root'", "!still stands",
		"{'users':['dev'],'verbs':['pull','push','delete','pin'],'keeps':'developer on pay/**'}", "{'users':['x','y'],'verbs':['pull','push','delete','pin']}")
}

func TestConcurrentChangeIsNotOverwritten(t *testing.T) {
	f := newAccessFixture(t)
	otherNode := *f
	between := func(fn func()) {
		f.serve(func(c *Config) { c.Ledger = hookedLedger{Ledger: c.Ledger, propose: sync.OnceFunc(fn)} })
	}
	between(func() { otherNode.want("root", "ApplyPolicy", releases) })
	f.want("root", "ApplyPolicy", with("'revision':1", rulesOf()), "aborted", "changed to revision 2")
	between(func() { otherNode.want("root", "CreateRobot", "{'name':'first'}") })
	f.want("root", "CreateRobot", "{'name':'second'}")
	f.want("root", "GetPolicy", "", "first", "second")

	f.put(t, "pay/new", "a", nil, "", "dev")
	between(func() { f.put(t, "pay/new", "b", nil, "", "v1") })
	f.want("lead", "RemoveRepository", "{'name':'pay/new'}", "aborted")
}

func TestDeletionPreviewsCheckProtections(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyPolicy", releases)
	request := fmt.Sprintf("{'name':'pay/api','repository':'pay/api','tag':'v1','digest':'%s'}", f.put(t, "pay/api", "v", nil, ""))
	for _, method := range []string{"RemoveTag", "RemoveManifest", "RemoveRepository"} {
		for _, who := range []string{"socket", "lead"} {
			f.want(who, method, with("'preview':true", request), "failed_precondition", "pay/api:v1 is protected by rule releases")
			f.want(who, method, request, "failed_precondition")
		}
		f.want("root", method, with("'preview':true", request))
	}
	f.want("root", "RemoveRepository", request)
	f.want("root", "ListRepositories", "", "!pay/api")
}

func TestCheckAccessAndListGrantsMatchApply(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyPolicy", releases)
	f.want("root", "CreateRobot", "{'name':'near','role':'viewer','repositories':['pay/**'],'from':['192.0.2.0/24']}")
	f.put(t, "pay/api", "gone", nil, "", "v0")
	f.want("root", "RemoveTag", "{'repository':'pay/api','tag':'v0'}")
	f.want("root", "DisableSubject", "{'subject':'user:clerk'}")
	for question, answer := range map[[4]string]string{
		{"user:dev", "push", "v2"}:                 "{'allowed':true,'rule':'dev'",
		{"group:pay", "push", "old"}:               "{'allowed':true,'rule':'dev'",
		{"user:dev", "move", "v2"}:                 "{'rule':'releases'",
		{"user:dev", "push", "v1"}:                 "{'rule':'releases'",
		{"user:dev", "push", "v0"}:                 "until it was deleted",
		{"user:dev", "delete", "old"}:              "{'rule':'dev'",
		{"user:lead", "delete", "v1"}:              "{'rule':'releases'",
		{"user:root", "delete", "v1"}:              "{'allowed':true,'rule':'root'",
		{"robot:ci", "push", "v2"}:                 "{'rule':'ci'",
		{"robot:ci", "push"}:                       "may push only the tags dev-*",
		{"anonymous", "push", "x"}:                 "{'reason':'anonymous may not push",
		{"user:clerk", "list"}:                     "{'reason':'user:clerk is disabled",
		{"robot:near", "pull"}:                     "may connect only from 192.0.2.0/24",
		{"robot:near", "pull", "", "198.51.100.1"}: "{'reason':'robot:near may not connect from",
	} {
		f.want("lead", "CheckAccess", fmt.Sprintf("{'repository':'pay/api','subject':'%s','verb':'%s','tag':'%s','from':'%s'}",
			question[0], question[1], question[2], question[3]), answer)
	}
	f.want("lead", "ListGrants", "{'repository':'pay/api','tag':'v2'}", "!hidden",
		"{'subject':'user:dev','verbs':['list','pull','push'],'rules':['dev'],'groups':['pay']}", "{'subject':'user:clerk','notes':['is disabled']}",
		"'user:root','verbs':['list','pull','push','delete','pin','review','administer']")
}

func TestSecretLifetimes(t *testing.T) {
	f := newAccessFixture(t)
	for _, c := range []struct {
		method, body string
		hours        time.Duration
	}{
		{"CreateToken", "", 90 * 24}, {"CreateToken", "{'lifetime':'0s'}", 0},
		{"CreateRobot", "{'name':'r'}", 0}, {"RotateRobot", "{'name':'r','overlap':'3600s'}", 0}, {"RotateRobot", "{'name':'r'}", 0},
		{"RotateRobot", "{'name':'r','lifetime':'36000s'}", 10}, {"RotateRobot", "{'name':'r','overlap':'3600s'}", 10},
		{"RotateRobot", "{'name':'r'}", 10}, {"RotateRobot", "{'name':'r','lifetime':'0s'}", 0},
	} {
		s := f.secret("root", c.method, c.body)
		if left := time.Until(time.Unix(0, s.GetExpires())).Round(time.Hour); c.hours == 0 && s.GetExpires() != 0 || c.hours != 0 && left != c.hours*time.Hour {
			t.Errorf("%+v: it lasts %v", c, left)
		}
	}
	f.want("root", "ListRobots", "", "active", "!replaced")
	f.want("root", "RotateRobot", "{'name':'r','overlap':'-1s'}", "invalid_argument")
	f.want("root", "CreateToken", "{'lifetime':'99999999999s'}", "invalid_argument")
}

func TestExpiryWarningOnlyForSecretsInUse(t *testing.T) {
	f := newAccessFixture(t)
	old := f.secret("lead", "RotateRobot", "{'name':'ci','lifetime':'86400s'}")
	use := func(after time.Duration) {
		f.clock.Add(int64(after))
		f.propose(t, &metav1.Command{Kind: &metav1.Command_NoteUses{NoteUses: &metav1.NoteUses{Secrets: []*metav1.SecretName{{Subject: old.Subject, Id: old.ID}}}}})
	}
	f.want("socket", "GetStatus", "", old.ID, "'expiringCount':1")
	f.secret("lead", "RotateRobot", "{'name':'ci','lifetime':'0s','overlap':'3600s'}")
	use(5 * time.Second) // an earlier use that is recorded late
	f.want("socket", "GetStatus", "", "!expiring")
	use(10 * time.Minute)
	f.want("socket", "GetStatus", "", old.ID)
	f.want("lead", "DisableSubject", "{'subject':'robot:ci'}")
	f.want("lead", "ListRobots", "", "lastUsed", "!expiresSoon")
}

func TestRemoveRobotRevokesSecretsAndKeepsProtections(t *testing.T) {
	f := newAccessFixture(t)
	old := f.secret("root", "RotateRobot", "{'name':'ci'}")
	f.want("root", "ApplyPolicy", strings.Replace(releases, "user:root", "robot:ci", 1))
	f.want("root", "RemoveRobot", "{'name':'ci'}")
	f.want("root", "GetPolicy", "", "!ci'", "'delete':['nobody']")
	f.want("root", "CreateRobot", "{'name':'ci'}")
	f.want("root", "ListRobots", "", "!"+old.ID)
}

func TestAccessListsArePaginated(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyPolicy", releases)
	f.want("dev", "CreateToken", "")
	for list, want := range map[[2]string]string{
		{"ListUsers", "name"}: "auditor clerk dev lead root", {"ListRobots", "name"}: "ci hidden",
		{"ListTokens", "subject"}: "user:dev user:root", {"ListRevisions", "revision"}: "2 1",
	} {
		var got []string
		for token := ""; len(got) == 0 || token != "" && len(got) < 10; {
			page := f.want("root", list[0], "{'pageSize':1,'pageToken':'"+token+"'}")
			got, token = append(got, valueIn(page, list[1])), valueIn(page, "nextPageToken")
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %v", list[0], got)
		}
	}
}

func TestNoRulesRejectsNewRules(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.NoRules = errors.New("set http.host") })
	f.want("socket", "ApplyPolicy", releases)
	f.want("socket", "ApplyPolicy", rulesOf())
	f.want("socket", "ApplyPolicy", with(dry, rulesOf(fixtureRules)), "failed_precondition", "set http.host")
}

// oldVersionLedger returns a ledger with command version 4.
func oldVersionLedger(t *testing.T) meta.Ledger { return ledgerOfVersion(t, 4) }

func ledgerOfVersion(t *testing.T, version uint32) meta.Ledger {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := kv.OpenMemory()
	check(err)
	state, err := meta.Open(store)
	check(err)
	first, err := proto.Marshal(&metav1.Entry{Format: 1, Commands: []*metav1.Command{{Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{
		ClusterId: "former", Epoch: "former", Incarnation: 1, Version: version, Name: "former",
	}}}}})
	check(err)
	_, err = state.Apply([]meta.LogEntry{{Index: 1, Term: 1, Data: first}})
	check(errors.Join(err, state.Close()))
	ledger, err := meta.NewSolo(store, func() int64 { return 1 })
	check(err)
	t.Cleanup(func() { check(errors.Join(ledger.Close(), store.Close())) })
	return ledger
}

func TestAccessChangesNeedAFinalizedUpgrade(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.Ledger = oldVersionLedger(t) })
	for method := range strings.FieldsSeq("ApplyPolicy CreateRobot RotateRobot RemoveRobot CreateToken RevokeSecret DisableSubject") {
		f.want("socket", method, with(dry+",'name':'ci','user':'dev','subject':'user:dev'", releases), "failed_precondition", "pontoon cluster finalize")
	}
	f.want("socket", "GetPolicy", "", "initial")
}

func TestRobotAddressesAreShownOnlyToItsAuditors(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "CreateRobot", "{'name':'far','role':'viewer','repositories':['hidden/**','pay/api'],'from':['192.0.2.0/24']}")
	f.want("root", "RevokeSecret", "{'subject':'robot:far'}")
	const question = "{'repository':'pay/api','subject':'robot:far','verb':'pull'}"
	for _, method := range []string{"CheckAccess", "ListGrants"} {
		f.want("auditor", method, question, "has no valid secret", "only from 192.0.2.0/24")
		f.want("lead", method, question, "only from listed addresses", "!192.0.2")
	}
	f.want("lead", "CheckAccess", question, "!secret")
	f.want("lead", "CheckAccess", with("'from':'192.0.2.1'", question), "permission_denied")
}

func TestNoDeleteAllowsOnlySocketAndGlobalAdmins(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.NoDelete = true })
	const request = "{'name':'pay/api','repository':'pay/api','tag':'old','digest':'$digest'}"
	for _, method := range []string{"RemoveTag", "RemoveManifest", "RemoveRepository"} {
		f.want("socket", method, with("'preview':true", request))
		f.want("root", method, with("'preview':true", request))
		f.want("lead", method, request, "permission_denied", "storage.delete.enabled")
	}
	f.want("lead", "CheckAccess", with("'verb':'delete'", request), "!allowed", "storage.delete.enabled")
	f.want("root", "CheckAccess", with("'verb':'delete'", request), "'allowed':true", "not with a registry client")
	f.want("root", "ListGrants", request, "'user:lead','verbs':['list','pull','push','move','pin','review'")
}
