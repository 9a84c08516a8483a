package userkeys

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/healthtest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type fixture struct {
	*Job
	t testing.TB
}

func (f fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) keys(secrets ...string) *trust.Trust {
	keys, err := trust.New(secrets, "a", nil)
	f.must(err)
	return keys
}

func newFixture(t testing.TB, ledger meta.Ledger, secret string) fixture {
	f := fixture{t: t}
	f.Job = New(ledger, f.keys(secret))
	f.load(secret)
	return f
}

func (f fixture) load(secrets ...string) {
	f.must(f.current.Reload(secrets))
	f.Remember(f.keys(secrets...))
}

// addUsers stores n users, whose hashes are their subjects.
func (f fixture) addUsers(n int, secret string) {
	keys := f.keys(secret)
	var users []*metav1.ImportedUser
	for i := range n {
		subject := fmt.Sprintf("user:u%05d", i)
		sealed, err := keys.Seal(meta.PasswordPurpose(subject), []byte(subject))
		f.must(err)
		users = append(users, &metav1.ImportedUser{Subject: subject, Password: &metav1.Password{Scheme: "bcrypt$10", Sealed: sealed}})
	}
	for batch := range slices.Chunk(users, batchSize) {
		_, err := f.ledger.Propose(f.t.Context(), &metav1.Command{
			Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "operator", Method: "socket"}},
			Kind:     &metav1.Command_ImportUsers{ImportUsers: &metav1.ImportUsers{Users: batch}},
		})
		f.must(err)
	}
}

// wantEncryptedWith checks how many hashes a secret decrypts, and that `pontoon cluster trust` would count the same number.
func (f fixture) wantEncryptedWith(secret string, want int) {
	f.t.Helper()
	keys := f.keys(secret)
	var decrypted, counted int
	f.must(f.ledger.View(f.t.Context(), meta.Read{}, func(v *meta.View) error {
		all, err := v.Sealed()
		f.must(err)
		counted = len(slices.DeleteFunc(all, func(sealed []byte) bool { return keys.SealedBy(sealed) == "" }))
		return v.Access().EachUser(func(subject string, u *metav1.User) bool {
			if plain, _, _ := keys.Unseal(meta.PasswordPurpose(subject), u.GetPassword().GetSealed()); string(plain) == subject {
				decrypted++
			}
			return true
		})
	}))
	if decrypted != want || counted != want {
		f.t.Fatalf("the secret decrypts %d hashes and is counted for %d, want %d", decrypted, counted, want)
	}
}

func TestARotationReencryptsTenThousandUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second, third := trust.GenerateSecret(), trust.GenerateSecret(), trust.GenerateSecret()
		f := newFixture(t, healthtest.NewLedger(t), first)
		f.addUsers(10000, first)
		job := healthtest.Start(t, f.Lead)
		f.load(first, second)
		job.After(0, "")
		f.wantEncryptedWith(first, 10000)
		f.load(second, first)
		job.After(0, "")
		f.wantEncryptedWith(second, 10000)

		f.addUsers(10001, first) // by a node that has not reloaded yet
		job.After(interval, "")
		f.wantEncryptedWith(first, 0)

		f.load(third) // without the intermediate steps
		job.After(0, "")
		f.wantEncryptedWith(third, 10001)
	})
}

func TestUsersAreReportedUntilTheMissingSecretIsAdded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		missing, current := trust.GenerateSecret(), trust.GenerateSecret()
		f := newFixture(t, healthtest.NewLedger(t), current)
		f.addUsers(12, missing)
		job := healthtest.Start(t, f.Lead)
		job.After(interval, "u00009 and 2 more")
		f.load(current, missing)
		job.After(0, "")
		f.wantEncryptedWith(current, 12)
	})
}

func TestTheJobReportsErrorsAndHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ledger := healthtest.NewLedger(t)
		ledger.Break(t, interval, newFixture(t, ledger, trust.GenerateSecret()).Lead)
	})
}

func BenchmarkTenThousandUsers(b *testing.B) {
	secret := trust.GenerateSecret()
	f := newFixture(b, healthtest.NewLedger(b), secret)
	f.addUsers(10000, secret)
	b.Run("idle", func(b *testing.B) {
		for b.Loop() {
			f.must(f.reencrypt(b.Context()))
		}
	})
	b.Run("rotation", func(b *testing.B) {
		for b.Loop() {
			f.load(trust.GenerateSecret())
			f.must(f.reencrypt(b.Context()))
		}
	})
}

func TestARotationReencryptsImportedSecrets(t *testing.T) {
	first, second := trust.GenerateSecret(), trust.GenerateSecret()
	f := newFixture(t, healthtest.NewLedger(t), second)
	row := &metav1.Credential{
		Name:    &metav1.CredentialName{Source: "harbor", Kind: meta.CredentialCLISecret, Name: "oli"},
		Subject: "user:oli@corp", Login: "oli", Fingerprint: make([]byte, 32),
	}
	sealed, err := f.keys(first).Seal(meta.CredentialPurpose(row), []byte("hash"))
	f.must(err)
	row.Hash = &metav1.Password{Scheme: "any", Sealed: sealed}
	batch := &metav1.ImportCredentials{Changes: []*metav1.CredentialChange{{Credential: row, Account: &metav1.Account{Source: "corp", Id: "1"}}}}
	_, err = f.ledger.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_ImportCredentials{ImportCredentials: batch}})
	f.must(err)
	if f.check(t.Context()) == nil {
		t.Error("the missing cluster secret is not reported")
	}
	f.load(second, first)
	f.must(f.reencrypt(t.Context()))
	f.must(f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		all, err := v.Sealed()
		if err != nil || len(all) != 1 {
			t.Fatalf("got %d encrypted values and %v, want 1", len(all), err)
		}
		_, _, err = f.keys(second).Unseal(meta.CredentialPurpose(row), all[0])
		return err
	}))
}
