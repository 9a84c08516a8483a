package console

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (storedRemotes) NormalizeSpec(*adminv1.RemoteSpec) error         { return nil }
func (storedRemotes) HasSecret(*metav1.Remote, string, string) bool   { return false }
func (storedWebhooks) NormalizeSpec(*adminv1.WebhookSpec) error       { return nil }
func (storedWebhooks) HasSecret(*metav1.Webhook, string, string) bool { return false }

func (storedRemotes) Spec(row *metav1.Remote, _ func(string, []byte) string) *adminv1.RemoteSpec {
	return &adminv1.RemoteSpec{Url: row.GetUrl(), User: row.GetUser()}
}

func (storedWebhooks) Spec(row *metav1.Webhook, _ func(string, []byte) string) *adminv1.WebhookSpec {
	return &adminv1.WebhookSpec{Repositories: row.GetRepositories(), Actions: row.GetActions(), Format: row.GetFormat()}
}

// unclaimedLedger applies objects without a source until claims is set, as if they had been created by hand.
type unclaimedLedger struct {
	meta.Ledger
	claims *atomic.Bool
}

func (l unclaimedLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	for _, step := range c.GetChangeObjects().GetSteps() {
		if !l.claims.Load() {
			step.Claims = nil
		}
	}
	return l.Ledger.Propose(ctx, c)
}

// callObjects calls ObjectService as root, with JSON that has ' in place of ".
func (d *actionFixture) callObjects(method, request string) string {
	d.t.Helper()
	r := httptest.NewRequestWithContext(d.t.Context(), http.MethodPost, "/pontoon.admin.v1.ObjectService/"+method, strings.NewReader(strings.ReplaceAll(request, "'", `"`)))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	d.console.cfg.Operators.ServeHTTP(w, r.WithContext(admin.Visit(r, "", policy.Identity{Subject: "user:root"})))
	if w.Code != http.StatusOK {
		d.t.Fatalf("%s: %s", method, w.Body)
	}
	return w.Body.String()
}

// managedCase is an object, the pages that list it, and the pages that change it, each followed by the ID of its form's button.
type managedCase struct {
	kind         metav1.ObjectKind
	name, spec   string
	lists, edits []string
}

