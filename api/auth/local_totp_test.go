package auth

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// wrongCode has too few digits to be correct by chance.
const wrongCode = "12345"

// The seed, time and code are from RFC 6238, appendix B.
func TestCodesFollowRFC6238WithOneStepOfSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const at, seed = 1234567890, "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"
		time.Sleep(time.Until(time.Unix(at-60, 0)))
		for _, want := range []int64{0, at / 30, at / 30, at / 30, 0} {
			for code, want := range map[string]int64{"005924": want, "００５ ９２４\n": want, "005925": 0, "5924": 0, "": 0} {
				if got := matchStep(seed, code); got != want {
					t.Errorf("%q at %d: got step %d, expected %d", code, time.Now().Unix(), got, want)
				}
			}
			time.Sleep(30 * time.Second)
		}
	})
}

func TestASecondFactorGuardsEveryUseOfThePassword(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		session, bearer := two.browser("lea", firstPassword), two.bearer(as("lea", firstPassword))
		seed, _ := c.enroll()
		two.expect(two.visitor(session), "is anonymous")
		two.wantPull(bearer, "UNAUTHENTICATED")
		two.wantPull(as("lea", firstPassword), "UNAUTHENTICATED", "use a personal token")
		_, w := two.requestToken(newRequest("GET", TokenPath, as("lea", firstPassword)))
		two.expect(w.Body, "use a personal token")
		withoutCode := Proof{"lea", firstPassword, ""}
		two.expect(two.ChangePassword(post(""), withoutCode, secondPassword), "enter the code")
		two.expect(two.RemoveTOTP(post(""), withoutCode), "enter the code")
		_, err := two.BeginTOTP(post(""), withoutCode)
		two.expect(err, "enter the code")
		two.expect(two.cliLogin(firstPassword, ""), "Pontoon-Code:[required]")
		one.wantPull(two.cliLogin(firstPassword, codeAt(seed, 0)), "yes user:lea")

		c.must(one.redeem(c.link("update_user", "lea"), secondPassword))
		two.wantPull(as("lea", secondPassword), "use a personal token")
		c.must(one.RemoveTOTP(post(""), Proof{"lea", secondPassword, codeAt(seed, 30*time.Second)}))
		two.wantPull(as("lea", secondPassword), "yes user:lea")
	})
}

func TestAConsoleLoginContinuesOnAnotherNode(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		seed, recovery := c.enroll()
		b := browser{}
		two.expect(b.sendCode(two, codeAt(seed, 0)), "has expired")
		one.expect(b.logIn(one, "lea", firstPassword), "enter the code")
		one.expect(one.visitor(b), "is anonymous")
		late := maps.Clone(b)
		for name, ticket := range b {
			two.expect(browser{name: "AAAA" + ticket}.sendCode(two, recovery[0]), "has expired")
			_, err := two.Enrollment(post(""), ticket)
			two.expect(err, "has expired")
		}
		two.expect(b.sendCode(two, wrongCode), "code is wrong")
		two.expect(b.sendCode(two, strings.ToUpper(recovery[0])), "<yes>")
		visitor, _ := one.Visitor(b.at("/ui/"))
		one.expect(visitor.Local, "{true false 9}")

		time.Sleep(codeTimeout)
		two.expect(late.sendCode(two, recovery[1]), "has expired")
		one.expect(late.logIn(one, "lea", firstPassword), "enter the code")
		c.link("update_user", "lea")
		two.expect(late.sendCode(two, recovery[1]), "has expired")
	})
}

func TestTwoNodesAdmitACodeOnce(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		seed, recovery := c.enroll()
		for _, code := range []string{codeAt(seed, 0), recovery[0]} {
			results := c.simultaneously(2, func(d *testNode) string { return d.cliLogin(firstPassword, code) })
			c.wantCount(results, loggedIn, 1)
			one.expect(one.cliLogin(firstPassword, code), "already used")
		}
		one.expect(one.cliLogin(firstPassword, "0"+recovery[1][1:]), "code is wrong")
		renewed, err := one.RenewRecoveryCodes(post(""), Proof{"lea", firstPassword, recovery[1]})
		c.must(err)
		one.expect(one.cliLogin(firstPassword, recovery[2]), "code is wrong")
		one.expect(one.cliLogin(firstPassword, renewed[0]), loggedIn)
	})
}

