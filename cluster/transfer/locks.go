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
func (t *digestLocks) lock(ctx context.Context, d meta.Digest) (unlock func(), err error) {
	for {
		released, acquired := t.tryLock(d)
		if acquired {
			return sync.OnceFunc(func() { t.unlock(d) }), nil
		}
		select {
		case <-released:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (t *digestLocks) tryLock(d meta.Digest) (released <-chan struct{}, acquired bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if released, ok := t.held[d]; ok {
		return released, false
	}
	if t.held == nil {
		t.held = map[meta.Digest]chan struct{}{}
	}
	t.held[d] = make(chan struct{})
	return nil, true
}

func (t *digestLocks) unlock(d meta.Digest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.held[d])
	delete(t.held, d)
}

// maxLocations is the size of one generation of a locationCache. Both generations together take about 8 MB.
const maxLocations = 32 << 10

// locationCache remembers the Target repository in which a digest was last seen. It is only a hint, and the Target is
// always checked.
type locationCache struct {
	mu           sync.Mutex // guards the maps below
	newer, older map[meta.Digest]string
}

func (p *locationCache) set(d meta.Digest, repository string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.newer == nil || len(p.newer) >= maxLocations {
		p.newer, p.older = map[meta.Digest]string{}, p.newer
	}
	p.newer[d] = repository
}

// get returns the repository of d, or "" if it is unknown.
func (p *locationCache) get(d meta.Digest) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if repository, ok := p.newer[d]; ok {
		return repository
	}
	return p.older[d]
}
