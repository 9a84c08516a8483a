package auth

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// failureCount reads and writes the failed binds (password checks) of one LDAP entry during one login. It uses the
// replicated metadata, so that all nodes share the count. For the rest of the login, it falls back to this node's memory
// if there is no quorum, or if the cluster's version does not support the count yet because an upgrade is not finalized.
type failureCount struct {
	a     *Authenticator
	entry credential
	local *localFailures
	// shared is true while the login uses the replicated count, and false once it has fallen back to the local count.
	shared bool
	// replicated is the row that was last read from the metadata. The local count starts from it.
	replicated *metav1.FailedBinds
}

// mayHaveFailures reports whether this node has an unexpired failed bind on record. It does not wait for other nodes, so
// it may miss their latest failures.
func (c *failureCount) mayHaveFailures() bool {
	var row *metav1.FailedBinds
	_ = c.a.viewLocal(func(v *meta.View) (err error) { // without a replicated row, the local count decides
		row, err = v.Access().FailedBinds(c.entry)
		return err
	})
	return time.Now().UnixNano() < max(row.GetExpires(), c.local.load(c.entry, nil).GetExpires())
}

// load returns the current row, which may be nil or expired.
func (c *failureCount) load(ctx context.Context) *metav1.FailedBinds {
	if c.shared {
		ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
		stale := false
		err := c.a.cfg.Ledger.View(ctx, meta.Read{Content: true}, func(v *meta.View) (err error) {
			stale = v.Stale()
			c.replicated, err = v.Access().FailedBinds(c.entry)
			return err
		})
		c.shared = err == nil && !stale
		if c.shared {
			return c.replicated
		}
	}
	return c.local.load(c.entry, c.replicated)
}

// swap replaces seen, the row that load returned, with next, and reports whether it succeeded. A nil next resets the
// count. It fails if the row has changed since load. Any other error also makes the login fall back to the local count.
func (c *failureCount) swap(ctx context.Context, seen, next *metav1.FailedBinds) bool {
	if !c.shared {
		return c.local.swap(c.entry, c.replicated, seen, next)
	}
	err := c.a.propose(ctx, &metav1.Command{Kind: &metav1.Command_SwapFailedBinds{
		SwapFailedBinds: &metav1.SwapFailedBinds{Entry: c.entry[:], Seen: seen, Next: next},
	}})
	c.shared = err == nil || meta.KindOf(err) == metav1.Kind_KIND_CONFLICT
	if err == nil && next == nil {
		c.local.rows.remove(c.entry)
	}
	return err == nil
}

// localFailures holds counts of failed binds in memory. Safe for concurrent use.
type localFailures struct {
	mu   sync.Mutex // makes swap atomic
	rows *ttlCache[*metav1.FailedBinds]
}

func newLocalFailures() *localFailures {
	return &localFailures{rows: newTTLCache[*metav1.FailedBinds](0, maxBuckets)}
}

// load returns the row of an entry, or initial if there is none.
func (l *localFailures) load(entry credential, initial *metav1.FailedBinds) *metav1.FailedBinds {
	if row, ok := l.rows.get(entry); ok {
		return row
	}
	return initial
}

func (l *localFailures) swap(entry credential, initial, seen, next *metav1.FailedBinds) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !proto.Equal(l.load(entry, initial), seen) {
		return false
	}
	// A reset is kept as a nil row, which hides the initial row until that expires.
	l.rows.addWithTTL(entry, next, time.Until(time.Unix(0, max(next.GetExpires(), initial.GetExpires()))))
	return true
}
