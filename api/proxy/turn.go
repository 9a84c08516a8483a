package proxy

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// lockTime is for how long a node that has died holds up the others.
	lockTime = 5 * time.Second
	// lockTries is how often a lock is asked for in vain, for another reason than that somebody holds it.
	lockTries = 3
	// A job that waits for a lock looks at its node's state after firstLook, and then less and less often.
	firstLook, lastLook = 2 * time.Millisecond, 100 * time.Millisecond
)

// turn decides which node fetches one thing (PROXY-1).
type turn struct {
	*errand
	lock string
	// had says whether a state has the thing.
	had func(*meta.View) (bool, error)
	// follow hears which node holds the lock. May be nil.
	follow func(node string)
}

// lockName is short whatever the names, and shows the digest in a list of locks.
func lockName(scope string, d meta.Digest) string {
	sum := sha256.Sum256([]byte(scope))
	return fmt.Sprintf("%s%x/%s", meta.FetchLocks, sum[:12], d)
}

// take calls fetch under the lock, or waits until whoever holds that has fetched the thing. fetch goes on if the lock is lost.
func (t turn) take(ctx context.Context, fetch func() error) error {
	var seen *metav1.Lock
	var since time.Time
	for pause, tries := firstLook, 0; ; pause = min(pause+pause/2, lastLook) {
		had, held, err := t.see(ctx)
		if had || err != nil {
			return err
		}
		if held != nil && t.follow != nil {
			node, _, _ := strings.Cut(held.GetHolder(), "/")
			t.follow(node)
		}
		// The clock of an idle cluster's state stands still, so a lock that is not renewed would seem to be held for ever.
		if held == nil || held.GetExpires() != seen.GetExpires() {
			seen, since = held, time.Now()
		}
		if held == nil || time.Since(since) >= lockTime {
			_, _, release, err := t.cfg.Locks.Lock(ctx, t.lock, lockTime)
			if err == nil {
				return t.hold(ctx, fetch, release)
			}
			if meta.KindOf(err) != metav1.Kind_KIND_CONFLICT {
				if tries++; tries == lockTries {
					return err
				}
			}
			since = time.Now().Add(time.Second - lockTime)
		}
		if !sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}

func (t turn) see(ctx context.Context) (had bool, held *metav1.Lock, err error) {
	err = t.look(ctx, func(v *meta.View) (err error) {
		if had, err = t.had(v); had || err != nil {
			return err
		}
		if held, err = v.Lock(t.lock); isUnknown(err) {
			return nil
		}
		return err
	})
	return had, held, err
}

func (t turn) hold(ctx context.Context, fetch, release func() error) error {
	defer func() { _ = release() }() // else it goes by itself
	// The holder before may have ended since the last look. This node's state has the grant, and so all that came before it.
	if had, _, err := t.see(ctx); had || err != nil {
		return err
	}
	return fetch()
}

// there makes an answer of a lookup.
func there(err error) (bool, error) {
	if isUnknown(err) {
		return false, nil
	}
	return err == nil, err
}
