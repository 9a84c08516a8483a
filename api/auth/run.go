package auth

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// tellEvery is how often Run looks whether there is something to tell the ledger.
	tellEvery = 5 * time.Second
	// proposeTime bounds a proposal: longer than a change of leader takes.
	proposeTime = 5 * time.Second
	// useGrain is how old the last use of a secret is before it is noted again; maxUses are noted at once, others at their next use.
	useGrain = 10 * time.Minute
	maxUses  = 1000
)

// uses are the secrets whose use the ledger has yet to hear of, by subject and id; true for a line without a row.
type uses struct {
	mu      sync.Mutex // guards pending
	pending map[[2]string]bool
}

func (u *uses) forget(subject, id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.pending, [2]string{subject, id})
}

// Run tells the ledger which secrets are in use and which htpasswd lines have ended, until ctx ends. It returns nil: what the
// ledger does not take is told again.
func (a *Authenticator) Run(ctx context.Context) error {
	if a.users == nil || a.cfg.Ledger == nil {
		return nil
	}
	tick := time.NewTicker(tellEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-a.users.changed:
		}
		if err := errors.Join(a.revokeLines(ctx), a.noteUses(ctx)); err != nil {
			a.cfg.Log.DebugContext(ctx, "logins could not be recorded", "error", err)
		}
	}
}

func (a *Authenticator) used(l *login) {
	if l.Time-l.row.GetLastUsed() < int64(useGrain) {
		return
	}
	a.uses.mu.Lock()
	defer a.uses.mu.Unlock()
	if len(a.uses.pending) < maxUses {
		a.uses.pending[[2]string{l.Subject, cmp.Or(l.Secret, l.line)}] = l.row == nil
	}
}

func (a *Authenticator) noteUses(ctx context.Context) error {
	note := &metav1.NoteUses{}
	a.uses.mu.Lock()
	var lines []*metav1.NotePassword
	for name, first := range a.uses.pending {
		if first {
			lines = append(lines, &metav1.NotePassword{Subject: name[0], Id: name[1]})
		}
		note.Secrets = append(note.Secrets, &metav1.SecretName{Subject: name[0], Id: name[1]})
	}
	a.uses.mu.Unlock()
	if len(note.Secrets) == 0 {
		return nil
	}
	if err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteUses{NoteUses: note}}); err != nil {
		return err
	}
	for _, line := range lines {
		if err := a.noteLine(ctx, line); meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE { // one that is refused stays so
			return err
		}
	}
	for _, s := range note.Secrets {
		a.uses.forget(s.GetSubject(), s.GetId())
	}
	return nil
}

// propose commits a command as the node's own act.
func (a *Authenticator) propose(ctx context.Context, c *metav1.Command) error {
	return a.proposeAs(ctx, policy.Identity{Name: "system:auth", Method: "system"}, c)
}

func (a *Authenticator) proposeAs(ctx context.Context, id policy.Identity, c *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTime)
	defer cancel()
	c.Envelope = &metav1.Envelope{Actor: meta.ActorOf(id), NodeId: a.cfg.NodeID}
	if id.Address.IsValid() {
		c.Envelope.ClientAddress = id.Address.String()
	}
	_, err := a.cfg.Ledger.Propose(ctx, c)
	return err
}