func TestWrongCodesAreLimitedInTheWholeCluster(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		seed, _ := c.enroll()
		one.expect(one.cliLogin(secondPassword, wrongCode), "password is wrong") // not counted
		results := c.simultaneously(20, func(d *testNode) string { return d.cliLogin(firstPassword, wrongCode) })
		c.wantCount(results, "UNAUTHORIZED", 5)
		c.wantCount(results, "TOOMANYREQUESTS", 15)
		two.expect(two.cliLogin(firstPassword, codeAt(seed, 0)), "try again in 60 s")
		time.Sleep(time.Minute)
		one.expect(one.cliLogin(firstPassword, wrongCode), "code is wrong")
		two.expect(two.cliLogin(firstPassword, codeAt(seed, 0)), "try again in 120 s")
		time.Sleep(2 * time.Minute)
		two.expect(two.cliLogin(firstPassword, codeAt(seed, 0)), loggedIn)

		for range 100 {
			c.must(c.try(policy.Identity{}, "use_code {subject: 'user:lea' generation: %d}", c.user("lea").GetGeneration()))
			time.Sleep(time.Hour)
		}
		two.expect(two.cliLogin(firstPassword, codeAt(seed, 0)), "ask an admin")
		c.must(one.redeem(c.link("update_user", "lea"), secondPassword))
		two.expect(two.cliLogin(secondPassword, codeAt(seed, 0)), loggedIn)
	})
}

func TestAnUndecryptableSeedLeavesOnlyRecoveryCodes(t *testing.T) {
	withLocalUsers(t, func(c localCluster, _, two *testNode) {
		seed, recovery := c.enroll()
		two.cfg.Sealer = sealerOf(newKey)
		c.must(two.redeem(c.link("update_user", "lea"), secondPassword))
		two.expect(two.cliLogin(secondPassword, codeAt(seed, 0)), "cannot be decrypted")
		two.expect(two.cliLogin(secondPassword, codeAt("", 0)), "cannot be decrypted")
		two.expect(two.cliLogin(secondPassword, recovery[0]), loggedIn)
	})
}

func TestAUserWhoNeedsASecondFactorCanOnlyEnroll(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		const required = "must set up a second factor"
		one.cfg.RequireTOTP, two.cfg.RequireTOTP = TOTPForAdmins, TOTPForAll
		two.wantPull(as("lea", firstPassword), required)
		two.wantPull(as("ann", "ann"), "yes user:ann")
		session, token, bearer := one.browser("lea", firstPassword), as("lea", c.issue("user:lea", "")), one.bearer(as("lea", firstPassword))
		c.do(leaIsAdmin)
		for _, login := range []string{as("lea", firstPassword), token, bearer} {
			one.wantPull(login, required)
		}
		b, proof := browser{}, Proof{"lea", firstPassword, ""}
		one.expect(one.visitor(session), required)
		one.expect(b.logIn(one, "lea", firstPassword), required)
		one.expect(one.cliLogin(firstPassword, ""), required)
		one.expect(one.ChangePassword(post(""), proof, secondPassword), required)

		e, err := one.BeginTOTP(post(""), proof)
		c.must(err)
		confirm := func(code string) string {
			return b.do("/ui/", func(w http.ResponseWriter, r *http.Request) error {
				_, err := two.ConfirmTOTP(w, r, e.Ticket, code)
				return err
			})
		}
		one.expect(confirm(wrongCode), "code is wrong")
		one.expect(confirm(codeAt(e.Secret, 0)), "<yes>")
		one.expect(confirm(codeAt(e.Secret, 0)), "has expired")
		one.expect(one.cliLogin(firstPassword, codeAt(e.Secret, 0)), "already used")
		one.expect(one.visitor(b), "is user:lea")
		one.wantPull(token, "yes user:lea")
		one.expect(one.RemoveTOTP(post(""), proof), "requires a second factor")
	})
}

// The password of such a user does not work in the admin API, so nothing else could revoke the token on a lost laptop.
func TestTheTokenOfALoginRevokesOnlyItsUsersTokens(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		seed, _ := c.enroll()
		lost := as("lea", c.issue("user:lea", ""))
		ordinary, err := one.Authorize(request(lost))
		c.must(err)
		ofLogin, err := one.Authorize(request(one.cliLogin(firstPassword, codeAt(seed, 0))))
		c.must(err)
		one.expect(c.try(ordinary, "revoke_secret {subject: 'user:lea' id: '%s'}", ofLogin.Secret), "may not manage")
		one.expect(c.try(ofLogin, "revoke_secret {subject: 'user:ann'}"), "may not manage")
		one.expect(c.try(ofLogin, "issue_secret {subject: 'user:lea'}"), "web console")
		c.must(c.try(ofLogin, "revoke_secret {subject: 'user:lea' id: '%s'}", ordinary.Secret))
		two.wantPull(lost, "was revoked")
	})
}

func TestTheIssuerOfAKeyHasNoSpaceOrColon(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		r := httptest.NewRequest(http.MethodPost, "https://[2001:db8::1]:5000/", nil)
		e, err := one.BeginTOTP(r, Proof{"lea", firstPassword, ""})
		c.must(err)
		one.expect(e.URL, "otpauth://totp/2001-db8--1:lea?")
	})
}
