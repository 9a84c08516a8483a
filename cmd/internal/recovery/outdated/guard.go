package outdated

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Node is the local member of the cluster.
type Node interface {
	meta.Ledger
	backup.Entries
	ID() string
	SetComparing(bool)
}

// Config configures a Guard. All fields are required.
type Config struct {
	Node Node
	// Ledger is Node or a decorator of it. The Guard forwards its callers to it.
	Ledger meta.Ledger
	// Locations returns the locations in their current roles. The first takes this node's pushes. It is not called before the
	// node runs.
	Locations func() []Location
	// LogInStore is true if the log is archived in the stores of the layers.
	LogInStore bool
	// BackupsOff is true if the configuration turns backups off, as in a drill.
	BackupsOff bool
	// MaxAge is how long an outdated cluster serves clients.
	MaxAge time.Duration
	// IgnoreRevocations lets it serve for that time although it lacks a revocation.
	IgnoreRevocations bool
	Log               *slog.Logger
}

// Guard detects that the cluster is outdated, and holds back jobs and changes. It is a decorator of the ledger.
type Guard struct {
	meta.Ledger
	cfg                    Config
	changes, accessChanges changeSearch
	leads                  atomic.Bool

	mu         sync.Mutex // serializes the changes of state, and guards publishers
	state      atomic.Pointer[state]
	publishers map[string]*publisher
}

// state is immutable once stored. replaced is closed when a different state is stored.
type state struct {
	self    owner.Ownership
	cluster succession.Cluster
	version uint32
	// cause is empty unless the replicated state has the pause, which began at since.
	cause succession.Cause
	since time.Time
	// lacksRevocation and inCopiedStore are true if the pause has the revocationSuffix and the copySuffix.
	lacksRevocation, inCopiedStore bool
	// expired is true while no clients are served. paused is meta.View.Paused, which includes the pause after a restore.
	expired, paused bool
	// begun is when the first comparison began. attempted is true once it has ended, and compared once any location has responded.
	begun               time.Time
	attempted, compared bool
	findings            *findings
	replaced            chan struct{}
}

// isOutdated is also true if the freeze has expired, or if a node of an earlier release has deleted it.
func (s *state) isOutdated() bool { return !s.since.IsZero() || s.findings.Pause != "" }

func (s *state) isAttempted() bool { return s.attempted }

func (s *state) mayRun() bool { return s.attempted && !s.isOutdated() }

func (s *state) maySend() bool { return s.mayRun() && s.compared }

// holdsSending reports whether the wait for ownership replaces the pause that the command version cannot record.
func (s *state) holdsSending() bool { return s.findings.Guest && !s.cluster.Recorded }

func (s *state) pauseCause() succession.Cause {
	return cmp.Or(s.cause, s.findings.Pause, succession.NewerMarker)
}

func (s *state) rejection() error {
	return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_CLUSTER,
		"the cluster is outdated and paused (%s): see `pontoon status`", s.pauseCause())
}

// New returns a Guard with the pause that the node's state records. It starts no goroutines.
func New(ctx context.Context, cfg Config) *Guard {
	g := &Guard{Ledger: cfg.Ledger, cfg: cfg, publishers: map[string]*publisher{}}
	g.state.Store(&state{findings: &findings{}, replaced: make(chan struct{})})
	cfg.Node.SetComparing(true)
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
	g.cfg.Node.SetComparing(!next.maySend() && next.cause == "")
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
			s.setSystem(system)
			s.paused, _ = v.Paused() // System has returned any read error.
			text, s.lacksRevocation = strings.CutSuffix(text, revocationSuffix)
			text, s.inCopiedStore = strings.CutSuffix(text, copySuffix)
			s.cause = succession.Cause(text)
			if text != "" {
				s.since = time.Unix(0, since)
			}
			return nil
		})
		tooOld := !s.since.IsZero() && time.Since(s.since) >= g.cfg.MaxAge
		revoked := s.lacksRevocation && !g.cfg.IgnoreRevocations
		s.expired = (tooOld || revoked) && !s.isCorrected()
	})
}

func (s *state) setSystem(system *metav1.System) {
	cluster := succession.Cluster{
		ID: system.GetClusterId(), Recovered: meta.IsGuestLife(system.GetLife()),
		Recorded: system.GetRecovered() != nil, Paused: system.GetRecovered().GetPaused(),
	}
	self := owner.OwnershipOf(system)
	switch {
	case self != s.self: // The pause and the findings of an earlier incarnation prove nothing.
		s.since, s.findings = time.Time{}, newFindings(cluster, nil)
	case cluster != s.cluster:
		s.findings = newFindings(cluster, s.findings.all)
	}
	s.self, s.cluster, s.version = self, cluster, system.GetVersion()
}

func (g *Guard) proposeAsNode(ctx context.Context, c *metav1.Command) error {
	c.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: "system:pause", Method: "system"}}
	_, err := g.cfg.Node.Propose(ctx, c)
	return err
}