func managedCases() []managedCase {
	const shop, policies, rule = "/ui/projects/shop/", "/ui/projects/shop/policies/", "/ui/retention/rule?repositories=shop/**&rule=shop/old"
	words := strings.Fields
	return []managedCase{
		{projectKind, "spare", "'project':{}", words("/ui/ /ui/projects/spare/settings"), words("/ui/projects/spare/settings save-project /ui/projects/spare/settings/delete delete")},
		{memberKind, "shop/user:ben", "'member':{'role':'viewer'}", words(shop + "members"),
			words(shop + "members/edit?subject=user:ben save-member " + shop + "members/remove?subject=user:ben remove")},
		{groupKind, "devs", "'group':{'members':['user:ben']}", words("/ui/admin/users"),
			words("/ui/admin/users/group?name=devs save-group /ui/admin/users/group/remove?name=devs remove")},
		{accessRuleKind, "readers", "'accessRule':{'who':['user:ben'],'role':'viewer','repositories':['shop/**']}", words("/ui/admin/access " + shop + "members"),
			words("/ui/admin/access/rule?name=readers save-rule /ui/admin/access/remove?name=readers remove")},
		{robotKind, "shop/ci", "'robot':{'role':'viewer'}", words("/ui/robots " + shop + "robots /ui/robots/secrets?name=shop/ci"), words("/ui/robots/remove?name=shop/ci remove")},
		{tagProtectionKind, "all", "'tagProtection':{'repositories':['**'],'tags':['v*'],'move':['nobody']}", words("/ui/protect " + shop + "policies"),
			words("/ui/protect/lift?name=all lift")},
		{immutableTagsKind, "shop/releases", "'immutableTags':{'tags':['r*'],'move':['nobody']}", words("/ui/protect?repository=shop/** " + shop + "policies"),
			words("/ui/protect/lift?project=shop&name=releases lift")},
		{retentionRuleKind, "shop/old", "'retentionRule':{'rule':{'tags':['*'],'keepAlways':true}}", words("/ui/retention " + shop + "retention"), words(rule + "&remove=1 save")},
		{retentionScheduleKind, "shop", "'retentionSchedule':{'schedule':'@daily'}", words(shop + "retention"), words(shop + "retention/schedule save-schedule")},
		{signerKind, "shop/key", "'signer':{'key':{'pem':'k'}}", words(shop + "policies"), words(policies + "signer?name=key save-signer")},
		{signatureRuleKind, "shop/signed", "'signatureRule':{'signers':['key'],'tags':['x']}", words(shop + "policies"),
			words(policies + "signature-rule?name=signed save-signature-rule " + policies + "remove?kind=signature-rule&name=signed remove")},
		{vulnerabilityRuleKind, "shop/sound", "'vulnerabilityRule':{'severity':'SEVERITY_HIGH'}", words(shop + "policies"),
			words(policies + "vulnerability-rule?name=sound save-vulnerability-rule " + policies + "remove?kind=vulnerability-rule&name=sound remove")},
		{vulnerabilityRuleKind, "everywhere", "'vulnerabilityRule':{'severity':'SEVERITY_HIGH','repositories':['**']}", words(shop + "policies"), nil},
		{quotaKind, "shop", "'quota':{'tags':9}", words("/ui/admin/quotas " + shop + "settings"), words("/ui/admin/quotas/edit?project=shop save-quota")},
		{quotaKind, "*", "'quota':{'tags':9}", words("/ui/admin/quotas"), words("/ui/admin/quotas/edit?project=* save-quota")},
		{remoteKind, "shop/far", "'remote':{'url':'https://far.example'}", words("/ui/admin/remotes " + shop + "replication"),
			words(shop + "replication/remotes/edit?name=shop/far save-remote /ui/admin/remotes/remove?name=shop/far remove")},
		{cacheKind, "shop/hub/**", "'cache':{'remote':'shop/far','allow':['**']}", words("/ui/admin/caches"),
			words("/ui/admin/caches/edit?name=shop/hub/** save-cache /ui/admin/caches/remove?name=shop/hub/** remove")},
		{mirrorKind, "shop/dr", "'mirror':{'rule':{'repositories':'shop/app','remote':'shop/far'}}", words("/ui/cluster /ui/admin/replication " + shop + "replication/view?name=shop/dr"),
			words(shop + "replication/edit?name=shop/dr save-mirror /ui/admin/replication/remove?name=shop/dr remove")},
		{webhookKind, "shop/ci", "'webhook':{'actions':['tag.push']}", words("/ui/cluster " + shop + "webhooks " + shop + "webhooks/view?name=shop/ci"),
			words(shop + "webhooks/edit?name=shop/ci save-webhook " + shop + "webhooks/remove?name=shop/ci remove")},
	}
}

// newManagedFixture creates the objects of all cases without a source. The returned function lets the source git-N take over case N.
func newManagedFixture(t *testing.T) (*actionFixture, func(n int)) {
	var claims atomic.Bool
	d := &actionFixture{imageFixture: &imageFixture{harness: newLoginHarness(t, func(c *admin.Config) {
		c.Ledger, c.Fingerprint = unclaimedLedger{c.Ledger, &claims}, func(string, []byte) string { return "" }
	})}}
	var objects []string
	for _, c := range managedCases() {
		objects = append(objects, fmt.Sprintf("{'name':'%s',%s}", c.name, c.spec))
	}
	d.callObjects("ApplyObjects", "{'objects':[{'name':'shop','project':{}},{'name':'shop/user:ann','member':{'role':'admin'}},"+strings.Join(objects, ",")+"]}")
	claims.Store(true)
	d.logIn("root")
	return d, func(n int) {
		d.callObjects("ApplyObjects", fmt.Sprintf("{'source':'git-%d','takeOver':true,'objects':[%s]}", n, objects[n]))
	}
}

