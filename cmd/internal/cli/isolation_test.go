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
		{'name':'vault-gate','repositories':['bank/**'],'tags':['release'],'severity':'SEVERITY_HIGH'}]}}`)
	reads := slices.Concat(calls["auditorReads"], calls["adminReads"])
	alone := g.statistics(g.shop, reads)
	g.fill(g.bank)
	g.checkUnchanged("filling bank changed what shop is shown", alone, g.statistics(g.shop, reads))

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
	g.checkUnchanged("the users of shop changed bank", bank, g.statistics(g.bank, named))
}

func (g isolation) checkTablesAreComplete(tables map[string][]isolationCall) {
	calls := slices.Concat(slices.Collect(maps.Values(tables))...)
	for method := range g.methods {
		if !slices.ContainsFunc(calls, func(c isolationCall) bool { return c.method == method }) {
			g.t.Errorf("the admin method %s needs a call in a file in testdata/isolation", method)
		}
	}
	pages, err := console.New(console.Config{Operators: http.NotFoundHandler(), Logins: &auth.Authenticator{}, OnPanic: func(*http.Request, any) {}})
	g.must(err)
	mux, missing := http.NewServeMux(), map[string]bool{}
	for _, route := range pages.Routes() {
		mux.Handle(route, pages)
		missing[route] = true
	}
	for _, page := range isolationPages {
		method, path, _ := strings.Cut(page.request, " ")
		_, route := mux.Handler(httptest.NewRequestWithContext(g.t.Context(), method, path, nil))
		delete(missing, route)
	}
	for route := range missing {
		g.t.Errorf("the console page %s is missing from isolation_table_test.go", route)
	}
}

// copyFromBank lets the cluster's admin mount a layer and promote an image from bank into shop. A second promotion fails.
func (g isolation) copyFromBank() {
	g.push(&tenant{admin: bankAdmin, marker: "shared"}, "bank/vault-source", "v1", "") // shop may know this content
	g.v2(clusterAdmin, http.MethodPost, "shop/copy/blobs/uploads/?from=bank/vault-source&mount="+digest.FromString(baseLayer).String(), "")
	g.do(clusterAdmin, "Promote", "{'from':'bank/vault-source','reference':'v1','repository':'shop/copy','tag':'copy'}")
	if response, code := g.call(clusterAdmin, "Promote", "{'from':'bank/vault-source','reference':'vault-0','repository':'shop/copy','tag':'copy'}"); code != "not_found" {
		g.t.Fatal(response)
	}
	waitFor(g.t, "the source is scanned and the promotion is in the audit log", func() bool {
		return strings.Contains(g.do(bankAdmin, "ListVerdicts", "{'repositories':'bank/vault-source'}"), `"scanned"`) &&
			strings.Contains(g.do(clusterAdmin, "SearchAudit", ""), "promoted from bank/vault-source")
	})
	if found := g.do(shopAuditor, "SearchAudit", "{'subject':'bank/vault-source'}"); strings.Contains(found, "records") {
		g.t.Errorf("a search by subject confirms the name of a source: %s", found)
	}
}

// checkHidden fails if a response has a name or digest of bank that was not in the request, or a user name for an anonymous client.
func (g isolation) checkHidden(user, request, response string) {
	g.t.Helper()
	hidden := []string{g.bank.project, g.bank.marker}
	for _, d := range g.bank.digests {
		hidden = append(hidden, digest.Digest(d).Encoded()[:12])
	}
	if user == anonymousUser {
		hidden = append(hidden, shopAdmin, clusterAdmin)
	}
	for _, text := range hidden {
		if i := strings.Index(response, text); i >= 0 && !strings.Contains(request, text) {
			g.t.Errorf("%s by %q reveals %q: …%s…", request, user, text, response[max(0, i-120):min(len(response), i+80)])
		}
	}
}

// checkCalls makes each call as each user. It must succeed for the allowed users, and be denied to the others.
func (g isolation) checkCalls(calls []isolationCall, allowed ...string) {
	for _, c := range calls {
		if strings.Contains(c.request, "$revision") || strings.Contains(c.request, "$cluster") {
			c.request = strings.NewReplacer("$revision", g.field(g.do(shopAdmin, "GetRetention", ""), "revision"),
				"$cluster", g.field(g.field(g.do(clusterAdmin, "GetStatus", ""), "cluster"), "id")).Replace(c.request)
		}
		for _, user := range []string{anonymousUser, shopAuditor, shopAdmin} {
			request := g.expand(g.shop, c.request)
			if probe := g.expand(g.bank, c.request); probe != request {
				response, _ := g.call(user, c.method, probe)
				if g.checkHidden(user, c.method+probe, response); len(g.numbers(response)) > 0 {
					g.t.Errorf("%s %s by %q reveals statistics: %s", c.method, probe, user, response)
				}
			}
			response, code := g.call(user, c.method, request)
			g.checkHidden(user, c.method+request, response)
			if !slices.Contains(allowed, user) {
				if code != "permission_denied" && code != "unauthenticated" {
					g.t.Errorf("%s %s by %q: got %s, expected a denial", c.method, request, user, response)
				}
			} else if want := strings.ReplaceAll(c.want, "$image", g.shop.image); code != "" || !strings.Contains(response, want) {
				g.t.Errorf("%s %s by %q: got %s, expected %q", c.method, request, user, response, want)
			}
		}
	}
}

func (g isolation) checkPages() {
	const form = "application/x-www-form-urlencoded"
	var tokens struct{ Tokens []struct{ ID string } }
	g.must(json.Unmarshal([]byte(g.do(shopAdmin, "ListTokens", "")), &tokens))
	for _, user := range []string{anonymousUser, shopAuditor, shopAdmin} {
		jar, err := cookiejar.New(nil)
		g.must(err)
		browser := &http.Client{Jar: jar}
		if user != anonymousUser {
			g.send(browser, anonymousUser, http.MethodPost, "/ui/login", form, "password="+tenantPassword+"&user="+user)
		}
		for _, page := range isolationPages {
			for _, request := range slices.Compact([]string{g.expand(g.bank, page.request), page.request}) {
				method, path, _ := strings.Cut(strings.ReplaceAll(request, "$token", tokens.Tokens[0].ID), " ")
				_, query, _ := strings.Cut(path, "?")
				status, body := g.send(browser, anonymousUser, method, path, form, query)
				g.checkHidden(user, request, body)
				if status >= http.StatusInternalServerError || user == shopAdmin && request == page.request && !strings.Contains(body, page.want) {
					_, main, _ := strings.Cut(body, "<main")
					g.t.Errorf("%s by %q: got %d, expected %q in %.2000s", request, user, status, page.want, main)
				}
			}
		}
	}
}

func (g isolation) checkDistributionAPI() {
	for request, want := range map[string]string{
		"GET /v2/_catalog":                           "shop/app",
		"GET /v2/shop/app/tags/list":                 "v1",
		"GET /v2/shop/app/_oci/tag-history/v1":       g.shop.image,
		"GET /v2/shop/app/referrers/" + g.shop.image: "text/till",
		"DELETE /v2/shop/open/manifests/pinned":      "is pinned by",
		"DELETE /v2/shop/open/manifests/stable":      "spanning-protection",
	} {
		method, path, _ := strings.Cut(request, " ")
		for _, user := range []string{anonymousUser, shopAuditor, shopAdmin} {
			_, body := g.send(http.DefaultClient, user, method, path, "", "")
			needsLogin := user == anonymousUser && path == "/v2/_catalog"
			if g.checkHidden(user, request, body); !strings.Contains(body, want) && !needsLogin {
				g.t.Errorf("%s by %q: got %s, expected %q", request, user, body, want)
			}
		}
	}
}

// checkSubmittingWhatWasRead checks that the admin of shop can submit the rules as they are shown, and that this removes nothing.
func (g isolation) checkSubmittingWhatWasRead() {
	stored := func() string {
		return g.do(clusterAdmin, "GetPolicy", "") + g.field(g.do(clusterAdmin, "GetRetention", ""), "policy")
	}
	before, retention := stored(), g.do(shopAdmin, "GetRetention", "")
	g.do(shopAdmin, "ApplyPolicy", "{'sections':['groups','rules','protect','robots'],'policy':"+g.field(g.do(shopAdmin, "GetPolicy", ""), "policy")+"}")
	g.do(shopAdmin, "SetRetention", fmt.Sprintf("{'revision':%s,'policy':%s}", g.field(retention, "revision"), g.field(retention, "policy")))
	if after := stored(); after != before {
		g.t.Errorf("submitting the rules as they were shown changed them from\n%s\nto\n%s", before, after)
	}
}

// checkAuditorSeesAllChanges compares the audit log of shop's auditor with the complete one.
func (g isolation) checkAuditorSeesAllChanges() {
	type record struct{ Action, Outcome, User, Subject, Revision, Step string }
	search := func(user, request string) (all []record) {
		response := g.do(user, "SearchAudit", request)
		for line := range strings.Lines(response) {
			var message struct{ Records []record }
			g.must(json.Unmarshal([]byte(line), &message))
			all = append(all, message.Records...)
		}
		if user == shopAuditor {
			g.checkHidden(user, "SearchAudit", response)
		}
		return all
	}
	waitFor(g.t, "the last change is in the audit log", func() bool { return len(search(clusterAdmin, "{'action':'proxy.remove','outcome':'accepted'}")) > 0 })
	shown, actions := search(shopAuditor, "{'outcome':'accepted'}"), map[string]bool{}
	for _, r := range search(clusterAdmin, "{'outcome':'accepted'}") {
		personal := strings.HasPrefix(r.Action, "session.") || strings.HasPrefix(r.Subject, "user:")
		ofShop := r.User == "user:"+shopAdmin && r.Revision != "" && !personal || r.Action == "quota.set" && strings.HasPrefix(r.Subject, "shop ")
		if actions[r.Action] = actions[r.Action] || ofShop; ofShop && !slices.Contains(shown, r) {
			g.t.Errorf("the auditor of shop is not shown %+v", r)
		}
	}
	for action := range strings.FieldsSeq(`freeze.set freeze.end retention.set retention.run retention.undo quota.set policy.apply
		robot.create robot.remove secret.issue secret.revoke account.disable account.enable pin.set pin.end trash.empty`) {
		if !actions[action] {
			g.t.Errorf("the test made no change with the action %s", action)
		}
	}
	if len(search(shopAuditor, "{'action':'freeze.set','outcome':'refused'}")) == 0 {
		g.t.Error("the auditor of shop is not shown a denied freeze")
	}
}

// statistics returns the numbers in the responses to the calls of a project's admin.
func (g isolation) statistics(p *tenant, calls []isolationCall) map[string]bool {
	all := map[string]bool{}
	for _, c := range calls {
		if c.method == "SearchAudit" || c.method == "WatchEvents" { // logs have no totals, and grow with these calls
			continue
		}
		response, _ := g.call(p.admin, c.method, g.expand(p, c.request))
		for _, number := range g.numbers(response) {
			all[c.method+c.request+number] = true
		}
	}
	return all
}

func (g isolation) checkUnchanged(problem string, before, after map[string]bool) {
	g.t.Helper()
	if len(before) == 0 {
		g.t.Error("there are no statistics to compare")
	}
	gone, added := maps.Clone(before), maps.Clone(after)
	maps.DeleteFunc(gone, func(number string, _ bool) bool { return after[number] })
	maps.DeleteFunc(added, func(number string, _ bool) bool { return before[number] })
	if len(gone)+len(added) > 0 {
		g.t.Errorf("%s:\nfrom %q\nto %q", problem, slices.Sorted(maps.Keys(gone)), slices.Sorted(maps.Keys(added)))
	}
}

var (
	// logPosition matches the fields that are positions in a log or a history that all projects share, and not statistics.
	logPosition = regexp.MustCompile(`\.(index|revision|policy|id|cursor|era\.\w+)$`)
	integer     = regexp.MustCompile(`^-?[0-9]+$`) // JSON has 64-bit numbers as strings
)

// numbers returns each number in a response with its path.
func (g isolation) numbers(response string) (all []string) {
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
		g.must(decoder.Decode(&message))
		walk("", message)
	}
	return all
}
