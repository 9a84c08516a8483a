package transfer

import (
	"context"
	"sync"

	"github.com/pontoon-registry/pontoon/meta"
)

// digestLocks lets only one call at a time copy a digest; the next call finds it at the Target. The holder of a lock
// acquires only the locks of digests that its manifest references. Digests cannot form cycles, so there is no deadlock.
type digestLocks struct {
	mu   sync.Mutex // guards held
	held map[meta.Digest]chan struct{}
}

// lock waits for the lock of d. unlock may be called more than once.
func (l *digestLocks) lock(ctx context.Context, d meta.Digest) (unlock func(), err error) {
	for {
		released, acquired := l.tryLock(d)
		if acquired {
			return sync.OnceFunc(func() { l.unlock(d) }), nil
		}
		select {
		case <-released:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (l *digestLocks) tryLock(d meta.Digest) (released <-chan struct{}, acquired bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if released, ok := l.held[d]; ok {
		return released, false
	}
	if l.held == nil {
		l.held = map[meta.Digest]chan struct{}{}
	}
	l.held[d] = make(chan struct{})
	return nil, true
}

func (l *digestLocks) unlock(d meta.Digest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.held[d])
	delete(l.held, d)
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
