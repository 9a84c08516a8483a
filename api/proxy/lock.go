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
	// lockTTL is how long a dead node can block the others.
	lockTTL = 5 * time.Second
	// lockTries limits the lock attempts that fail for a reason other than contention.
	lockTries = 3
	// A job that waits for a lock polls the local state with backoff between these intervals.
	minLockPoll, maxLockPoll = 2 * time.Millisecond, 100 * time.Millisecond
)

// fetchLock selects the node that fetches a manifest or layer (PROXY-1).
type fetchLock struct {
	*fetcher
	lock string
	// present reports whether a View has the content.
	present func(*meta.View) (bool, error)
	// onHolder is called with the node that holds the lock. It may be nil.
	onHolder func(node string)
}

// lockName returns a name of limited length that shows the digest in lock listings.
func lockName(scope string, d meta.Digest) string {
	sum := sha256.Sum256([]byte(scope))
	return fmt.Sprintf("%s%x/%s", meta.FetchLocks, sum[:12], d)
}

// fetchOnce calls fetch under the lock, or waits until the holder has fetched the content. fetch continues if the lock is
// lost.
func (l fetchLock) fetchOnce(ctx context.Context, fetch func() error) error {
	var seen *metav1.Lock
	var since time.Time
	for pause, tries := minLockPoll, 0; ; pause = min(pause+pause/2, maxLockPoll) {
		present, held, err := l.check(ctx)
		if present || err != nil {
			return err
		}
		if held != nil && l.onHolder != nil {
			node, _, _ := strings.Cut(held.GetHolder(), "/")
			l.onHolder(node)
		}
		// Cluster time stops while the cluster is idle, so an abandoned lock would never appear to expire. Local time is
		// used instead.
		if held == nil || held.GetExpires() != seen.GetExpires() {
			seen, since = held, time.Now()
		}
		if held == nil || time.Since(since) >= lockTTL {
			_, _, release, err := l.cfg.Locks.Lock(ctx, l.lock, lockTTL)
			if err == nil {
				return l.fetchLocked(ctx, fetch, release)
			}
			if meta.KindOf(err) != metav1.Kind_KIND_CONFLICT {
				tries++
				if tries == lockTries {
					return err
				}
			}
			since = time.Now().Add(time.Second - lockTTL)
		}
		if !sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}

func (l fetchLock) check(ctx context.Context) (present bool, held *metav1.Lock, err error) {
	err = l.viewLocal(ctx, func(v *meta.View) (err error) {
		if present, err = l.present(v); present || err != nil {
			return err
		}
		if held, err = v.Lock(l.lock); isUnknown(err) {
			return nil
		}
		return err
	})
	return present, held, err
}

func (l fetchLock) fetchLocked(ctx context.Context, fetch, release func() error) error {
	defer func() { _ = release() }() // on failure the lock expires
	// The previous holder may have finished since the last check. The local state includes the grant, and so all earlier
	// writes.
	if present, _, err := l.check(ctx); present || err != nil {
		return err
	}
	return fetch()
}

// exists converts the error of a lookup to a boolean. KIND_UNKNOWN means false.
func exists(err error) (bool, error) {
	if isUnknown(err) {
		return false, nil
	}
	return err == nil, err
}
