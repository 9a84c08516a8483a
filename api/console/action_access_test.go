package console

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var anySecret = regexp.MustCompile(`pontoon(robot|token)[A-Z2-7]{58}`)

// secret returns the secret that a page shows, and asserts that it appears nowhere else in the response.
func (p testPage) secret() string {
	p.t.Helper()
	secret := anySecret.FindString(p.body)
	var header strings.Builder
	p.header.Write(&header)
	if secret == "" || anySecret.MatchString(p.url+header.String()) || p.header.Get("Cache-Control") != "no-store" {
		p.t.Fatalf("%s (%d) with %s:\n%s", p.url, p.status, &header, p.text())
	}
	return secret
}

// wantAccess checks whether the credentials have the permission verb on shop/app.
func (d *actionFixture) wantAccess(user, secret string, verb policy.Verb, want bool) {
	d.t.Helper()
	r := httptest.NewRequest(http.MethodGet, "/v2/", nil)
	r.SetBasicAuth(user, secret)
	id, err := d.logins.Authorize(r)
	if err == nil {
		err = d.ledger.View(d.t.Context(), meta.Read{}, func(v *meta.View) error {
			return v.Access().Judge(id, policy.Access{Repository: "shop/app", Verb: verb})
		})
	}
	if (err == nil) != want {
		d.t.Errorf("%s may %s: got %v, expected %v", user, verb, err, want)
	}
}

func (d *actionFixture) newRobot(typed ...string) form {
	d.t.Helper()
	return d.click(d.get("/ui/robots?repositories=shop/**"), "New robot account").form("create-robot", typed...)
}

func TestNewRobotCanPushAndSecretIsShownOnce(t *testing.T) {
	d := newActionFixture(t)
	f := d.newRobot("name", "ci", "description", "nightly builds")
	made := d.submit(f)
	made.has("docker login " + d.server.Listener.Addr().String() + " -u shop/ci")
	d.wantAccess("ci", made.secret(), policy.Push, true)
	d.wantAccess("ci", made.secret(), policy.Delete, false)

	again, list := d.submit(f), d.get("/ui/robots")
	again.has("already exists")
	list.has("nightly builds", "developer shop/**", "Active")
	if anySecret.MatchString(again.body + list.body) {
		t.Error("the secret was shown again")
	}
	d.wantAccess("ci", made.secret(), policy.Push, true)
}

func TestRobotCanGetSecretAfterLostResponse(t *testing.T) {
	d := newActionFixture(t)
	d.submit(d.newRobot("name", "a"))
	p := d.loseAndRetry(d.newRobot("name", "ci"))
	p.has("already exists", "No secret")
	d.wantAccess("ci", d.submit(p.form("rotate")).secret(), policy.Push, true)
}

func TestRejectedFormKeepsInput(t *testing.T) {
	d := newActionFixture(t)
	for message, typed := range map[string][]string{
		"lowercase letters":      {"name", "CI"},
		"admin of bank/**":       {"name", "ci", "repositories", "shop/**，bank/**", "role", "viewer"},
		"expected an address or": {"name", "ci", "from", "office"},
	} {
		f := d.newRobot(typed...)
		p := d.submit(f)
		if p.has(message); p.status == http.StatusOK || p.form("create-robot").values.Encode() != f.values.Encode() {
			t.Errorf("%s: got %d with %v", message, p.status, p.form("create-robot").values)
		}
	}
	d.logIn("ben")
	d.get("/ui/robots/new").offersNo("create-robot")
}

func TestResubmittedRotationKeepsSecret(t *testing.T) {
	d := newActionFixture(t)
	first := d.submit(d.newRobot("name", "ci")).secret()
	second := d.submit(d.get("/ui/robots/secrets?name=ci").form("rotate")).secret()
	d.wantAccess("ci", first, policy.Push, true)
	f := d.get("/ui/robots/secrets?name=ci").form("rotate", "overlap", "now")
	third := d.submit(f).secret()
	d.submit(f).has("so it was not rotated again")
	d.wantAccess("ci", second, policy.Push, false)
	d.wantAccess("ci", third, policy.Push, true)
}

func TestConcurrentSubmissionsCreateOneSecret(t *testing.T) {
	d := newActionFixture(t)
	d.submit(d.newRobot("name", "ci"))
	for user, f := range map[string]form{
		"ci":  d.get("/ui/robots/secrets?name=ci").form("rotate", "overlap", "now"),
		"ann": d.get("/ui/tokens").form("create-token", "description", "laptop"),
	} {
		var first testPage
		d.between(func() { first = d.submit(f) })
		d.submit(f).has("after this form was loaded, so")
		d.wantAccess(user, first.secret(), policy.Pull, true)
	}
}

