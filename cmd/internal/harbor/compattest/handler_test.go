package compattest

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
)

func (n *node) bearer(scope string) *site.Client {
	res := n.send(n.admin, http.MethodGet, "/service/token?service=harbor-registry&scope="+scope, "")
	var granted struct{ Token string }
	signtest.Must(n.t, json.Unmarshal(res.Body, &granted))
	return n.Bearer(granted.Token)
}

func TestOnlyTheTokenEndpointIsServedWithoutTheSetting(t *testing.T) {
	withNode(t, map[string]string{"harborapi.enabled": "false"}, func(n *node) {
		n.expect(n.get(n.admin, "projects"), 404, "harborapi.enabled")
		n.expect(n.send(n.bearer("registry:catalog:*"), http.MethodGet, "/v2/_catalog", ""), 200, "repositories")
	})
}

func TestUnsupportedRequestsGetAnErrorThatNamesTheCause(t *testing.T) {
	withNode(t, nil, func(n *node) {
		for path, cause := range map[string]string{
			app + "?q=labels=(1)":                       "keys [digest tags]",
			app + "?q=tags={a+b}":                       "does not support the filter",
			app + "?q=tags":                             "does not support the filter",
			app + "?q=tags=a&q=tags=b":                  "repeated",
			app + "?sort=size":                          "only by [name push_time]",
			app + "?page_size=101":                      "from 1 to 100",
			app + "?page=9223372036854775807":           "page: got",
			app + "?with_tag=perhaps":                   "true or false",
			app + "/sha256:1":                           "digest",
			app + "/%00/tags":                           "tag",
			"projects?owner=ann":                        "does not support the parameter",
			"projects/**/repositories":                  "name of a project",
			"projects/a/repositories/..%252F/artifacts": "BAD_REQUEST",
			"search?q=%zz":                              "URL encoding",
			"search?q=" + strings.Repeat("a", 2000):     "at most 1024 bytes",
		} {
			n.expect(n.get(n.admin, path), 400, cause)
		}
		for _, path := range []string{"", "robots", "projects//repositories", "projects/store/repositories/a/b/artifacts"} {
			n.expect(n.get(n.admin, path), 404, `{"errors":[{"code":"NOT_FOUND","message":"this registry is Pontoon`)
		}
		n.expect(n.send(n.admin, http.MethodDelete, base+app+"/v1", ""), 405, "read-only")
	})
}

func TestTokenLimitsAndScopesApply(t *testing.T) {
	withNode(t, nil, func(n *node) {
		n.push(n.images...)
		limited := n.Login(site.Admin, n.run("token create --role viewer --repositories store/chart"))
		n.expect(n.get(limited, "projects?name=store"), 200, `"repo_count":1,`)
		n.expect(n.get(limited, "search?q=store/app"), 200, `"repository":[]`)
		if res := n.get(limited, "projects/store/repositories"); res.Header.Get("X-Total-Count") != "1" {
			n.t.Errorf("a token for one repository gets %v %s", res.Header, res.Body)
		}
		n.expect(n.get(limited, app), 403, "FORBIDDEN")
		time.Sleep(time.Minute) // simulated: the audit log is written
		if denials := n.run("audit --action tag.list"); !strings.Contains(denials, "store/app") {
			n.t.Errorf("the audit log lacks the denial: %s", denials)
		}

		scoped := n.bearer("repository:store/app:pull")
		n.expect(n.get(scoped, app), 200, "stable")
		n.expect(n.get(scoped, "repositories"), 401, "scope")
		n.expect(n.get(scoped, "projects/store/repositories/chart/artifacts"), 401, "scope")
		n.expect(n.get(n.Login(site.Admin, "wrong"), "projects"), 401, "password is wrong")
	})
}

func TestTheRateLimitIsSharedWithTheRegistryAPI(t *testing.T) {
	withNode(t, map[string]string{"access.requests.perminute": "2"}, func(n *node) {
		n.expect(n.send(n.admin, http.MethodGet, "/v2/_catalog", ""), 200, "")
		n.expect(n.get(n.admin, "projects"), 200, "store")
		if res := n.expect(n.get(n.admin, "projects"), 429, "access.requests.perminute"); res.Header.Get("Retry-After") == "" {
			n.t.Error("Retry-After is missing")
		}
	})
}

func TestTheRequestOfJenkinsWaitsForTheScanOfANewImage(t *testing.T) {
	withNode(t, nil, func(n *node) {
		amd64, arm64, index := n.images[4], n.images[5], n.images[6]
		n.scanTime.Store(int64(10 * time.Second))
		n.push(amd64)
		pushed := time.Now().UTC().Format(`"push_time":"2006-01-02T15:04:05`)
		res := n.expect(n.get(n.admin, app+"/v2-amd64?with_scan_overview=true"), 200, `"scan_status":"Success"`)
		if strings.Count(string(res.Body), pushed) != 2 {
			n.t.Errorf("expected %s for the artifact and its tag: %s", pushed, res.Body)
		}

		n.scanTime.Store(int64(time.Hour))
		n.push(arm64, index)
		n.expect(n.get(n.admin, app+"/v2?with_scan_overview=true"), 200, `{"scan_status":"Running"}`)
		n.expect(n.get(n.admin, app+"/v2/additions/vulnerabilities"), 200, "{}")
	})
}

func TestATrustedVEXStatementHidesAVulnerability(t *testing.T) {
	withNode(t, map[string]string{"scan.trustvex": "[store/app]"}, func(n *node) {
		v1 := n.images[1]
		vex := `{"@context": "https://openvex.dev/ns/v0.2.0", "statements": [{"vulnerability": {"name": "CVE-2026-2001"},
			"products": [{"@id": "pkg:oci/app@` + v1.digest() + `"}], "status": "not_affected", "justification": "component_not_present"}]}`
		n.push(v1, attachment(v1, "application/vnd.openvex+json", vex))
		v1.Repository = "store/other"
		n.push(v1)
		time.Sleep(3 * time.Minute) // simulated: the scans end
		for _, route := range []string{"/v1?with_scan_overview=true", "/v1/additions/vulnerabilities"} {
			if res := n.expect(n.get(n.admin, app+route), 200, "High"); strings.Contains(string(res.Body), "Critical") {
				n.t.Errorf("%s has the suppressed vulnerability: %s", route, res.Body)
			}
			n.expect(n.get(n.admin, "projects/store/repositories/other/artifacts"+route), 200, "Critical")
		}
	})
}

func TestTheOldNameOfARenamedRepositoryFollowsTheRulesOfTheNewName(t *testing.T) {
	withNode(t, nil, func(n *node) {
		n.push(n.images[len(n.images)-1])
		n.run("repo rename open/storefront store/private --yes")
		const old = "projects/open/repositories/storefront/artifacts"
		n.expect(n.get(n.bearer("repository:open/storefront:pull"), old), 200, `"repository_name":"store/private"`)
		if res := n.expect(n.get(n.As("outsider"), old), 403, "FORBIDDEN"); strings.Contains(string(res.Body), "store/private") {
			n.t.Errorf("the denial reveals the new name: %s", res.Body)
		}
	})
}
