package cli

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/console"
)

// isolation checks what the users of shop learn about bank.
type isolation struct {
	*tenantRegistry
	shop, bank *tenant
}

// TestProjectsAreIsolated calls every admin method and console page as the admin and the auditor of one project, and
// anonymously. Names and digests of the other project are found by their text. Its statistics are found by comparing all
// numbers in the responses before and after it is filled.
func TestProjectsAreIsolated(t *testing.T) {
	g := isolation{
		newTenantRegistry(t),
		&tenant{project: "shop", marker: "till", admin: shopAdmin, extra: "library/base"},
		&tenant{project: "bank", marker: "vault", admin: bankAdmin, extra: "vault-legacy"},
	}
	calls := isolationCalls(t)
	g.checkTablesAreComplete(calls)
	g.fill(g.shop)
	g.do(clusterAdmin, "SetVerdictPolicy", `{'policy':{'gates':[{'name':'till-gate','repositories':['shop/app'],'tags':['v1'],'severity':'SEVERITY_HIGH'},
		{'name':'vault-gate','repositories':['bank/app'],'tags':['release'],'severity':'SEVERITY_HIGH'}]}}`)
	reads := slices.Concat(calls["auditorReads"], calls["adminReads"])
	alone := g.statistics(g.shop, reads)
	harborAlone := g.harborResponses()
	g.fill(g.bank)
	g.checkUnchanged("filling bank changed the Harbor-compatible API for shop", harborAlone, g.harborResponses())
	g.checkUnchanged("filling bank changed what shop is shown", alone, g.statistics(g.shop, reads))

	g.rename("shop/old", "bank/vault-moved")
	g.rename("bank/vault-former", "shop/arrived")
	g.copyFromBank()
	// Bank's admin also sees the public repositories of shop, so only calls that name bank are compared.
	named := slices.DeleteFunc(slices.Clone(reads), func(c isolationCall) bool { return !strings.Contains(c.request, "shop") })
	bank := g.statistics(g.bank, named)
	g.checkCalls(calls["auditorReads"], shopAuditor, shopAdmin)
	g.checkCalls(calls["adminReads"], shopAdmin)
	g.checkCalls(calls["deniedCalls"])
	g.checkDistributionAPI()
	g.checkPages()
	g.checkSubmittingWhatWasRead()
	g.checkCalls(calls["ownChanges"], shopAuditor, shopAdmin)
	g.checkCalls(calls["adminChanges"], shopAdmin)
	g.checkAuditorSeesAllChanges()
	g.checkHarborDenials()
	g.checkUnchanged("the users of shop changed bank", bank, g.statistics(g.bank, named))
}

func (iso isolation) checkTablesAreComplete(tables map[string][]isolationCall) {
	calls := slices.Concat(slices.Collect(maps.Values(tables))...)
	for method := range iso.methods {
		if !slices.ContainsFunc(calls, func(c isolationCall) bool { return c.method == method }) {
			iso.t.Errorf("the admin method %s needs a call in a file in testdata/isolation", method)
		}
	}
	mux, missing := iso.consoleRoutes()
	for _, page := range isolationPages {
		method, path, _ := strings.Cut(page.request, " ")
		_, route := mux.Handler(httptest.NewRequestWithContext(iso.t.Context(), method, path, nil))
		delete(missing, route)
	}
	for route := range missing {
		iso.t.Errorf("the console page %s is missing from isolation_table_test.go", route)
	}
}

// consoleRoutes returns the set of the console's routes, and a mux that finds the route of a request.
func (reg *tenantRegistry) consoleRoutes() (*http.ServeMux, map[string]bool) {
	pages, err := console.New(console.Config{Operators: http.NotFoundHandler(), Logins: &auth.Authenticator{}, OnPanic: func(*http.Request, any) {}})
	reg.must(err)
	mux, routes := http.NewServeMux(), map[string]bool{}
	for _, route := range pages.Routes() {
		mux.Handle(route, pages)
		routes[route] = true
	}
	return mux, routes
}

