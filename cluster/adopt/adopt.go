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
	// atOnce repositories are listed, and as many worked on. These have at most readers requests to the old store or to Harbor under way.
	atOnce, readers = 8, 32
	// page is how many rows one View looks up.
	page = 500
)

// Stores are those of the settings: package adopted.
type Stores interface {
	Source(name string) (blobs.Source, error)
	// Glance answers at most n keys from the root of a store on, whoever wrote them.
	Glance(ctx context.Context, name string, n int) ([]string, error)
	// Adopt makes a store one that rows may name. It can be repeated.
	Adopt(ctx context.Context, by *metav1.Envelope, name string) error
}

// Adopter makes passes. It is safe for concurrent use. Ledger, Stores and Remote are required.
type Adopter struct {
	Ledger meta.Ledger
	Stores Stores
	// Remote answers the client of a named remote.
	Remote func(ctx context.Context, name string) (*remote.Client, error)
	// Untagged says that garbage collection takes manifests without a tag.
	Untagged bool
	// Patience is for how long a step is tried again while ledger, store or Harbor do not answer. 0: not at all.
	Patience time.Duration
}

// pass is one call of Adopt.
type pass struct {
	*Adopter
	req *adminv1.AdoptRequest
	by  *metav1.Envelope
	// pattern is never empty.
	pattern string
	store   layout
	// harbor is nil where the store has the tags.
	harbor             *harbor
	reading, proposing *semaphore.Weighted
	objects            objects
	report             report
	// index is that of the last command, met when another's was last before one; proposing guards both. crowded: that was lately.
	index   uint64
	met     time.Time
	crowded atomic.Bool
}

// Adopt makes one pass in the name of by, whose right Apply judges. It calls send about once a second, from one goroutine at a
// time, and a last time before it returns. What was passed over is no error.
func (a *Adopter) Adopt(ctx context.Context, req *adminv1.AdoptRequest, by *metav1.Envelope, send func(*adminv1.AdoptResponse) error) error {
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
	return cmp.Or(err, p.report.tell())
}

func (p *pass) run(ctx context.Context) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	if err := p.regain(ctx); err != nil {
		return err
	}
	seen, err := p.seenRepositories(ctx)
	if err != nil {
		return err
	}
	g, working := errgroup.WithContext(ctx)
	g.SetLimit(1 + atOnce)
	g.Go(func() error {
		var listed sync.Map
		start := func(in *inventory) {
			listed.Store(in.name, true)
			g.Go(func() error { return p.adoptRepository(working, in) })
		}
		if err := each(working, stretches(seen), func(ctx context.Context, s stretch) error { return p.list(ctx, s, start) }); err != nil {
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

// begin refuses what cannot be adopted, before anything is written.
func (p *pass) begin(ctx context.Context) (err error) {
	if p.store.source, err = p.Stores.Source(p.req.GetStore()); err != nil { // the settings lack it: to wait does not help
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_STORE, "%v", err)
	}
	if name := p.req.GetHarbor(); name != "" {
		if p.harbor, err = p.openHarbor(ctx, name); err != nil {
			return err
		}
	}
	if err := p.recognise(ctx); err != nil {
		return err
	}
	if p.req.GetDryRun() {
		return p.try(ctx)
	}
	return p.patiently(ctx, func() error { return p.Stores.Adopt(ctx, proto.CloneOf(p.by), p.req.GetStore()) })
}

func (p *pass) covers(repository string) bool {
	return p.pattern == policy.Everything || policy.Covers([]string{p.pattern}, repository)
}

// seenRepositories answers those of the pattern that a pass has seen.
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

// view may call fn more than once.
func (p *pass) view(ctx context.Context, fn func(*meta.View) error) error {
	return p.patiently(ctx, func() error { return p.Ledger.View(ctx, meta.Read{}, fn) })
}

// read makes a request to the old store or to Harbor.
func (p *pass) read(ctx context.Context, request func() error) error {
	return p.patiently(ctx, func() error {
		if err := p.reading.Acquire(ctx, 1); err != nil {
			return err
		}
		defer p.reading.Release(1)
		return request()
	})
}

// patiently repeats a step while its error may pass.
func (p *pass) patiently(ctx context.Context, step func() error) error {
	end := time.Now().Add(p.Patience)
	backoff := job.Backoff{Initial: 50 * time.Millisecond, Max: 2 * time.Second}
	for wait := backoff.Initial; ; wait = backoff.Next(wait) {
		if err := step(); !passing(err) || !time.Now().Before(end) || !pace.Sleep(ctx, wait) {
			return err
		}
	}
}

func passing(err error) bool {
	kind := meta.KindOf(err)
	return kind == metav1.Kind_KIND_UNAVAILABLE || kind == metav1.Kind_KIND_OUTCOME_UNKNOWN ||
		errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, remote.ErrUnavailable) || errors.Is(err, remote.ErrLimited)
}

// each calls fn for the items side by side, until the first error.
func each[T any](ctx context.Context, items []T, fn func(context.Context, T) error) error {
	g, working := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i := 0; i < len(items) && working.Err() == nil; i++ {
		g.Go(func() error { return fn(working, items[i]) })
	}
	return cmp.Or(g.Wait(), context.Cause(ctx))
}