func TestStaleDeleteFormKeepsRecreatedRobot(t *testing.T) {
	d := newActionFixture(t)
	first := d.submit(d.newRobot("name", "ci")).secret()
	preview := d.click(d.get("/ui/robots/secrets?name=ci"), "Delete robot account")
	preview.has("robots: shop/ci removed")
	d.grant("user:ben", "viewer", "bank/**") // An unrelated policy change must not block the deletion.
	d.submit(preview.form("remove")).has("Deleted the robot account shop/ci")
	d.wantAccess("ci", first, policy.Push, false)
	d.submit(preview.form("remove")).has("may already have been deleted")
	second := d.submit(d.newRobot("name", "ci")).secret()
	d.submit(preview.form("remove")).has("your change was not applied")
	d.wantAccess("ci", second, policy.Push, true)
}

func TestAPersonalTokenIsMadeOnceAndRevoked(t *testing.T) {
	d := newActionFixture(t)
	f := d.get("/ui/tokens").form("create-token", "description", "laptop", "repositories", "shop/**")
	secret := d.submit(f).secret()
	d.wantAccess("ann", secret, policy.Pull, true)
	d.wantAccess("ann", secret, policy.Push, false)
	list := d.submit(f)
	list.has("so no new token was created", "viewer shop/**", "in 90 days")
	list.lists("laptop")

	_, sum, _ := policy.ParseSecret(secret)
	revoke := d.click(list, "Revoke "+meta.SecretID(sum)).form("revoke")
	d.logIn("root")
	d.get("/ui/tokens").lacks("laptop")
	d.logInWith("ann", secret)
	d.get("/ui/tokens").offersNo("create-token")
	d.logIn("ann")
	d.loseAndRetry(revoke).has("already revoked")
	d.wantAccess("ann", secret, policy.Pull, false)
}

func TestTokensPageRequiresLogin(t *testing.T) {
	newHarness(t).get("/ui/tokens").has("this registry has no authentication")
	if p := newLoginHarness(t).get("/ui/tokens"); !strings.HasPrefix(p.url, loginPath) {
		t.Errorf("got to %s", p.url)
	}
}

func (d *actionFixture) rules() (p *metav1.Policy) {
	d.must(d.ledger.View(d.t.Context(), meta.Read{}, func(v *meta.View) error {
		p = v.Access().Rules().Policy()
		return nil
	}))
	return p
}

// protectAs adds a tag protection as if through the admin socket.
func (d *actionFixture) protectAs(name, repositories string, tags ...string) {
	now := d.rules()
	all := append(slices.Clone(now.GetProtections()), &metav1.Protection{Name: name, Repositories: []string{repositories}, Tags: tags, Move: []string{policy.Nobody}})
	d.command(&metav1.Command{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: &metav1.ApplyPolicy{
		Revision: now.GetRevision(), Sections: []string{policy.SectionProtect}, Policy: &metav1.Policy{Protections: all},
	}}})
}

func TestProtectionEditsKeepConcurrentChanges(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	d.plain("shop/app", "a", "v1")
	d.protectAs("elsewhere", "bank/**", "*")
	f := d.get("/ui/protect?repository=shop/app&tag=v1").form("protect")
	d.between(func() { d.protectAs("between", "shop/**", "rc*") })
	p := d.submit(f)
	p.has("shop/app:v1 is now in effect")
	p.lists("between", "shop/app:v1")
	if n := len(d.rules().GetProtections()); n != 3 {
		t.Errorf("%d protections stand, expected 3", n)
	}
	d.submit(f).has("already exists")
	d.get(deleteApp + "&tag=v1").has("protected by rule shop/app:v1")
	d.submit(p.form("protect", "tags", "x", "name", "between")).has("A protection rule with this name already exists")
	d.submit(p.form("protect", "tags", "x", "move", "", "delete", "")).has("it protects nothing")

	preview := d.click(p, "Remove shop/app:v1")
	preview.has("lose protection")
	preview.lacks("bank/**") // This rule matches nothing, with or without the removal.
	d.get(deleteApp + "&tag=v1").offersNo("delete")
	d.submit(preview.form("lift")).has("Removed the protection rule")
	d.submit(preview.form("lift")).has("may already have been removed")
	d.get(deleteApp + "&tag=v1").has("What will be deleted")
	d.protectAs("shop/app:v1", "shop/app", "v*")
	d.submit(preview.form("lift")).has("your change was not applied")
	d.get(p.url).lists("between", "shop/app:v1")
}

