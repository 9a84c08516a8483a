package gc

import (
	"context"
	"fmt"
	"iter"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// interceptor wraps every call that a collector makes to the metadata, the store and the ownership marker. It records the
// calls and can inject a fault into one of them.
type interceptor struct {
	mu    sync.Mutex
	calls []string
	// at is the number of the call to inject the fault into, starting at 1. Zero injects none.
	at int
	// inject replaces that call. It may or may not make the real call.
	inject func(ctx context.Context, call func() error) error
	// before is called before every call.
	before func(action string)
}

func (p *interceptor) intercept(ctx context.Context, action string, call func() error) error {
	if p.before != nil {
		p.before(action)
	}
	p.mu.Lock()
	p.calls = append(p.calls, action)
	met := len(p.calls) == p.at
	p.mu.Unlock()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if met {
		return p.inject(ctx, call)
	}
	return call()
}

// config returns cfg with all of its dependencies intercepted.
func (p *interceptor) config(cfg Config) Config {
	cfg.Ledger = interceptedLedger{cfg.Ledger, p}
	cfg.Store = interceptedStore{cfg.Store, p}
	cfg.Mark = interceptedMark{cfg.Mark, p}
	return cfg
}

type interceptedLedger struct {
	meta.Ledger
	p *interceptor
}

func (l interceptedLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	return l.p.intercept(ctx, "view", func() error { return l.Ledger.View(ctx, read, fn) })
}

func (l interceptedLedger) Propose(ctx context.Context, c *metav1.Command) (r *metav1.Result, err error) {
	err = l.p.intercept(ctx, fmt.Sprintf("propose %T", c.GetKind()), func() error {
		r, err = l.Ledger.Propose(ctx, c)
		return err
	})
	return r, err
}

type interceptedMark struct {
	Mark
	p *interceptor
}

func (m interceptedMark) Raise(ctx context.Context, n uint64) error {
	return m.p.intercept(ctx, "raise", func() error { return m.Mark.Raise(ctx, n) })
}

type interceptedStore struct {
	blobs.Store
	p *interceptor
}

func (s interceptedStore) Delete(ctx context.Context, keys ...string) error {
	return s.p.intercept(ctx, "delete", func() error { return s.Store.Delete(ctx, keys...) })
}

func (s interceptedStore) AbortMultipart(ctx context.Context, key, id string) error {
	return s.p.intercept(ctx, "abort", func() error { return s.Store.AbortMultipart(ctx, key, id) })
}

func (s interceptedStore) Stat(ctx context.Context, key string) (n int64, err error) {
	err = s.p.intercept(ctx, "stat", func() error { n, err = s.Store.Stat(ctx, key); return err })
	return n, err
}

func (s interceptedStore) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return interceptedSeq(ctx, s.p, "list", s.Store.List(ctx, prefix, after))
}

func (s interceptedStore) ListMultiparts(ctx context.Context, prefix string) iter.Seq2[blobs.Multipart, error] {
	return interceptedSeq(ctx, s.p, "listmultiparts", s.Store.ListMultiparts(ctx, prefix))
}

// interceptedSeq counts as one call before the listing and one before each item, so a listing can fail at any point.
func interceptedSeq[T any](ctx context.Context, p *interceptor, action string, seq iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		if err := p.intercept(ctx, action, func() error { return nil }); err != nil {
			var none T
			yield(none, err)
			return
		}
		for item, err := range seq {
			if err == nil {
				err = p.intercept(ctx, action, func() error { return nil })
			}
			if !yield(item, err) || err != nil {
				return
			}
		}
	}
}