// rename lets the cluster's admin create a repository and move it to the other project.
func (iso isolation) rename(from, to string) {
	iso.push(&tenant{admin: clusterAdmin, marker: "shared"}, from, "v1", "")
	iso.do(clusterAdmin, "RenameRepository", "{'repository':'"+from+"','newName':'"+to+"'}")
	waitFor(iso.t, "the rename is done", func() bool {
		return strings.Contains(iso.do(clusterAdmin, "GetRename", "{'repository':'"+from+"'}"), `"done"`)
	})
}

// copyFromBank lets the cluster's admin mount a layer and promote an image from bank into shop. A second promotion fails.
func (iso isolation) copyFromBank() {
	iso.push(&tenant{admin: bankAdmin, marker: "shared"}, "bank/vault-source", "v1", "") // shop may know this content
	iso.v2(clusterAdmin, http.MethodPost, "shop/copy/blobs/uploads/?from=bank/vault-source&mount="+digest.FromString(baseLayer).String(), "")
	iso.do(clusterAdmin, "Promote", "{'from':'bank/vault-source','reference':'v1','repository':'shop/copy','tag':'copy'}")
	if response, code := iso.call(clusterAdmin, "Promote", "{'from':'bank/vault-source','reference':'vault-0','repository':'shop/copy','tag':'copy'}"); code != "not_found" {
		iso.t.Fatal(response)
	}
	waitFor(iso.t, "the source is scanned and the promotion is in the audit log", func() bool {
		return strings.Contains(iso.do(bankAdmin, "ListVerdicts", "{'repositories':'bank/vault-source'}"), `"scanned"`) &&
			strings.Contains(iso.do(clusterAdmin, "SearchAudit", ""), "promoted from bank/vault-source")
	})
	if found := iso.do(shopAuditor, "SearchAudit", "{'subject':'bank/vault-source'}"); strings.Contains(found, "records") {
		iso.t.Errorf("a search by subject confirms the name of a source: %s", found)
	}
}

// checkHidden fails if a response has a name or digest of bank that was not in the request, or a user name for an anonymous client.
func (iso isolation) checkHidden(user, request, response string) {
	iso.t.Helper()
	hidden := []string{iso.bank.project, iso.bank.marker}
	for _, d := range iso.bank.digests {
		hidden = append(hidden, digest.Digest(d).Encoded()[:12])
	}
	if user == anonymousUser {
		hidden = append(hidden, shopAdmin, clusterAdmin)
	}
	for _, text := range hidden {
		if i := strings.Index(response, text); i >= 0 && !strings.Contains(request, text) {
			iso.t.Errorf("%s by %q reveals %q: …%s…", request, user, text, response[max(0, i-120):min(len(response), i+80)])
		}
	}
}

// checkCalls makes each call as each user. It must succeed for the allowed users, and be denied to the others.
func (iso isolation) checkCalls(calls []isolationCall, allowed ...string) {
	for _, c := range calls {
		if strings.Contains(c.request, "$revision") || strings.Contains(c.request, "$cluster") {
			c.request = strings.NewReplacer("$revision", iso.field(iso.do(shopAdmin, "GetRetention", ""), "revision"),
				"$cluster", iso.field(iso.field(iso.do(clusterAdmin, "GetStatus", ""), "cluster"), "id")).Replace(c.request)
		}
		for _, user := range []string{anonymousUser, shopAuditor, shopAdmin} {
			request := iso.expand(iso.shop, c.request)
			if probe := iso.expand(iso.bank, c.request); probe != request {
				response, _ := iso.call(user, c.method, probe)
				if iso.checkHidden(user, c.method+probe, response); len(iso.numbers(response)) > 0 {
					iso.t.Errorf("%s %s by %q reveals statistics: %s", c.method, probe, user, response)
				}
			}
			response, code := iso.call(user, c.method, request)
			iso.checkHidden(user, c.method+request, response)
			if !slices.Contains(allowed, user) {
				if code != "permission_denied" && code != "unauthenticated" {
					iso.t.Errorf("%s %s by %q: got %s, expected a denial", c.method, request, user, response)
				}
			} else if want := strings.ReplaceAll(c.want, "$image", iso.shop.image); code != "" || !strings.Contains(response, want) {
				iso.t.Errorf("%s %s by %q: got %s, expected %q", c.method, request, user, response, want)
			}
		}
	}
}

