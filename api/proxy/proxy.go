package proxy

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Locks are those of the cluster, as cluster.Node grants them: a holder's name begins with its node's id and a slash.
type Locks interface {
	Lock(ctx context.Context, name string, ttl time.Duration) (held context.Context, token uint64, release func() error, err error)
}

// Config is what a Proxy needs. All fields are required but the last three.
type Config struct {
	Ledger meta.Ledger
	Locks  Locks
	// Push says how what is fetched is kept.
	Push push.Config
	// Cache holds layers while they arrive. It must run, whatever its size.
	Cache *cache.Cache
	// Source answers the store of that name.
	Source func(name string) (blobs.Source, error)
	// Upstream answers the client of a remote, or for an empty name that of the settings.
	Upstream func(ctx context.Context, remote string) (*remote.Client, error)

	// Configured is the proxy that the settings describe, which Lead brings into the ledger. Nil: they have none.
	Configured *metav1.Proxy
	// ReadOnly is why this node fetches nothing. Nil: it does.
	ReadOnly error
	// Log hears when an upstream begins to fail, and ends to. Default: discard.
	Log *slog.Logger
}

// Proxy serves all proxies on one node. Safe for concurrent use. It fetches only during Run.
type Proxy struct {
	cfg    Config
	pusher *push.Pusher
	// admitted is work that Run has still to start. It has room for all that there may be.
	admitted chan func(context.Context)

	tags      jobs[meta.Digest]
	manifests jobs[struct{}]
	sizes     jobs[int64]
	layers    jobs[*download]
	tagLists  jobs[[]string]
	referrers jobs[[]ocispec.Descriptor]
	// These fetch content for signature verification and scans.
	signatures, platforms jobs[struct{}]
	// reports send pulls of cached manifests to the upstream.
	reports jobs[struct{}]

	manifestCount, blobCount           counts
	stale, failures, unkept, evictions atomic.Uint64

	mu sync.Mutex // guards what follows
	// troubles has the last failure of each proxy whose upstream has not answered since.
	troubles map[string]trouble
}

// New makes a Proxy. It starts nothing.
func New(c Config) (*Proxy, error) {
	if c.Ledger == nil || c.Locks == nil || c.Cache == nil || c.Source == nil || c.Upstream == nil {
		return nil, errors.New("proxy: Ledger, Locks, Cache, Source and Upstream are required")
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	pusher, err := push.New(c.Push)
	if err != nil {
		return nil, err
	}
	const kindsOfJobs = 9
	p := &Proxy{cfg: c, pusher: pusher, admitted: make(chan func(context.Context), kindsOfJobs*maxJobs), troubles: map[string]trouble{}}
	p.tagLists.weigh = func(tags []string) int { return len(tags) }
	p.referrers.weigh = weighReferrers
	p.signatures.weigh = func(struct{}) int { return 0 } // remembered, so that pulls of an unsigned image share one lookup
	p.reports.weigh, p.reports.keep = func(struct{}) int { return 0 }, reportInterval
	return p, nil
}

// Run does the jobs until ctx ends, and waits for them. It answers nil.
func (p *Proxy) Run(ctx context.Context) error {
	var group sync.WaitGroup
	defer group.Wait()
	for {
		select {
		case work := <-p.admitted:
			group.Go(func() { work(ctx) })
		case <-ctx.Done():
			for len(p.admitted) > 0 {
				(<-p.admitted)(ctx) // only ends, and tells who waits
			}
			return nil
		}
	}
}

// errand is one job's view of the node: a repository, its upstream, and the way into it.
type errand struct {
	*Proxy
	from   *meta.Proxied
	client *remote.Client
	into   *push.Repository
	// known says that something of the repository was fetched before, so its name is no typo.
	known bool
}

func fetcher() push.Caller {
	return push.Caller{Envelope: &metav1.Envelope{Actor: meta.Fetcher()}}
}

// errand refuses if nothing may be fetched into the repository now.
func (p *Proxy) errand(ctx context.Context, from *meta.Proxied) (*errand, error) {
	if p.cfg.ReadOnly != nil {
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_FREEZE, "nothing is fetched: %v", p.cfg.ReadOnly)
	}
	var known bool
	err := p.look(ctx, func(v *meta.View) error {
		_, err := v.Repository(from.Repository)
		known, err = there(err)
		return cmp.Or(err, v.Frozen(from.Repository))
	})
	if err != nil {
		return nil, err
	}
	client, err := p.cfg.Upstream(ctx, from.Proxy.GetRemote())
	if err != nil {
		p.heard(ctx, from.Proxy, err)
		return nil, unavailable(from, "cannot be contacted: `pontoon proxy list` shows why")
	}
	return &errand{p, from, client, p.pusher.Into(from.Repository, fetcher()), known}, nil
}

// look reads this node's own state, which is no older than the View of the request that began the job.
func (p *Proxy) look(ctx context.Context, fn func(*meta.View) error) error {
	return p.cfg.Ledger.View(ctx, meta.Read{Local: true}, fn)
}

func isUnknown(err error) bool { return meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN }

// sleep answers false if ctx ends first.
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
