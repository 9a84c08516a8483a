package transfer

import (
	"context"
	"sync"

	"github.com/pontoon-registry/pontoon/meta"
)

// turns lets one call at a time work on a digest; the next finds it at the Target. The holder of a turn takes only those of what
// its manifest names, and digests cannot name each other, so there is no deadlock.
type turns struct {
	mu   sync.Mutex // guards held
	held map[meta.Digest]chan struct{}
}

// take waits for the turn. leave may be called more than once.
func (t *turns) take(ctx context.Context, d meta.Digest) (leave func(), err error) {
	for {
		over, mine := t.try(d)
		if mine {
			return sync.OnceFunc(func() { t.end(d) }), nil
		}
		select {
		case <-over:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (t *turns) try(d meta.Digest) (over <-chan struct{}, mine bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if over, ok := t.held[d]; ok {
		return over, false
	}
	if t.held == nil {
		t.held = map[meta.Digest]chan struct{}{}
	}
	t.held[d] = make(chan struct{})
	return nil, true
}

func (t *turns) end(d meta.Digest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.held[d])
	delete(t.held, d)
}

// maxPlaces is how many of the latest places are kept at least; twice as many take about 8 MB.
const maxPlaces = 32 << 10

// places remembers in which repository of the Target a digest was last seen. That is a hint: the Target is asked each time.
type places struct {
	mu           sync.Mutex // guards what follows
	newer, older map[meta.Digest]string
}

func (p *places) note(d meta.Digest, repository string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.newer == nil || len(p.newer) >= maxPlaces {
		p.newer, p.older = map[meta.Digest]string{}, p.newer
	}
	p.newer[d] = repository
}

// of is empty for a digest that was not seen.
func (p *places) of(d meta.Digest) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if repository, ok := p.newer[d]; ok {
		return repository
	}
	return p.older[d]
}