func (iso isolation) checkPages() {
	const form = "application/x-www-form-urlencoded"
	var tokens struct{ Tokens []struct{ ID string } }
	iso.must(json.Unmarshal([]byte(iso.do(shopAdmin, "ListTokens", "")), &tokens))
	for _, user := range []string{anonymousUser, shopAuditor, shopAdmin} {
		jar, err := cookiejar.New(nil)
		iso.must(err)
		browser := &http.Client{Jar: jar}
		if user != anonymousUser {
			iso.send(browser, anonymousUser, http.MethodPost, "/ui/login", form, "password="+tenantPassword+"&user="+user)
		}
		for _, page := range isolationPages {
			for _, request := range slices.Compact([]string{iso.expand(iso.bank, page.request), page.request}) {
				method, path, _ := strings.Cut(strings.ReplaceAll(request, "$token", tokens.Tokens[0].ID), " ")
				_, query, _ := strings.Cut(path, "?")
				status, body := iso.send(browser, anonymousUser, method, path, form, query)
				iso.checkHidden(user, request, body)
				if status >= http.StatusInternalServerError || user == shopAdmin && request == page.request && !strings.Contains(body, page.want) {
					_, main, _ := strings.Cut(body, "<main")
					iso.t.Errorf("%s by %q: got %d, expected %q in %.2000s", request, user, status, page.want, main)
				}
			}
		}
	}
}

func (iso isolation) checkDistributionAPI() {
	for request, want := range map[string]string{
		"GET /v2/_catalog":                             "shop/app",
		"GET /v2/shop/app/tags/list":                   "v1",
		"GET /v2/shop/app/_oci/tag-history/v1":         iso.shop.image,
		"GET /v2/shop/app/referrers/" + iso.shop.image: "text/till",
		"DELETE /v2/shop/open/manifests/pinned":        "is pinned by",
		"DELETE /v2/shop/open/manifests/stable":        "spanning-protection",
	} {
		method, path, _ := strings.Cut(request, " ")
		for _, user := range []string{anonymousUser, shopAuditor, shopAdmin} {
			_, body := iso.send(http.DefaultClient, user, method, path, "", "")
			needsLogin := user == anonymousUser && path == "/v2/_catalog"
			if iso.checkHidden(user, request, body); !strings.Contains(body, want) && !needsLogin {
				iso.t.Errorf("%s by %q: got %s, expected %q", request, user, body, want)
			}
		}
	}
}

// checkSubmittingWhatWasRead checks that the admin of shop can submit the rules as they are shown, and that this removes nothing.
func (iso isolation) checkSubmittingWhatWasRead() {
	stored := func() string {
		return iso.do(clusterAdmin, "GetPolicy", "") + iso.field(iso.do(clusterAdmin, "GetRetention", ""), "policy")
	}
	before, retention := stored(), iso.do(shopAdmin, "GetRetention", "")
	iso.do(shopAdmin, "ApplyPolicy", "{'sections':['groups','rules','protect','robots'],'policy':"+iso.field(iso.do(shopAdmin, "GetPolicy", ""), "policy")+"}")
	iso.do(shopAdmin, "SetRetention", fmt.Sprintf("{'revision':%s,'policy':%s}", iso.field(retention, "revision"), iso.field(retention, "policy")))
	if after := stored(); after != before {
		iso.t.Errorf("submitting the rules as they were shown changed them from\n%s\nto\n%s", before, after)
	}
}

