package transfer

import (
	"context"
	"sync"

	"github.com/pontoon-registry/pontoon/meta"
)

// digestLocks lets only one call at a time copy a digest; the next call finds it at the Target. The holder of a lock
// acquires only the locks of digests that its manifest references. Digests cannot form cycles, so there is no deadlock.
// Waiting calls get a lock in the order of their arrival.
type digestLocks struct {
	mu    sync.Mutex // guards locks and their users
	locks map[meta.Digest]*digestLock
}

// digestLock is held while held is full. users counts the holder and the waiting calls.
type digestLock struct {
	held  chan struct{}
	users int
}

// lock waits for the lock of d. unlock may be called more than once.
func (l *digestLocks) lock(ctx context.Context, d meta.Digest) (unlock func(), err error) {
	held := l.addUsers(d, 1)
	select {
	case held <- struct{}{}:
		return sync.OnceFunc(func() { <-held; l.addUsers(d, -1) }), nil
	case <-ctx.Done():
		l.addUsers(d, -1)
		return nil, context.Cause(ctx)
	}
}

func (l *digestLocks) addUsers(d meta.Digest, n int) (held chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.locks == nil {
		l.locks = map[meta.Digest]*digestLock{}
	}
	if l.locks[d] == nil {
		l.locks[d] = &digestLock{held: make(chan struct{}, 1)}
	}
	lock := l.locks[d]
	lock.users += n
	if lock.users == 0 {
		delete(l.locks, d)
	}
	return lock.held
}

// maxLocations is the number of recent entries that a locationCache keeps at least. It keeps up to twice as many, which
// take about 8 MB.
const maxLocations = 32 << 10

// locationCache remembers the Target repository in which a digest was last seen. It is only a hint, and the Target is
// always checked.
type locationCache struct {
	mu           sync.Mutex // guards the maps below
	newer, older map[meta.Digest]string
}

func (c *locationCache) set(d meta.Digest, repository string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newer == nil || len(c.newer) >= maxLocations {
		c.newer, c.older = map[meta.Digest]string{}, c.newer
	}
	c.newer[d] = repository
}

// get returns the repository of d, or "" if it is unknown.
func (c *locationCache) get(d meta.Digest) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if repository, ok := c.newer[d]; ok {
		return repository
	}
	return c.older[d]
}
