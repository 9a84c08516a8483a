package auth

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/api/internal/passwords"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// try proposes a command as an identity. The zero identity is the admin socket.
func (c localCluster) try(id policy.Identity, format string, args ...any) error {
	command := &metav1.Command{}
	c.must(prototext.Unmarshal(fmt.Appendf(nil, format, args...), command))
	return c.one.proposeAs(c.t.Context(), id, command)
}

const (
	anyLink    = "link {sha256: '0123456789abcdef0123456789abcdef'}"
	leaIsAdmin = `apply_policy {revision: 1 sections: 'rules' policy {rules {name: 'a' who: 'user:lea' role: 'admin' repositories: '**'}}}`
)

func TestUsedExpiredAndAlteredLinksAreRejected(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		rejects := func(tokens ...string) {
			for _, token := range tokens {
				if err := two.redeem(token, firstPassword); !errors.Is(err, ErrInvalidLink) {
					c.t.Errorf("%q: %v", token, err)
				}
			}
		}
		replaced, token, expiring := c.link("create_user", "max"), c.link("update_user", "max"), c.link("update_user", "lea")
		_, random, _ := strings.Cut(token, ".")
		rejects(replaced, "", ".", "\x00", token+"A", token[:len(token)-1], "bGVh."+random, "bm9uZQ."+random)
		one.expect(one.redeem(token, "short"), "15 to 256")
		c.must(one.redeem(token, secondPassword))
		rejects(token)
		two.wantPull(as("max", secondPassword), "yes user:max")

		token = c.link("update_user", "max")
		c.do("disable_subject {subject: 'user:max' disabled: true}")
		c.do("disable_subject {subject: 'user:max'}")
		rejects(token)
		time.Sleep(time.Hour)
		rejects(expiring)
	})
}

func TestTwoNodesAdmitALinkOnce(t *testing.T) {
	withLocalUsers(t, func(c localCluster, _, _ *testNode) {
		form := url.Values{"token": {c.link("update_user", "lea")}, "new_password": {secondPassword}}
		results := c.simultaneously(2, func(d *testNode) string { return d.submit(PasswordPath, form) })
		c.wantCount(results, `{"username":"lea"}`, 1)
		c.wantCount(results, "UNAUTHORIZED", 1)
	})
}

func TestPasswordRules(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		c.do("update_user {subject: 'user:lea' full_name: 'Lea Wrobel-Quist'}")
		for password, want := range map[string]string{
			"tq8vn2xlr0zp4w":                         "15 to 256",
			"tq8vn2xlr0zp4e\u0301":                   "15 to 256",
			"tq8vn2xlr0zp4wk":                        "<nil>",
			firstPassword + strings.Repeat("é", 233): "<nil>",
			firstPassword + strings.Repeat("é", 234): "15 to 256",
			"QuistWrobel.lea.1999":                   "easy to guess",
			firstPassword + "\r":                     "one line",
			firstPassword + "\xff":                   "UTF-8",
			c.issue("user:lea", ""):                  "format of a token",
		} {
			_, err := one.NewPassword("lea", password)
			one.expect(err, want)
		}
	})
}

func TestAPasswordChangeEndsOtherLoginsOnAllNodes(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		own, other := one.browser("lea", firstPassword), two.browser("lea", firstPassword)
		logins := []string{as("lea", firstPassword), two.bearer(as("lea", firstPassword)), two.cliLogin(firstPassword, "")}
		for _, login := range logins {
			two.wantPull(login, "yes user:lea")
		}
		two.wantPull(as("lea", secondPassword), "is wrong") // cached as wrong
		personal, before := c.issue("user:lea", ""), c.State().View()
		defer before.Close()

		c.must(one.ChangePassword(own.at("/ui/"), Proof{"lea", firstPassword, ""}, secondPassword))
		c.behind = before
		for _, login := range logins {
			two.wantResult(newRequest("GET", "/v2/", login), nil, "UNAUTHENTICATED")
		}
		two.wantPull(as("lea", secondPassword), "yes user:lea")
		c.behind = nil
		for _, login := range logins {
			two.wantPull(login, "UNAUTHENTICATED")
		}
		two.expect(two.visitor(own), "is user:lea")
		two.expect(two.visitor(other), "is anonymous")
		two.wantPull(as("lea", personal), "yes user:lea")
	})
}