// checkAuditorSeesAllChanges compares the audit log of shop's auditor with the complete one.
func (iso isolation) checkAuditorSeesAllChanges() {
	type record struct{ Action, Outcome, User, Subject, Revision, Step string }
	search := func(user, request string) (all []record) {
		response := iso.do(user, "SearchAudit", request)
		for line := range strings.Lines(response) {
			var message struct{ Records []record }
			iso.must(json.Unmarshal([]byte(line), &message))
			all = append(all, message.Records...)
		}
		if user == shopAuditor {
			iso.checkHidden(user, "SearchAudit", response)
		}
		return all
	}
	waitFor(iso.t, "the last change is in the audit log", func() bool { return len(search(clusterAdmin, "{'action':'proxy.remove','outcome':'accepted'}")) > 0 })
	shown, actions := search(shopAuditor, "{'outcome':'accepted'}"), map[string]bool{}
	for _, r := range search(clusterAdmin, "{'outcome':'accepted'}") {
		personal := strings.HasPrefix(r.Action, "session.") || strings.HasPrefix(r.Subject, "user:")
		ofShop := r.User == "user:"+shopAdmin && r.Revision != "" && !personal || r.Action == "quota.set" && strings.HasPrefix(r.Subject, "shop ")
		if actions[r.Action] = actions[r.Action] || ofShop; ofShop && !slices.Contains(shown, r) {
			iso.t.Errorf("the auditor of shop is not shown %+v", r)
		}
	}
	for action := range strings.FieldsSeq(`freeze.set freeze.end retention.set retention.run retention.undo quota.set policy.apply
		robot.create robot.remove secret.issue secret.revoke account.disable account.enable pin.set pin.end trash.empty`) {
		if !actions[action] {
			iso.t.Errorf("the test made no change with the action %s", action)
		}
	}
	if len(search(shopAuditor, "{'action':'freeze.set','outcome':'refused'}")) == 0 {
		iso.t.Error("the auditor of shop is not shown a denied freeze")
	}
}

// statistics returns the numbers in the responses to the calls of a project's admin.
func (iso isolation) statistics(p *tenant, calls []isolationCall) map[string]bool {
	all := map[string]bool{}
	for _, c := range calls {
		if c.method == "SearchAudit" || c.method == "WatchEvents" { // logs have no totals, and grow with these calls
			continue
		}
		response, _ := iso.call(p.admin, c.method, iso.expand(p, c.request))
		for _, number := range iso.numbers(response) {
			all[c.method+c.request+number] = true
		}
	}
	return all
}

func (iso isolation) checkUnchanged(problem string, before, after map[string]bool) {
	iso.t.Helper()
	if len(before) == 0 {
		iso.t.Error("there are no statistics to compare")
	}
	gone, added := maps.Clone(before), maps.Clone(after)
	maps.DeleteFunc(gone, func(number string, _ bool) bool { return after[number] })
	maps.DeleteFunc(added, func(number string, _ bool) bool { return before[number] })
	if len(gone)+len(added) > 0 {
		iso.t.Errorf("%s:\nfrom %q\nto %q", problem, slices.Sorted(maps.Keys(gone)), slices.Sorted(maps.Keys(added)))
	}
}

var (
	// logPosition matches the fields that are positions in a log or a history that all projects share, and not statistics.
	logPosition = regexp.MustCompile(`\.(index|revision|policy|id|cursor|era\.\w+)$`)
	integer     = regexp.MustCompile(`^-?[0-9]+$`) // JSON has 64-bit numbers as strings
)

// numbers returns each number in a response with its path.
func (iso isolation) numbers(response string) (all []string) {
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch v := value.(type) {
		case map[string]any:
			for name, member := range v {
				walk(path+"."+name, member)
			}
		case []any:
			for _, item := range v {
				walk(path, item)
			}
		default:
			if text := fmt.Sprint(v); integer.MatchString(text) && !logPosition.MatchString(path) {
				all = append(all, path+"="+text)
			}
		}
	}
	for line := range strings.Lines(response) {
		var message any
		decoder := json.NewDecoder(strings.NewReader(line))
		decoder.UseNumber()
		iso.must(decoder.Decode(&message))
		walk("", message)
	}
	return all
}
