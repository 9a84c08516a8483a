package adopt

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// parallelRepositories is the number of concurrent listings, and also of repositories imported at once. readers
	// limits their concurrent requests to the old store or to Harbor.
	parallelRepositories, readers = 8, 32
	// page is the number of rows that one view reads.
	page = 500
)

// Stores gives access to the configured old stores. Package adopted implements it.
type Stores interface {
	Source(name string) (blobs.Source, error)
	// Glance returns up to n keys from the root of a store, whatever its layout.
	Glance(ctx context.Context, name string, n int) ([]string, error)
	// Adopt registers a store in the metadata, so that blobs may refer to it. It is idempotent.
	Adopt(ctx context.Context, by *metav1.Envelope, name string) error
}

// Adopter runs in-place imports. It is safe for concurrent use. Ledger, Stores and Remote are required.
type Adopter struct {
	Ledger meta.Ledger
	Stores Stores
	// Remote returns the client for a named remote.
	Remote func(ctx context.Context, name string) (*remote.Client, error)
	// Untagged is true if garbage collection deletes untagged manifests.
	Untagged bool
	// Patience is how long a step is retried while the cluster, the store or Harbor is unavailable. Zero disables
	// retries.
	Patience time.Duration
}

// pass is the state of one call of Adopt.
type pass struct {
	*Adopter
	req *adminv1.AdoptRequest
	by  *metav1.Envelope
	// pattern is never empty.
	pattern string
	store   layout
	// harbor is nil if the tags are read from the store.
	harbor             *harbor
	reading, proposing *semaphore.Weighted
	objects            objectCache
	report             report
	// index is the log index of the last command, and lastContention is when another writer was last detected. proposing
	// guards both. contended is true if, at the last command, another writer had been detected within the past second.
	index          uint64
	lastContention time.Time
	contended      atomic.Bool
}

// Adopt runs one import pass on behalf of the caller in by, whom Apply authorizes. It calls send with progress about once
// a second, from one goroutine at a time, and once more before it returns. Skipped items are reported through send and
// are not an error.
func (a *Adopter) Adopt(
	ctx context.Context, req *adminv1.AdoptRequest, by *metav1.Envelope, send func(*adminv1.AdoptResponse) error,
) error {
	p := &pass{
		Adopter: a, req: req, by: by, pattern: cmp.Or(req.GetRepositories(), policy.Everything),
		reading: semaphore.NewWeighted(readers), proposing: semaphore.NewWeighted(1), report: report{send: send},
	}
	if err := policy.CheckPattern(p.pattern); err != nil {
		return meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_NAME, "repositories: %v", err)
	}
	g, ctx := errgroup.WithContext(ctx)
	running, done := context.WithCancel(ctx)
	g.Go(func() error { return p.report.run(running) })
	g.Go(func() error {
		defer done()
		return p.run(ctx)
	})
	err := g.Wait()
	return cmp.Or(err, p.report.sendProgress())
}

func (p *pass) run(ctx context.Context) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	if err := p.recheckLost(ctx); err != nil {
		return err
	}
	seen, err := p.seenRepositories(ctx)
	if err != nil {
		return err
	}
	g, working := errgroup.WithContext(ctx)
	g.SetLimit(1 + parallelRepositories)
	g.Go(func() error {
		var listed sync.Map
		start := func(in *inventory) {
			listed.Store(in.name, true)
			g.Go(func() error { return p.adoptRepository(working, in) })
		}
		list := func(ctx context.Context, s keyRange) error { return p.list(ctx, s, start) }
		if err := forEachParallel(working, splitListing(seen), list); err != nil {
			return err
		}
		for _, name := range seen {
			if _, ok := listed.Load(name); !ok {
				start(newInventory(name))
			}
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return err
	}
	return p.warn(ctx)
}

// begin rejects a store that cannot be imported, before anything is written, and then registers the store.
func (p *pass) begin(ctx context.Context) (err error) {
	if p.store.source, err = p.Stores.Source(p.req.GetStore()); err != nil { // The store is not configured, so retrying would not help.
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_STORE, "%v", err)
	}
	if name := p.req.GetHarbor(); name != "" {
		if p.harbor, err = p.openHarbor(ctx, name); err != nil {
			return err
		}
	}
	if err := p.checkLayout(ctx); err != nil {
		return err
	}
	if p.req.GetDryRun() {
		return p.try(ctx)
	}
	return p.retry(ctx, func() error { return p.Stores.Adopt(ctx, proto.CloneOf(p.by), p.req.GetStore()) })
}

func (p *pass) covers(repository string) bool {
	return p.pattern == policy.Everything || policy.Covers([]string{p.pattern}, repository)
}

// seenRepositories returns the repositories that match the pattern and were seen by an earlier pass.
func (p *pass) seenRepositories(ctx context.Context) (all []string, err error) {
	for after := ""; ; {
		var names []string
		err := p.view(ctx, func(v *meta.View) (err error) {
			names, err = v.Seen(p.req.GetStore()).Repositories(after, page)
			return err
		})
		if err != nil || len(names) == 0 {
			return all, err
		}
		for _, after = range names {
			if p.covers(after) {
				all = append(all, after)
			}
		}
	}
}

// view reads the metadata with retries, so it may call fn more than once.
func (p *pass) view(ctx context.Context, fn func(*meta.View) error) error {
	return p.retry(ctx, func() error { return p.Ledger.View(ctx, meta.Read{}, fn) })
}

// read makes a request to the old store or to Harbor, with retries and within the concurrency limit.
func (p *pass) read(ctx context.Context, request func() error) error {
	return p.retry(ctx, func() error {
		if err := p.reading.Acquire(ctx, 1); err != nil {
			return err
		}
		defer p.reading.Release(1)
		return request()
	})
}

// retry repeats a step while its error is transient, for at most Patience.
func (p *pass) retry(ctx context.Context, step func() error) error {
	end := time.Now().Add(p.Patience)
	backoff := job.Backoff{Initial: 50 * time.Millisecond, Max: 2 * time.Second}
	for wait := backoff.Initial; ; wait = backoff.Next(wait) {
		if err := step(); !isTransient(err) || !time.Now().Before(end) || !pace.Sleep(ctx, wait) {
			return err
		}
	}
}

func isTransient(err error) bool {
	kind := meta.KindOf(err)
	return kind == metav1.Kind_KIND_UNAVAILABLE || kind == metav1.Kind_KIND_OUTCOME_UNKNOWN ||
		errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, remote.ErrUnavailable) || errors.Is(err, remote.ErrLimited)
}

// forEachParallel calls fn concurrently for the items, and stops at the first error.
func forEachParallel[T any](ctx context.Context, items []T, fn func(context.Context, T) error) error {
	g, working := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i := 0; i < len(items) && working.Err() == nil; i++ {
		g.Go(func() error { return fn(working, items[i]) })
	}
	return cmp.Or(g.Wait(), context.Cause(ctx))
}