func TestATokenOrSessionCannotChangeCredentials(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		c.do(leaIsAdmin)
		r := one.browser("lea", firstPassword).at("/ui/")
		for _, password := range []string{"", c.issue("user:lea", "")} {
			one.expect(one.ChangePassword(r, Proof{"lea", password, ""}, secondPassword), "is wrong")
			one.expect(one.RemoveTOTP(r, Proof{"lea", password, ""}), "is wrong")
		}
		admin, _ := one.Visitor(r)
		one.expect(c.try(admin.Identity, "update_user {subject: 'user:lea' %s}", anyLink), "your own")
		one.expect(c.try(admin.Identity, "update_user {subject: 'user:lea' remove_totp: true}"), "your own")
		one.expect(c.try(admin.Identity, "delete_user {subject: 'user:lea'}"), "your own")
		one.expect(c.try(admin.Identity, "update_user {subject: 'user:lea' password {scheme: 's' sealed: 'x'}}"), "admin socket")
		c.must(c.try(admin.Identity, "create_user {subject: 'user:max' %s}", anyLink))

		one.expect(one.ChangePassword(r, Proof{"ann", "ann", ""}, secondPassword), "not a local user")
		plain := httptest.NewRequest(http.MethodPost, "http://registry.test/", nil)
		one.expect(one.ChangePassword(plain, Proof{"lea", firstPassword, ""}, secondPassword), "needs https")
	})
}

func TestAdminsImportThemselvesOnlyWithTheirPassword(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		const importUser = "import_users {users {subject: 'user:%s' password {scheme: 's' sealed: 'x'}}}"
		c.do(strings.Replace(leaIsAdmin, "user:lea", "user:ann", 1))
		session, _ := one.Visitor(one.browser("ann", "ann").at("/ui/"))
		token, _ := one.Authorize(request(as("ann", c.issue("user:ann", ""))))
		for _, id := range []policy.Identity{session.Identity, token} {
			one.expect(c.try(id, importUser, "ann"), "its own user")
			c.must(c.try(id, importUser, "ben"))
		}
		password, err := one.Authorize(request(as("ann", "ann")))
		c.must(err)
		c.must(c.try(password, importUser, "ann"))
	})
}

func TestLoginsDoNotReturnWithTheName(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		for _, endAndReturn := range []func(){
			func() { c.do("revoke_secret {subject: 'user:lea'}") },
			func() {
				c.do("disable_subject {subject: 'user:lea' disabled: true}")
				one.wantPull(as("lea", firstPassword), "is disabled")
				c.do("disable_subject {subject: 'user:lea'}")
			},
			func() {
				c.do("delete_user {subject: 'user:lea'}")
				one.wantPull(as("lea", firstPassword), "is wrong")
				c.must(one.redeem(c.link("create_user", "lea"), firstPassword))
			},
		} {
			session, bearer, token := one.browser("lea", firstPassword), one.bearer(as("lea", firstPassword)), c.issue("user:lea", "")
			endAndReturn()
			two.expect(two.visitor(session), "is anonymous")
			two.wantPull(bearer, "UNAUTHENTICATED")
			two.wantPull(as("lea", token), "UNAUTHENTICATED")
			one.wantPull(as("lea", firstPassword), "yes user:lea")
		}
		leftover := c.issue("user:max", "") // of a user who has left the htpasswd file
		c.link("create_user", "max")
		two.wantPull(as("max", leftover), "UNAUTHENTICATED")
	})
}