func TestManagedObjectsOfEveryKindAreMarkedAndCannotBeEdited(t *testing.T) {
	d, takeOver := newManagedFixture(t)
	covered := map[metav1.ObjectKind]bool{metav1.ObjectKind_OBJECT_KIND_UNSPECIFIED: true, metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE: true} // these have no source
	covered[metav1.ObjectKind_OBJECT_KIND_EXEMPTION], covered[metav1.ObjectKind_OBJECT_KIND_DESCRIPTION] = true, true                        // these stay editable
	for n, c := range managedCases() {
		covered[c.kind] = true
		var forms []form
		for i := 0; i < len(c.edits); i += 2 {
			forms = append(forms, d.get(c.edits[i]).form(c.edits[i+1]))
		}
		links := map[string]int{}
		for _, path := range c.lists {
			links[path] = strings.Count(d.get(path).body, `<a class="button`)
		}
		takeOver(n)
		mark, before, hidden := fmt.Sprint("managed by git-", n), d.callObjects("ListObjects", "{}"), 0
		for _, path := range c.lists {
			p := d.get(path).wantStatus(http.StatusOK)
			p.has(mark)
			hidden += links[path] - strings.Count(p.body, `<a class="button`)
		}
		if hidden == 0 && len(forms) > 0 {
			t.Errorf("%v: no link was hidden", c.kind)
		}
		for i, f := range forms {
			p := d.get(c.edits[2*i])
			p.has(mark)
			p.offersNo(c.edits[2*i+1])
			d.submit(f).wantStatus(http.StatusConflict).has(mark)
		}
		if after := d.callObjects("ListObjects", "{}"); after != before {
			t.Errorf("%v: got %s, expected %s", c.kind, after, before)
		}
	}
	for number, name := range metav1.ObjectKind_name {
		if !covered[metav1.ObjectKind(number)] {
			t.Errorf("%s has no case", name)
		}
	}
	d.header.Set("Accept-Language", "zh")
	d.get("/ui/projects/shop/members").has("由 git-1 管理")
}

func TestManagedObjectsAreNotChangedThroughOtherForms(t *testing.T) {
	d, takeOver := newManagedFixture(t)
	for n := range managedCases() {
		takeOver(n)
	}
	before := d.callObjects("ListObjects", "{}")
	for _, f := range []form{
		d.get("/ui/projects/shop/members/edit").form("save-member", "name", "ben", "role", "admin"),
		d.get("/ui/projects/shop/settings/delete").form("delete", "confirm", "shop"),
	} {
		d.submit(f).wantStatus(http.StatusConflict).has("is managed by git-")
	}
	d.submit(d.get("/ui/admin/quotas/edit").form("save-quota", "project", "shop", "tags", "1")).has("nothing was saved", "managed by git-")
	if after := d.callObjects("ListObjects", "{}"); after != before {
		t.Errorf("got %s, expected %s", after, before)
	}

	// A project's admin can still add objects to the same rules, and operate the managed ones.
	d.logIn("ann")
	d.submit(d.get("/ui/projects/shop/members/edit").form("save-member", "name", "root")).has("user:root")
	d.submit(d.get("/ui/projects/shop/policies/vulnerability-rule").form("save-vulnerability-rule", "name", "mine")).has("mine", "managed by git-11")
	mirror := d.get("/ui/projects/shop/replication/view?name=shop/dr")
	d.submit(mirror.form("run-mirror")).wantStatus(http.StatusOK)
	d.submit(mirror.form("pause-mirror")).wantStatus(http.StatusOK).form("resume-mirror")
	d.submit(d.get("/ui/projects/shop/webhooks/view?name=shop/ci").form("test-webhook")).has("The test failed")
	d.post("/ui/projects/shop/replication/remotes/edit?name=shop/far", url.Values{formIDField: {"test-remote"}}).has("wrong password")
	d.submit(d.get("/ui/robots/secrets?name=shop/ci").form("rotate")).wantStatus(http.StatusOK)
	d.get("/ui/projects/shop/policies").lacks("git-12") // only a registry-wide reviewer may see that source
}