func TestProjectAdminCannotRemoveClusterProtection(t *testing.T) {
	d := newActionFixture(t)
	d.protectAs("releases", "shop/**", "v*")
	preview := d.get("/ui/protect/lift?name=releases")
	preview.has("Only such an admin can remove it")
	preview.offersNo("lift")
	seen := (&removeProtectionPage{Protection: protectionRow{Protection: d.rules().GetProtections()[0]}}).Fingerprint()
	d.post(preview.url, url.Values{"seen": {seen}}).has("Only such an admin can remove it")
	d.submit(d.get("/ui/protect?repository=shop/**").form("protect", "tags", "prod")).lists("prod", "releases")
}

func TestUnfreezeEndsOnlyDisplayedFreeze(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "a", "v1")
	page := d.get("/ui/freeze?repositories=shop/**")
	d.submit(page.form("freeze", "repositories", "shop/typo", "reason", "x")).has("matches no repository")
	frozen := d.loseAndRetry(page.form("freeze", "reason", "incident 7"))
	frozen.has("shop/** is already frozen", "incident 7")
	d.get(deleteApp + "&tag=v1").has("incident 7")
	d.submit(page.form("freeze", "reason", "x", "for", "")).has("Choose a duration")

	d.submit(d.get("/ui/freeze?repositories=shop/typo").form("/ui/freeze/thaw", "repositories", "shop/typo", "seen", "1")).has("so nothing was changed")
	stale := d.get("/ui/freeze?repositories=shop/app").form("/ui/freeze/thaw")
	d.submit(page.form("freeze", "reason", "unaware")).lacks("unaware")
	d.submit(frozen.form("freeze", "reason", "incident 8"))
	p := d.submit(stale)
	p.has("so nothing was changed", "incident 8")
	d.submit(p.form("/ui/freeze/thaw")).has("other freezes still apply")
	d.submit(p.form("/ui/freeze/thaw")).has("has already ended or was replaced")
	d.get(deleteApp + "&tag=v1").has("What will be deleted")
	d.logIn("ben")
	d.get(page.url).offersNo("freeze")
}

func TestUnfreezeSelectsAmongFreezesOfSamePattern(t *testing.T) {
	d := newActionFixture(t)
	const page = "/ui/freeze?repositories=shop/**"
	d.plain("shop/app", "a", "v1")
	anns := d.submit(d.get(page).form("freeze", "reason", "a move")).form("/ui/freeze/thaw")
	d.logIn("root")
	d.submit(d.get(page).form("freeze", "reason", "legal hold"))
	for range 2 {
		p := d.submit(anns)
		p.has("legal hold")
		p.lacks("a move")
	}
	roots := d.get(page).form("/ui/freeze/thaw")
	d.logIn("ann")
	d.submit(d.get(page).form("freeze", "reason", "a move"))
	d.submit(roots).has("only such an admin can delete the freeze")
	d.get(page).has("legal hold", "a move")
}

func TestProtectionWithUnusualName(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	d.protectAs("pasted\u200b\u3000", "shop/**", "v*")
	list := d.get("/ui/protect")
	d.submit(d.click(list, "Remove pasted‹U+200B›").form("lift")).has("Removed the protection rule")
	d.submit(list.form("protect", "repositories", "shop/**", "tags", strings.Repeat("a", 127)+" "+strings.Repeat("b", 127))).has("is now in effect")
}

func TestFormsSuggestPatternForProjectName(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "a", "v1")
	for _, user := range []string{"ann", "root"} {
		d.logIn(user)
		for button, p := range map[string]testPage{
			"create-robot": d.submit(d.newRobot("name", "ci", "repositories", "shop")),
			"create-token": d.submit(d.get("/ui/tokens").form("create-token", "description", "x", "repositories", "shop")),
			"protect":      d.submit(d.get("/ui/protect").form("protect", "repositories", "shop", "tags", "v*")),
			"freeze":       d.submit(d.get("/ui/freeze").form("freeze", "repositories", "shop", "reason", "x")),
			"preview":      d.previewRule("patterns", "shop"),
		} {
			if p.has("shop is a project"); !strings.Contains(p.form(button).values.Encode(), "=shop%2F%2A%2A") {
				t.Errorf("%s, %s: got %v", user, button, p.form(button).values)
			}
		}
		d.get("/ui/trash?repositories=shop").has("The trash is empty")
	}
	d.plain("shop", "a", "v1")
	d.submit(d.get("/ui/freeze").form("freeze", "repositories", "shop", "reason", "x")).has("shop is frozen")
}
