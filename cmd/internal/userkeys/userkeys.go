// Package userkeys keeps the password hashes and TOTP seeds of local users, and the hashes of imported secrets, encrypted with
// the current cluster secret. It reports the users whose values cannot be decrypted.
//
// # Guarantees
//
//   - Re-encryption ends no session, and never overwrites a concurrent change of a password or second factor.
//   - A secret that is removed from a running node too early is still used for re-encryption, and for nothing else.
//
// # Non-guarantees
//
//   - A node forgets removed secrets when it restarts.
//   - Existing backups stay encrypted with the secret of their time.
package userkeys

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// interval is how often the leader looks for values that another node has encrypted with an old secret.
	interval       = 15 * time.Second
	proposeTimeout = 30 * time.Second
	batchSize      = 1000
	// maxRemembered limits the versions of the secret file that a node remembers.
	maxRemembered = 16
	// maxNames is the number of names that a message lists.
	maxNames = 10
)

// Job is the leader job that re-encrypts the values.
type Job struct {
	ledger  meta.Ledger
	current *trust.Trust
	wake    chan struct{}
	// complete is true if the last round could decrypt all values.
	complete atomic.Bool

	mu sync.Mutex
	// remembered is sorted newest first, and is replaced instead of modified.
	remembered []*trust.Trust
}

// New returns a job that encrypts with the first secret of current.
func New(ledger meta.Ledger, current *trust.Trust) *Job {
	return &Job{ledger: ledger, current: current, wake: make(chan struct{}, 1)}
}

// Remember keeps keys for decryption, and starts a round. Call it with a separate Trust whenever the node has loaded its secrets.
func (j *Job) Remember(keys *trust.Trust) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.remembered) > 0 && slices.Equal(j.remembered[0].SecretIDs(), keys.SecretIDs()) {
		return
	}
	j.remembered = append([]*trust.Trust{keys}, j.remembered[:min(len(j.remembered), maxRemembered-1)]...)
	pace.Signal(j.wake)
}

// Lead runs the job until ctx is done.
func (j *Job) Lead(ctx context.Context) error {
	health.Watch(ctx, j.check)
	for {
		err := j.reencrypt(ctx)
		next := time.Now().Truncate(interval).Add(interval) // aligned with other jobs, so that an idle node wakes less often
		health.Done(ctx, err, next)
		select {
		case <-ctx.Done():
			return nil
		case <-j.wake:
		case <-time.After(time.Until(next)):
		}
	}
}

// value is an encrypted value of a user.
type value struct {
	subject, purpose string
	sealed           []byte
}

// outdated returns the values that are not encrypted with the node's first secret.
func (j *Job) outdated(ctx context.Context) (values []value, err error) {
	first := j.current.SecretIDs()[0]
	add := func(subject string, purpose func(string) string, sealed []byte) {
		if len(sealed) > 0 && j.current.SealedBy(sealed) != first {
			values = append(values, value{subject, purpose(subject), slices.Clone(sealed)})
		}
	}
	err = j.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		_ = v.Access().EachCredential(func(c *metav1.Credential) { // EachUser returns the same error
			add(c.GetSubject(), func(string) string { return meta.CredentialPurpose(c) }, c.GetHash().GetSealed())
		})
		return v.Access().EachUser(func(subject string, u *metav1.User) bool {
			add(subject, meta.PasswordPurpose, u.GetPassword().GetSealed())
			add(subject, meta.TOTPPurpose, u.GetTotp().GetSealed())
			return true
		})
	})
	return values, err
}

func (j *Job) decrypt(v value) (plain []byte, ok bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, keys := range j.remembered {
		if plain, _, err := keys.Unseal(v.purpose, v.sealed); err == nil {
			return plain, true
		}
	}
	return nil, false
}