func TestImportedUsersKeepTheirAccessAndIgnoreTheirLines(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		c.do(`apply_policy {revision: 1 sections: 'rules' policy {rules {name: 'a' who: 'login:htpasswd' role: 'viewer' repositories: '**'}}}`)
		token, ofLine := c.issue("user:ann", ""), two.bearer(as("ann", "ann"))
		c.importFile(nil)
		two.wantPull(as("ann", token), "yes user:ann")
		two.wantPull(ofLine, "UNAUTHENTICATED")
		session, bearer := one.browser("ann", "ann"), one.bearer(as("ann", "ann"))

		one.expect(c.user("ann").GetPassword().GetScheme(), "bcrypt$04")
		one.run()
		time.Sleep(2 * flushInterval)
		if ann := c.user("ann"); ann.GetPassword().GetScheme() != passwords.Current || ann.GetLastUsed() == 0 {
			c.t.Errorf("after a login: %v", ann)
		}
		two.expect(two.visitor(session), "is user:ann")
		two.wantPull(bearer, "yes user:ann")
		two.wantPull(as("ann", "ann"), "yes user:ann")

		c.must(one.ChangePassword(post(""), Proof{"ben", "ben", ""}, secondPassword)) // overtakes its own rehash
		c.do("delete_user {subject: 'user:ann'}")
		time.Sleep(2 * flushInterval)
		c.importFile(nil)
		two.wantPull(as("ann", "ann"), "is wrong")
		two.wantPull(as("ben", "ben"), "is wrong")
		two.expect(fmt.Sprint(two.Users(), two.HasUser("ann"), two.HasUser("lea")), "[ben lea] false true")
		two.expect(two.localSchemes(), "["+passwords.Current+"]")
	})
}

func TestNoSourceTakesOverTheNameOfAnother(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		w := &fakeProviders{people: map[string]Person{"lea": {"lea", "l", nil}, "dan": {"dan", "d", nil}}}
		one.cfg.Elsewhere = Elsewhere{Issuers: w, Directory: w}
		one.wantPull(as("lea", "l"), "is wrong")
		one.expect(w.binds, "0")
		one.wantPull(as("LEA", "l"), "belongs to a local user")
		one.expect(one.exchange(idToken("1", &Person{Name: "lea", ID: "1"})), "belongs to a local user")
		one.expect(c.try(policy.Identity{}, "note_account {subject: 'user:lea' account {source: 'local' id: '1'}}"), "belongs to a local user")
		rewrite(two.t, two.cfg.Path, entry(c.t, "lea", "line")+entry(c.t, "max", "max"))
		two.users.reloadIfChanged()
		two.wantPull(as("lea", "line"), "is wrong")

		for name, want := range map[string]string{"ann": "htpasswd", "dan": "LDAP", "a:b": "colons", "a\u200b": "spaces", "new": "<nil>"} {
			one.expect(one.CheckNewUser(c.t.Context(), name), want)
		}
		two.bearer(as("max", "max"))
		one.exchange(idToken("2", &Person{Name: "oda", ID: "2"}))
		for name, want := range map[string]string{"lea": "already exists", "max": "htpasswd", "oda": "from corp"} {
			one.expect(c.try(policy.Identity{}, "create_user {subject: 'user:%s' %s}", name, anyLink), want)
		}
		c.importFile([]byte(entry(c.t, "oda", "oda")))
		two.wantPull(as("oda", "oda"), "is wrong")

		c.do("delete_user {subject: 'user:lea'}")
		one.wantPull(as("lea", "l"), "yes user:lea")
	})
}

func TestUndecryptablePasswordsAreWrong(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		stored := c.user("lea").GetPassword()
		if bytes.Contains(stored.GetSealed(), []byte("argon2id")) {
			c.t.Error("the hash is not encrypted")
		}
		c.do("create_user {subject: 'user:max'}", func(command *metav1.Command) { command.GetCreateUser().Password = stored })
		one.wantPull(as("max", firstPassword), "is wrong")

		two.cfg.Sealer, two.keys = sealerOf(newKey), []Key{newKey}
		two.wantPull(as("lea", firstPassword), "is wrong")
		two.wantPull(as("lea", ""), "is wrong")
		two.cfg.Sealer, two.keys = sealerOf(oldKey), []Key{newKey, oldKey}
		two.wantPull(as("lea", firstPassword), "yes user:lea")
	})
}

