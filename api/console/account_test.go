package console

import (
	"html"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// The spaces at the ends belong to the password.
const (
	firstPassword  = " walnut ferry orbit lantern "
	secondPassword = "copper meadow violin tundra"
)

// copied returns the text of the page's first copy button.
func (p testPage) copied() string {
	p.t.Helper()
	m := regexp.MustCompile(`data-copy="([^"]*)"`).FindStringSubmatch(p.body)
	if m == nil {
		p.t.Fatalf("%s (%d) has nothing to copy:\n%s", p.url, p.status, p.text())
	}
	return html.UnescapeString(m[1])
}

// completes asserts the autocomplete attributes of the page's fields, in order.
func (p testPage) completes(want string) {
	p.t.Helper()
	var got []string
	for _, m := range regexp.MustCompile(`autocomplete="([^"]*)"`).FindAllStringSubmatch(p.body, -1) {
		got = append(got, m[1])
	}
	if strings.Join(got, " ") != want {
		p.t.Errorf("%s has the autocomplete attributes %q, expected %q", p.url, got, want)
	}
}

// newBrowser drops the client's cookies, and returns them.
func (g *harness) newBrowser() http.CookieJar {
	former := g.client.Jar
	jar, err := cookiejar.New(nil)
	g.must(err)
	g.client.Jar = jar
	return former
}

// invite creates a user as root, and returns the link. The client is then anonymous.
func (d *actionFixture) invite(name string) string {
	d.t.Helper()
	defer d.newBrowser()
	return d.submit(d.logIn("root").get("/ui/admin/users/new").form("create-user", "name", name)).copied()
}

// openLink opens a password link without the script.
func (d *actionFixture) openLink(link string) testPage {
	d.t.Helper()
	return d.submit(d.get(strings.TrimPrefix(link, d.server.URL)).form("open-link", "link", link+"\n"))
}

func (d *actionFixture) redeem(link, password string) {
	d.t.Helper()
	d.submit(d.openLink(link).form("set-password", "password", password, "repeated", password)).has("Your password has been set")
}

// codeFor returns the TOTP code for the key on an enrollment page, a number of periods from now.
func (d *actionFixture) codeFor(enrollment testPage, periods time.Duration) string {
	d.t.Helper()
	code, err := totp.GenerateCode(strings.ReplaceAll(enrollment.copied(), " ", ""), time.Now().Add(periods*30*time.Second))
	d.must(err)
	return code
}

// enroll creates a user with firstPassword and a second factor, who is then logged in.
func (d *actionFixture) enroll(name string) (enrollment testPage, recovery []string) {
	d.t.Helper()
	d.redeem(d.invite(name), firstPassword)
	d.logInWith(name, firstPassword)
	enrollment = d.submit(d.get("/ui/account/totp").form("begin-totp", "current", firstPassword))
	p := d.submit(enrollment.form("confirm-totp", "code", d.codeFor(enrollment, 0)))
	p.lacks("Administration")
	return enrollment, strings.Fields(p.copied())
}

func TestOnlyAnAcceptedPasswordUsesALinkUp(t *testing.T) {
	d := newActionFixture(t)
	link := d.invite("maria")
	address, secret, _ := strings.Cut(link, "#")
	if address != d.server.URL+"/ui/password" {
		t.Fatalf("got the link %s", link)
	}
	for _, altered := range []string{address, link[:len(link)-1], link + "A"} {
		d.openLink(altered).wantStatus(http.StatusBadRequest).offersNo("set-password")
	}
	p := d.openLink(link)
	p.has("Your username is maria")
	p.completes("username new-password new-password")
	for _, c := range []struct{ password, repeated, want string }{
		{firstPassword, secondPassword, "The two passwords differ"},
		{"too short", "too short", "15 to 256 characters"},
		{"passwordpassword", "passwordpassword", "easy to guess"},
	} {
		p = d.submit(p.form("set-password", "password", c.password, "repeated", c.repeated)).wantStatus(http.StatusBadRequest)
		p.has(c.want)
		if strings.Contains(p.body, c.password) || strings.Count(p.url+p.body, secret) != 1 {
			t.Errorf("the page has the password, or the link outside its field:\n%s", p.body)
		}
	}
	d.redeem(link, firstPassword)
	d.submit(p.form("set-password", "password", secondPassword, "repeated", secondPassword)).has("has already been used")
	d.logInWith("maria", firstPassword).has("Log out")
}

func TestLinkPageAsksForNothingOverPlainHTTP(t *testing.T) {
	d := newActionFixture(t)
	d.header.Set("Origin", "http://registry.example")
	p := d.get("/ui/password")
	p.has("plain HTTP")
	p.offersNo("open-link")
}

func TestPasswordChangeEndsOnlyTheOtherSessions(t *testing.T) {
	d := newActionFixture(t)
	d.get("/ui/account/password").has("comes from an htpasswd file")
	d.redeem(d.invite("maria"), firstPassword)
	d.submit(d.get("/ui/account/password").form("login", "user", "maria", "password", firstPassword)).has("Current password")
	other := d.newBrowser()
	d.logInWith("maria", firstPassword)
	p := d.get("/ui/account/password")
	p.completes("username current-password new-password new-password")
	change := func(current string) testPage {
		return d.submit(p.form("save-password", "current", current, "password", secondPassword, "repeated", secondPassword))
	}
	p = change("a wrong guess").wantStatus(http.StatusBadRequest)
	p.has("The current password is incorrect")
	if strings.Contains(p.body, "a wrong guess") {
		t.Error("the page repeats the password")
	}
	change(firstPassword).has("Your password has been changed", "Log out")

	d.client.Jar = other
	d.get(accountPath).has("Your session has ended")
	d.logInWith("maria", firstPassword).wantStatus(http.StatusForbidden)
	d.logInWith("maria", secondPassword).has("Log out")
}

func TestLoginAcceptsEachCodeOnce(t *testing.T) {
	d := newActionFixture(t)
	enrollment, recovery := d.enroll("maria")
	logIn := func(code string) testPage {
		d.newBrowser()
		p := d.submit(d.get(accountPath).form("login", "user", "maria", "password", firstPassword))
		p.completes("one-time-code")
		d.get(accountPath).lacks("Log out")
		return d.submit(p.form("verify", "code", code))
	}
	code := d.codeFor(enrollment, 1)
	p := logIn(code[:3] + " " + code[3:])
	p.has("Unused recovery codes 10")
	p.lacks("You logged in with a recovery code")
	p = logIn(code).wantStatus(http.StatusForbidden)
	d.submit(p.form("verify", "code", recovery[0])).has("You logged in with a recovery code", "Unused recovery codes 9")
	logIn(recovery[0]).wantStatus(http.StatusForbidden).has("has already been used")

	d.newBrowser()
	d.submit(p.form("verify", "code", recovery[1])).has("The login has expired")
}

func TestUserRenewsRecoveryCodesAndRemovesTheSecondFactor(t *testing.T) {
	d := newActionFixture(t)
	_, recovery := d.enroll("maria")
	for _, path := range []string{"", "/password", "/totp", "/totp/recovery", "/totp/remove"} {
		d.get(accountPath + path).isText()
	}
	p := d.get("/ui/account/totp/recovery")
	p.completes("username current-password one-time-code")
	renewed := strings.Fields(d.submit(p.form("renew-codes", "current", firstPassword, "code", recovery[0])).copied())
	p = d.submit(d.get("/ui/account/totp/remove").form("confirm-removal", "current", firstPassword, "code", recovery[1]))
	p.wantStatus(http.StatusBadRequest).has("The code is incorrect")
	d.submit(p.form("confirm-removal", "current", firstPassword, "code", renewed[0])).has("Removed the second factor", "Set up a second factor")
	d.newBrowser()
	d.logInWith("maria", firstPassword).has("Log out")
}

func TestRequiredSecondFactorIsSetUpBeforeTheFirstSession(t *testing.T) {
	logins := withUsers(t)
	logins.RequireTOTP = auth.TOTPForAll
	d := &actionFixture{imageFixture: &imageFixture{harness: newHarnessWith(t, logins)}}
	d.grant("user:root", "admin", policy.Everything)
	d.redeem(d.invite("maria"), firstPassword)
	first := d.submit(d.get("/ui/tokens").form("login", "user", "maria", "password", firstPassword))
	first.has("requires a second factor")
	d.get("/ui/tokens").lacks("Log out")
	d.post(enrollPath, url.Values{"ticket": {"altered"}, "code": {d.codeFor(first, 0)}}).has("This setup has expired")

	again := d.submit(first.form("confirm-totp", "code", "12345")).wantStatus(http.StatusBadRequest)
	if again.copied() != first.copied() {
		t.Error("a mistyped code changed the key")
	}
	confirm := again.form("confirm-totp", "code", d.codeFor(first, 0))
	if p := d.submit(confirm); len(strings.Fields(p.copied())) != 10 || !strings.Contains(p.body, `id="done" href="/ui/tokens"`) {
		t.Errorf("expected ten recovery codes and a link to the requested page:\n%s", p.body)
	}
	p := d.submit(confirm) // as a reload does
	p.has("already complete", "Unused recovery codes 10")
	p.offersNo("remove-totp")
}