func (j *Job) reencrypt(ctx context.Context) error {
	values, err := j.outdated(ctx)
	if err != nil {
		return fmt.Errorf("read the local users: %w", err)
	}
	var replaced []*metav1.ResealedValue
	for _, v := range values {
		plain, ok := j.decrypt(v)
		if !ok {
			continue
		}
		sealed, err := j.current.Seal(v.purpose, plain)
		if err != nil {
			return fmt.Errorf("encrypt the credentials of %s: %w", v.subject, err)
		}
		replaced = append(replaced, &metav1.ResealedValue{Subject: v.subject, Old: v.sealed, Sealed: sealed})
	}
	j.complete.Store(len(replaced) == len(values))
	for batch := range slices.Chunk(replaced, batchSize) {
		health.Allow(ctx, proposeTimeout)
		if err := j.propose(ctx, batch); err != nil {
			return fmt.Errorf("store the re-encrypted credentials of local users: %w", err)
		}
	}
	return nil
}

func (j *Job) propose(ctx context.Context, values []*metav1.ResealedValue) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := j.ledger.Propose(ctx, &metav1.Command{
		Envelope: &metav1.Envelope{Actor: meta.ActorOf(policy.Identity{Name: "system:users", Method: "system"}), RequestId: rand.Text()},
		Kind:     &metav1.Command_ResealUsers{ResealUsers: &metav1.ResealUsers{Values: values}},
	})
	return err
}

// check reads the state again, so that a problem disappears with the last reset.
func (j *Job) check(ctx context.Context) error {
	if j.complete.Load() {
		return nil
	}
	return j.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		found, err := FindUndecryptable(v.Access(), func(sealed []byte) bool { return j.current.SealedBy(sealed) != "" })
		errs := []error{err}
		for _, p := range found.Problems() {
			errs = append(errs, health.Advise(errors.New(p.Message), p.Advice))
		}
		return errors.Join(errs...)
	})
}

// Undecryptable lists the names of the users whose values are encrypted with a missing cluster secret.
type Undecryptable struct {
	Passwords     []string `json:"passwords,omitempty"`
	SecondFactors []string `json:"second_factors,omitempty"`
	// ImportedSecrets holds login names.
	ImportedSecrets []string `json:"imported_secrets,omitempty"`
}

// FindUndecryptable returns the users with a value for which canDecrypt returns false.
func FindUndecryptable(access meta.Access, canDecrypt func(sealed []byte) bool) (found Undecryptable, err error) {
	_ = access.EachImportedSecret(func(c *metav1.Credential) { // EachUser returns the same error
		if !canDecrypt(c.GetHash().GetSealed()) {
			found.ImportedSecrets = append(found.ImportedSecrets, c.GetLogin())
		}
	})
	err = access.EachUser(func(subject string, u *metav1.User) bool {
		name := strings.TrimPrefix(subject, policy.KindUser)
		if u.GetPassword() != nil && !canDecrypt(u.GetPassword().GetSealed()) {
			found.Passwords = append(found.Passwords, name)
		}
		if u.GetTotp() != nil && !canDecrypt(u.GetTotp().GetSealed()) {
			found.SecondFactors = append(found.SecondFactors, name)
		}
		return true
	})
	return found, err
}

// Problems describes the affected users and the remedies.
func (u Undecryptable) Problems() (out []health.Problem) {
	add := func(names []string, noun, remedy string) {
		if len(names) == 0 {
			return
		}
		list := strings.Join(names[:min(len(names), maxNames)], ", ")
		if len(names) > maxNames {
			list += fmt.Sprintf(" and %d more", len(names)-maxNames)
		}
		out = append(out, health.Problem{
			Message: "this node lacks the cluster secret that decrypts the " + noun + " of these users: " + list,
			Advice:  "add that secret as the last line of cluster.secretfile, or " + remedy,
		})
	}
	const forEach = " for each user. `pontoon user list --needs-reset` lists them"
	add(u.Passwords, "passwords", "run `pontoon user reset NAME`"+forEach)
	add(u.SecondFactors, "second factors", "run `pontoon user update NAME --remove-totp`"+forEach)
	add(u.ImportedSecrets, "imported secrets", "import Harbor's credentials again, or revoke these secrets")
	return out
}
