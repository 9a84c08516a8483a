package auth

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/api/internal/passwords"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func harborRow(kind, name, secret string) *adminv1.HarborCredential {
	const salt = "0123456789abcdefghijABCDEFGHIJ01"
	key, _ := pbkdf2.Key(sha256.New, secret, []byte(salt), 4096, 16)
	row := &adminv1.HarborCredential{Kind: kind, Name: name, Subject: "robot:" + name, Hash: hex.EncodeToString(key), Salt: salt}
	if kind == meta.CredentialPassword {
		row.Subject, row.Email, row.PasswordVersion = "user:"+name, name+"@example.com", "sha256"
	}
	return row
}

func (d *testNode) importRow(row *adminv1.HarborCredential) error {
	var old *metav1.Credential
	d.readLocal(func(access meta.Access) { old = access.Credential(row.GetSubject()) })
	change, err := d.ConvertCredential(d.t.Context(), &adminv1.ImportCredentialsRequest{Source: "h", RobotPrefix: new("robot$")}, row, old)
	if err != nil {
		return err
	}
	batch := &metav1.ImportCredentials{Changes: []*metav1.CredentialChange{change}}
	return d.propose(d.t.Context(), &metav1.Command{Kind: &metav1.Command_ImportCredentials{ImportCredentials: batch}})
}

func TestAnImportedUserIsRehashedAndStillFollowsHarbor(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		c.must(one.importRow(harborRow("password", "mia", "Secret1")))
		one.wantPull(as("mia", "Secret1\x00"), "yes") // PBKDF2 cannot tell the two apart, so this one must not be rehashed
		token := one.bearer(as("mia@example.com", "Secret1"))
		c.must(one.flushRehashes(c.t.Context()))
		one.expect(c.user("mia").GetPassword().GetScheme(), passwords.Current)
		c.must(one.importRow(harborRow("password", "mia", "Secret1")))
		one.expect(c.user("mia").GetPassword().GetScheme(), passwords.Current)
		two.wantPull(token, "yes user:mia")
		two.expect(two.visitor(two.browser("mia@example.com", "Secret1")), "user:mia")
		two.wantPull(two.submit(LoginPath, url.Values{"username": {"mia@example.com"}, "password": {"Secret1"}}), "yes user:mia")

		c.must(one.importRow(harborRow("password", "mia", "Secret2")))
		two.wantPull(token, "UNAUTHENTICATED")
		two.wantPull(as("mia@example.com", "Secret1"), "UNAUTHENTICATED")
		two.wantPull(as("mia@example.com", "Secret2"), "yes user:mia")

		e, err := one.BeginTOTP(post(""), Proof{"mia@example.com", "Secret2", ""})
		c.must(err)
		_, err = one.ConfirmTOTP(nil, post(""), e.Ticket, codeAt(e.Secret, 0))
		c.must(err)
		c.must(one.importRow(harborRow("password", "mia", "Secret3")))
		two.wantPull(as("mia@example.com", "Secret3"), "has a second factor")
		c.do("update_user {subject: 'user:mia' email: '' remove_totp: true}")
		two.wantPull(as("mia@example.com", "Secret3"), "UNAUTHENTICATED")
	})
}

func TestImportedCredentialsAreThrottledAndFailLikeUnknownNames(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		c.must(one.importRow(harborRow("robot", "ci", "Secret1")))
		var computed []string
		one.users.matches = func(h passwords.Hash, password string) bool {
			computed = append(computed, h.Scheme())
			return password == "Secret1"
		}
		for _, name := range []string{"robot$ci", "robot$unknown"} {
			computed = nil
			one.wantPull(as(name, "wrong"), "UNAUTHENTICATED")
			slices.Sort(computed)
			one.expect(computed, fmt.Sprint([]string{passwords.Current, "bcrypt$04", passwords.HarborSecret}))
		}
		c.must(one.importRow(harborRow("password", "mia", "Secret1")))
		for _, names := range [][]string{{"robot$ci"}, {"mia", "mia@example.com"}} {
			time.Sleep(time.Hour)
			for i := range 10 {
				one.wantPull(as(names[i%len(names)], fmt.Sprint(i)), "UNAUTHENTICATED")
			}
			one.wantPull(as(names[0], "Secret1"), "QUOTA")
		}
	})
}

