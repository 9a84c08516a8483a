package proxy

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Locks grants cluster-wide locks, as cluster.Node does. A holder's name starts with its node ID and a slash.
type Locks interface {
	Lock(ctx context.Context, name string, ttl time.Duration) (held context.Context, token uint64, release func() error, err error)
}

// Config configures a Proxy. All fields are required except Configured, ReadOnly, Memory and Log.
type Config struct {
	Ledger meta.Ledger
	Locks  Locks
	// Push configures how fetched content is stored.
	Push push.Config
	// Cache holds layers during their download. It must be running, whatever its size.
	Cache *cache.Cache
	// Source returns the store with the given name.
	Source func(name string) (blobs.Source, error)
	// Upstream returns the client for a named remote, or for the upstream in the configuration file if the name is empty.
	Upstream func(ctx context.Context, remote string) (*remote.Client, error)

	// Configured is the proxy described by the configuration file, or nil. Lead writes it to the metadata.
	Configured *metav1.Proxy
	// TrustedVEX holds the patterns of the repositories in which the upstream's VEX documents may be trusted.
	TrustedVEX []string
	// ReadOnly, if not nil, is the reason why this node fetches nothing.
	ReadOnly error
	// Memory is the node's memory budget for requests. By default there is no limit.
	Memory budget.Budget
	// Log receives upstream failures and recoveries. By default they are discarded.
	Log *slog.Logger
}

// Proxy serves all pull-through caches on one node. It is safe for concurrent use. It fetches only while Run is running.
type Proxy struct {
	cfg    Config
	pusher *push.Pusher
	// queue holds the jobs that Run has yet to start. It is large enough that sends never block.
	queue chan func(context.Context)

	tags      jobs[meta.Digest]
	manifests jobs[struct{}]
	heads     jobs[ocispec.Descriptor]
	sizes     jobs[int64]
	layers    jobs[*download]
	tagLists  jobs[[]string]
	referrers jobs[[]ocispec.Descriptor]
	// signatures and platforms fetch content for signature verification and vulnerability scans.
	signatures, platforms jobs[struct{}]
	// reports send pulls of cached manifests to the upstream.
	reports jobs[struct{}]
	// confirmations and denials check the upstream's policy for cached manifests without and with a recorded denial.
	confirmations, denials jobs[struct{}]
	// completions fetch the parts of a pulled image that its client did not request.
	completions jobs[struct{}]

	manifestCount, blobCount              counts
	stale, failures, notStored, evictions atomic.Uint64

	mu sync.Mutex // guards the field below
	// failing holds the last failure of each proxy whose upstream has not succeeded since.
	failing map[string]upstreamFailure
}

// New returns a Proxy. It starts nothing.
func New(c Config) (*Proxy, error) {
	if c.Ledger == nil || c.Locks == nil || c.Cache == nil || c.Source == nil || c.Upstream == nil {
		return nil, errors.New("proxy: Ledger, Locks, Cache, Source and Upstream are required")
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	c.Push.OneCopy = true
	pusher, err := push.New(c.Push)
	if err != nil {
		return nil, err
	}
	const kindsOfJobs = 13
	p := &Proxy{cfg: c, pusher: pusher, queue: make(chan func(context.Context), kindsOfJobs*maxJobs), failing: map[string]upstreamFailure{}}
	p.tagLists.weigh = func(tags []string) int { return len(tags) }
	p.referrers.weigh = weighReferrers
	p.signatures.weigh = func(struct{}) int { return 0 } // cached, so that pulls of an unsigned image share one lookup
	p.reports.weigh, p.reports.ttl = func(struct{}) int { return 0 }, reportInterval
	p.completions.weigh, p.completions.ttl = func(struct{}) int { return 0 }, completionInterval
	p.confirmations.weigh = func(struct{}) int { return 0 }
	p.confirmations.listsOnly, p.denials.listsOnly = true, true
	p.tagLists.listsOnly, p.referrers.listsOnly = true, true
	return p, nil
}

// Run runs jobs until ctx is done and then waits for them. It always returns nil.
func (p *Proxy) Run(ctx context.Context) error {
	health.Watch(ctx, p.checkUpstreams)
	health.Schedule(ctx, time.Time{}, time.Time{})
	var group sync.WaitGroup
	defer group.Wait()
	for {
		select {
		case work := <-p.queue:
			group.Go(func() { work(ctx) })
		case <-ctx.Done():
			for len(p.queue) > 0 {
				(<-p.queue)(ctx) // fails at once, which releases its waiters
			}
			return nil
		}
	}
}

// fetcher holds what a job needs to fetch into one repository.
type fetcher struct {
	*Proxy
	from   *meta.Proxied
	client *remote.Client
	repo   *push.Repository
	// known is true if the repository has cached content, so its name is not a typo.
	known bool
}

func systemCaller() push.Caller {
	return push.Caller{Envelope: &metav1.Envelope{Actor: meta.Fetcher()}}
}

// newFetcher returns a fetcher, or an error if nothing may be fetched into the repository now.
func (p *Proxy) newFetcher(ctx context.Context, from *meta.Proxied) (*fetcher, error) {
	if p.cfg.ReadOnly != nil {
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_FREEZE, "nothing is fetched: %v", p.cfg.ReadOnly)
	}
	if err := p.viewLocal(ctx, func(v *meta.View) error { return v.Frozen(from.Repository) }); err != nil {
		return nil, err
	}
	return p.newLister(ctx, from)
}

// newLister is like newFetcher for requests that add no content, which a freeze or a read-only node does not prevent.
func (p *Proxy) newLister(ctx context.Context, from *meta.Proxied) (*fetcher, error) {
	var known bool
	err := p.viewLocal(ctx, func(v *meta.View) error {
		_, err := v.Repository(from.Repository)
		known, err = exists(err)
		return err
	})
	if err != nil {
		return nil, err
	}
	client, err := p.cfg.Upstream(ctx, from.Proxy.GetRemote())
	if err != nil {
		p.recordHealth(ctx, from.Proxy, err)
		return nil, unavailable(from, "cannot be contacted: `pontoon cache list` shows why")
	}
	client = client.With(http.Header{meta.HeaderPullOnly: {"true"}})
	return &fetcher{p, from, client, p.pusher.Into(from.Repository, systemCaller()), known}, nil
}

// viewLocal reads this node's state, which is at least as new as the View of the request that started the job.
func (p *Proxy) viewLocal(ctx context.Context, fn func(*meta.View) error) error {
	return p.cfg.Ledger.View(ctx, meta.Read{Local: true}, fn)
}

func isUnknown(err error) bool { return meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN }

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
