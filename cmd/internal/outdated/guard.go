package outdated

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// pollInterval is how often a node reads the pause from its own state, and startInterval how often it looks for a quorum.
	pollInterval, startInterval = time.Second, 50 * time.Millisecond
	// firstTimeout limits the first reading of a location, for which the jobs wait. readTimeout limits later ones.
	firstTimeout, readTimeout = 5 * time.Second, 20 * time.Second
	// retryInterval is the delay before a location that could not be read is tried again.
	retryInterval = 2 * time.Second
)

// Node is the local member of the cluster.
type Node interface {
	meta.Ledger
	backup.Entries
	ID() string
}

// Config configures a Guard. All fields are required.
type Config struct {
	Node Node
	// Ledger is Node or a decorator of it. The Guard forwards its callers to it.
	Ledger meta.Ledger
	// Locations returns the configured locations in their current roles. It is not called before the node runs.
	Locations func() map[Role]Location
	// MaxAge is how long an outdated cluster serves clients.
	MaxAge time.Duration
	Log    *slog.Logger
}

// Guard detects that the cluster is outdated, and holds back jobs and changes. It is a decorator of the ledger.
type Guard struct {
	meta.Ledger
	cfg Config
	// startIndex is the applied index before the node ran.
	startIndex uint64

	mu    sync.Mutex // serializes the changes of state
	state atomic.Pointer[state]
}

// state is immutable once stored. replaced is closed when a different state is stored.
type state struct {
	clusterID string
	// cause is empty unless the replicated state has the pause, which began at since.
	cause cause
	since time.Time
	// expired is true once the pause has lasted for MaxAge.
	expired bool
	// incarnation is that of the replicated state, and suspect is the incarnation that this node has found to be outdated.
	incarnation, suspect uint64
	// begun is when the first comparison began. attempted is true once it has ended.
	begun     time.Time
	attempted bool
	// compared holds the time at which each location was last found not to be newer.
	compared [roles]time.Time
	recovery recovery
	replaced chan struct{}
}

func (s *state) isOutdated() bool {
	return s.cause != "" || (s.suspect != 0 && s.suspect >= s.incarnation)
}

func (s *state) isAttempted() bool { return s.attempted }

func (s *state) mayRun() bool { return s.attempted && !s.isOutdated() }

func (s *state) maySend() bool { return s.mayRun() && s.compared != [roles]time.Time{} }

// New returns a Guard with the pause that the node's state records. It starts no goroutines.
func New(ctx context.Context, cfg Config) *Guard {
	g := &Guard{Ledger: cfg.Ledger, cfg: cfg}
	g.startIndex, _ = cfg.Node.State()
	g.state.Store(&state{replaced: make(chan struct{})})
	g.refresh(ctx)
	return g
}

func (g *Guard) update(change func(*state)) *state {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := g.state.Load()
	next := *before
	change(&next)
	if next == *before {
		return before
	}
	next.replaced = make(chan struct{})
	g.state.Store(&next)
	close(before.replaced)
	return &next
}

// await waits until the state meets a condition. It returns false if ctx ends first.
func (g *Guard) await(ctx context.Context, condition func(*state) bool) bool {
	for {
		s := g.state.Load()
		if condition(s) {
			return true
		}
		select {
		case <-s.replaced:
		case <-ctx.Done():
			return false
		}
	}
}

// refresh reads the pause from this node's state.
func (g *Guard) refresh(ctx context.Context) *state {
	return g.update(func(s *state) {
		_ = g.cfg.Node.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // Health checks report an unreadable state.
			text, since := v.Outdated()
			system, err := v.System()
			if err != nil {
				return err
			}
			s.cause, s.clusterID, s.incarnation = cause(text), system.GetClusterId(), system.GetIncarnation()
			s.recovery.update(system)
			if text != "" {
				// The suspicion outlasts a freeze that has expired, or that a node of an earlier release has deleted.
				s.since, s.suspect = time.Unix(0, since), s.incarnation
			}
			return nil
		})
		if !s.isOutdated() {
			s.since = time.Time{}
		}
		s.expired = !s.since.IsZero() && time.Since(s.since) > g.cfg.MaxAge
	})
}

// Run compares the locations, and follows the pause until ctx is canceled. Every node runs it.
func (g *Guard) Run(ctx context.Context) error {
	var poller sync.WaitGroup
	defer poller.Wait()
	poller.Go(func() {
		for pace.Wait(ctx, pollInterval) {
			g.refresh(ctx)
		}
	})
	poller.Go(func() { g.watchOwner(ctx) })
	health.Schedule(ctx, time.Time{}, time.Time{})
	for !g.compareAtStart(ctx) {
		if !pace.Sleep(ctx, startInterval) {
			return nil
		}
	}
	health.Done(ctx, nil, time.Time{})
	for g.await(ctx, func(s *state) bool { return len(g.pending(s)) > 0 }) && pace.Wait(ctx, retryInterval) {
		err := g.compare(ctx, readTimeout, g.pending(g.state.Load()))
		if s := g.state.Load(); err == nil || s.maySend() || s.cause != "" {
			health.Done(ctx, nil, time.Time{}) // The job that uses a location reports its errors.
			continue
		}
		err = fmt.Errorf("jobs that delete or send data wait until the cluster's state has been compared with its stores: %w", err)
		health.Done(ctx, err, time.Time{})
	}
	return nil
}

// compareAtStart makes the first comparison. It returns false if that must be repeated, because the cluster had no quorum.
func (g *Guard) compareAtStart(ctx context.Context) bool {
	if _, err := g.system(ctx); err != nil {
		return false
	}
	g.update(func(s *state) { s.begun = time.Now() })
	err := g.compare(ctx, firstTimeout, g.cfg.Locations())
	if errors.Is(err, errNoQuorum) {
		return false
	}
	g.ReadOwner(ctx)
	g.update(func(s *state) { s.attempted = true })
	return true
}

// pending returns the locations that must still be compared.
func (g *Guard) pending(s *state) map[Role]Location {
	out := map[Role]Location{}
	for role, l := range g.cfg.Locations() {
		if s.cause == "" && (s.compared[role].IsZero() || s.isOutdated()) {
			out[role] = l
		}
	}
	return out
}

var errNoQuorum = errors.New("the cluster has no quorum")

// system returns the system row from a linearizable read.
func (g *Guard) system(ctx context.Context) (system *metav1.System, err error) {
	err = g.cfg.Node.View(ctx, meta.Read{}, func(v *meta.View) error {
		if v.Stale() {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "this node's state may be stale")
		}
		system, err = v.System()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoQuorum, err)
	}
	return system, nil
}

func (g *Guard) proposeAsNode(ctx context.Context, c *metav1.Command) error {
	c.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: "system:pause", Method: "system"}}
	_, err := g.cfg.Node.Propose(ctx, c)
	return err
}
