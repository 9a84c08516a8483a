package auth

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// flushInterval is how often Run checks for changes to record.
	flushInterval = 5 * time.Second
	// proposeTimeout limits a proposal. It is longer than a leader election.
	proposeTimeout = 5 * time.Second
	// lastUsedResolution is how old a secret's last use must be before it is updated. At most maxUses are pending; others
	// are recorded at their next use.
	lastUsedResolution = 10 * time.Minute
	maxUses            = 50_000
	// usesPerCommand is the limit of NoteUses.
	usesPerCommand = 1000
)

// pendingUses holds the unrecorded uses of secrets, by subject and ID. The value is true for an htpasswd line that has no
// row yet.
type pendingUses struct {
	mu      sync.Mutex // guards pending
	pending map[[2]string]bool
}

func (u *pendingUses) remove(subject, id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.pending, [2]string{subject, id})
}

// Run records the use of secrets, stores new hashes and revokes removed htpasswd lines until ctx is done. It retries
// failures and always returns nil.
func (a *Authenticator) Run(ctx context.Context) error {
	if a.users == nil || a.cfg.Ledger == nil {
		return nil
	}
	health.Watch(health.Part(ctx, "htpasswd"), a.checkReservedLines)
	health.Watch(health.Part(ctx, "issuers"), a.checkIssuerURLs)
	left, unmarked := &leaverCheck{}, maps.Clone(a.cfg.IssuerURLs)
	_ = errors.Join(a.markIssuers(ctx, unmarked), a.revokeLines(ctx)) // the first round repeats a failed call
	tick := time.NewTicker(flushInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			a.users.reloadIfChanged() // even if a request has just checked the file
		case <-a.users.changed:
		}
		err := errors.Join(a.revokeLines(ctx), a.recordLeavers(ctx, left))
		if err == nil { // otherwise a namesake's line could be recorded first
			err = a.recordUsers(ctx)
		}
		err = errors.Join(err, a.flushUses(ctx), a.flushRehashes(ctx))
		if meta.KindOf(err) == metav1.Kind_KIND_UNSUPPORTED { // the uses stay queued until the upgrade is finalized
			err = nil
		}
		health.Done(ctx, errors.Join(err, a.markIssuers(ctx, unmarked)), time.Now().Add(flushInterval))
	}
}

func (a *Authenticator) queueUse(l *login) {
	lastUsed := l.row.GetLastUsed()
	if l.Method == policy.MethodLocal {
		lastUsed = l.user.GetLastUsed()
	}
	if l.Time-lastUsed < int64(lastUsedResolution) {
		return
	}
	a.uses.mu.Lock()
	defer a.uses.mu.Unlock()
	if len(a.uses.pending) < maxUses {
		a.uses.pending[[2]string{l.Subject, cmp.Or(l.Secret, l.line)}] = l.row == nil && l.line != ""
	}
}

func (a *Authenticator) flushUses(ctx context.Context) error {
	var uses []*metav1.SecretName
	a.uses.mu.Lock()
	var lines []*metav1.NotePassword
	for name, needsRow := range a.uses.pending {
		if needsRow {
			lines = append(lines, &metav1.NotePassword{Subject: name[0], Id: name[1]})
		}
		uses = append(uses, &metav1.SecretName{Subject: name[0], Id: name[1]})
	}
	a.uses.mu.Unlock()
	for batch := range slices.Chunk(uses, usesPerCommand) {
		health.Progress(ctx)
		if err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteUses{NoteUses: &metav1.NoteUses{Secrets: batch}}}); err != nil {
			return err
		}
	}
	for _, line := range lines {
		health.Progress(ctx)
		if err := a.proposeLine(ctx, line); meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE { // a rejected line is not retried
			return err
		}
	}
	for _, s := range uses {
		a.uses.remove(s.GetSubject(), s.GetId())
	}
	return nil
}

// propose commits a command as the system actor.
func (a *Authenticator) propose(ctx context.Context, c *metav1.Command) error {
	return a.proposeAs(ctx, policy.Identity{Name: "system:auth", Method: "system"}, c)
}

func (a *Authenticator) proposeAs(ctx context.Context, id policy.Identity, c *metav1.Command) error {
	_, err := a.commit(ctx, id, c)
	return err
}

func (a *Authenticator) commit(ctx context.Context, id policy.Identity, c *metav1.Command) (*metav1.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	c.Envelope = &metav1.Envelope{Actor: meta.ActorOf(id), NodeId: a.cfg.NodeID}
	if id.Address.IsValid() {
		c.Envelope.ClientAddress = id.Address.String()
	}
	return a.cfg.Ledger.Propose(ctx, c)
}