// If the cluster secret is replaced in one step, a node may get the new secret before or after the re-encrypted hash.
func TestAPasswordWorksAsSoonAsItsHashIsDecryptable(t *testing.T) {
	withLocalUsers(t, func(c localCluster, early, late *testNode) {
		early.cfg.Sealer, early.keys = sealerOf(newKey), []Key{newKey}
		early.wantPull(as("lea", firstPassword), "is wrong")
		next, err := early.NewPassword("lea", firstPassword)
		c.must(err)
		value := &metav1.ResealedValue{Subject: "user:lea", Old: c.user("lea").GetPassword().GetSealed(), Sealed: next.GetSealed()}
		c.do("reseal_users {}", func(command *metav1.Command) { command.GetResealUsers().Values = []*metav1.ResealedValue{value} })
		early.wantPull(as("lea", firstPassword), "yes user:lea")

		late.wantPull(as("lea", firstPassword), "is wrong")
		late.cfg.Sealer, late.keys = sealerOf(newKey), []Key{newKey}
		late.wantPull(as("lea", firstPassword), "yes user:lea")
	})
}

func TestAnImportedFileTakesOverNoName(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		w := &fakeProviders{people: map[string]Person{"ben": {"ben", "b", nil}, "dan": {"dan", "d", nil}}}
		one.cfg.Elsewhere = Elsewhere{Directory: w}
		c.importFile([]byte(entry(c.t, "ann", "other") + entry(c.t, "dan", "other") + entry(c.t, "max", "other")))
		one.wantPull(as("ann", "ann"), "yes user:ann")
		one.wantPull(as("dan", "d"), "yes user:dan")
		one.wantPull(as("max", "other"), "yes user:max")
		one.expect(one.HtpasswdUsers(), "[ann ben]")

		w.fault = ErrUnavailable
		_, _, err := one.ReadHtpasswd(c.t.Context(), []byte(entry(c.t, "new", "other")))
		one.expect(err, "LDAP directory")
		c.importFile(nil) // ben's line already has precedence over the directory
		one.expect(one.HtpasswdUsers(), "[]")
	})
}

func TestLocalUsersPullWithoutAQuorum(t *testing.T) {
	withLocalUsers(t, func(c localCluster, _, two *testNode) {
		c.noQuorum = true
		two.wantPull(two.bearer(as("lea", firstPassword)), "yes user:lea")
		two.wantPull(as("lea", secondPassword), "is wrong")
	})
}

// TestFailedLoginsAreIndistinguishable compares the responses, hashes, reads, writes and simulated delays for each kind of
// name, from the first guess until the name is throttled.
func TestFailedLoginsAreIndistinguishable(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		costly, _ := bcrypt.GenerateFromPassword([]byte("pw"), 6)
		c.importFile([]byte("imported:" + string(costly) + "\n" + entry(c.t, "disabled", "pw")))
		c.importFile(append([]byte("ben:"), one.users.snapshot().hashes["ben"]...))
		c.do("delete_user {subject: 'user:ben'}")
		c.do("disable_subject {subject: 'user:disabled' disabled: true}")
		c.do("create_user {subject: 'user:undecryptable' password {scheme: 'bcrypt$06' sealed: 'x'}}")
		c.link("create_user", "invited")
		c.enroll()
		observe := func(name string) (log string) {
			time.Sleep(time.Hour)
			for i := range 15 {
				hashes := make(chan string, 10)
				one.users.matches = func(h passwords.Hash, _ string) bool {
					hashes <- h.Scheme()
					return false
				}
				began, reads, index := time.Now(), c.fresh, c.index()
				response := one.submit([]string{TokenPath, LoginPath, PasswordPath}[i%3], url.Values{
					"grant_type": {"password"}, "username": {name}, "password": {fmt.Sprint(max(i, 1))}, "code": {"1"}, "new_password": {"x"},
				})
				var work []string
				for range len(hashes) {
					work = append(work, <-hashes)
				}
				slices.Sort(work)
				log += fmt.Sprintln(work, time.Since(began), c.fresh-reads, c.index()-index, response)
			}
			return log
		}
		want := observe("unknown")
		one.expect(want, "["+passwords.Current+" bcrypt$04 bcrypt$06]")
		one.expect(want, "TOOMANYREQUESTS")
		for _, name := range []string{"lea", "ann", "ben", "imported", "disabled", "undecryptable", "invited"} {
			if got := observe(name); got != want {
				c.t.Fatalf("%s:\n%s\nan unknown name:\n%s", name, got, want)
			}
		}
	})
}

func (c localCluster) index() uint64 {
	v := c.State().View()
	defer v.Close()
	return v.Index()
}