func TestAnImportedSecretReachesNeitherLDAPNorTheConsole(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		directory := &fakeProviders{people: map[string]Person{"eve": {"eve", "e", nil}}}
		one.cfg.Elsewhere.Directory = directory
		for _, name := range []string{"eve", "ann", "lea"} {
			one.expect(one.importRow(harborRow("password", name, "Secret1")), "never takes over")
		}
		c.must(one.importRow(harborRow("robot", "ci", "Secret1")))
		token := one.bearer(as("robot$ci", "Secret1"))
		one.wantPull(token, "yes robot:ci")
		one.wantPull(as("robot$ci", "wrong"), "UNAUTHENTICATED")
		one.expect(browser{}.logIn(one, "robot$ci", "Secret1"), "the console is for people")
		c.do("revoke_secret {subject: 'robot:ci'}")
		one.wantPull(as("robot$ci", "Secret1"), "was revoked")
		one.wantPull(token, "was revoked")
		if directory.binds != 0 {
			t.Errorf("the directory got %d binds", directory.binds)
		}
	})
}

func TestImportedCredentialsNeedNoWriteButTheClusterSecret(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, two *testNode) {
		c.must(one.importRow(harborRow("robot", "ci", "Secret1")))
		c.must(one.importRow(harborRow("password", "mia", "Secret1")))
		c.noQuorum, one.cfg.Standby = true, true
		one.wantPull(as("robot$ci", "Secret1"), "yes robot:ci")
		one.wantPull(as("mia", "Secret1"), "yes user:mia")

		c.noQuorum, two.cfg.Sealer = false, sealerOf(newKey)
		two.wantPull(as("robot$ci", "Secret1"), "UNAUTHENTICATED")
		c.must(two.importRow(harborRow("robot", "ci", "Secret1")))
		two.wantPull(as("robot$ci", "Secret1"), "yes robot:ci")
	})
}

func TestManyImportedRobotsLogInAtOnceWhilePasswordsAreHashed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const robots = usesPerCommand + 100
		l := newLedger(t)
		l.do(someRules, func(c *metav1.Command) {
			p := c.GetApplyPolicy().GetPolicy()
			for i := range robots {
				p.Robots = append(p.Robots, &metav1.Robot{Name: fmt.Sprint("r", i)})
			}
		})
		d, c, row := l.newNode(t, "n1"), localCluster{ledger: l}, harborRow("robot", "", "Secret1")
		d.cfg.Sealer = sealerOf(oldKey)
		for i := range robots {
			row.Name, row.Subject = fmt.Sprint("r", i), fmt.Sprint("robot:r", i)
			c.must(d.importRow(row))
		}
		d.users.queue, d.users.quick = newVerifyQueue(2, d.cfg.Wait), newQuickQueue(2, d.cfg.Wait)
		d.users.matches = func(h passwords.Hash, _ string) bool {
			time.Sleep(map[string]time.Duration{passwords.HarborSecret: 5 * time.Millisecond, "bcrypt$04": time.Minute}[h.Scheme()])
			return true
		}
		var logins sync.WaitGroup
		for i := range robots {
			logins.Go(func() { d.wantPull(as(fmt.Sprint("robot$r", i), "Secret1"), "yes") })
		}
		synctest.Wait()
		d.wantPull(as("ann", "ann"), "yes")
		logins.Wait()
		c.must(d.flushUses(t.Context()))
		d.readLocal(func(access meta.Access) {
			c.must(access.EachCredential(func(row *metav1.Credential) {
				if access.CredentialSecret(row).GetLastUsed() == 0 {
					t.Fatalf("the use of %s was not recorded", row.GetLogin())
				}
			}))
		})
	})
}

func TestWaitingGuessesCannotBeTestedAgainstTheCacheWithoutLimit(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		c.must(one.importRow(harborRow("robot", "ci", "Secret1")))
		one.wantPull(as("robot$ci", "Secret1"), "yes")
		one.users.quick = newQuickQueue(1, one.cfg.Wait)
		one.users.quick.gates[laneNormal] <- struct{}{} // other logins keep the queue busy
		var guesses sync.WaitGroup
		for i := range 10 {
			guesses.Go(func() { one.wantPull(as("robot$ci", fmt.Sprint(i)), "UNAVAILABLE") })
		}
		synctest.Wait()
		one.wantPull(as("robot$ci", "Secret1"), "QUOTA")
		one.wantPull(as("robot$ci", "wrong"), "QUOTA")
		guesses.Wait()
	})
}
