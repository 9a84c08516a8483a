package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// collection is this node's part in garbage collection: the collector that runs while it leads, the owner mark, and
// what it has seen of both, for status and metrics.
type collection struct {
	cfg    config.GCConfig
	ledger meta.Ledger
	store  *store
	mark   *owner.HeldMark
	// same knows whether this node has the store that the cluster's layers are in; nil: it has.
	same      *owner.Watch
	collector *gc.Collector
	// scratch is a folder with room for as much as the state has.
	scratch string
	log     *slog.Logger

	// seen is what the last look found; never nil.
	seen atomic.Pointer[storeSeen]
}

// storeSeen is what the last looks found beside the mark. Immutable.
type storeSeen struct {
	// findings are of the last look at the bucket.
	findings []s3.Finding
	// cycles: running and last were read.
	cycles        bool
	running, last *metav1.Cycle
}

// collectionMetrics is gc.Watcher over the server's metrics.
type collectionMetrics struct{ m *api.Metrics }

// Running shows the phase.
func (w collectionMetrics) Running(phase metav1.CyclePhase) { w.m.Collecting(phase) }

// Ended counts the cycle.
func (w collectionMetrics) Ended(cycle *metav1.Cycle) { w.m.Collected(cycle) }

// openGC opens.
func (r *registry) openGC(context.Context) (err error) {
	if r.gc, err = newCollection(r.cfg, r.ledger, r.store, r.faults, r.metrics, r.log); err != nil {
		return err
	}
	r.same = watchStore(r.store, r.node, r.ledger, r.gc.mark.Prove, r.log)
	r.gc.same = r.same
	r.store.health.probe = r.tryStore
	r.gc.duty(r.node)
	return nil
}

// newCollection wires collector, mark and metrics.
func newCollection(c *config.Config, ledger meta.Ledger, s *store, between *faults.Faults, m *api.Metrics, log *slog.Logger) (*collection, error) {
	f := &collection{cfg: c.GC, ledger: ledger, store: s, scratch: filepath.Join(c.Cluster.DataDir, scratchName), log: log}
	f.seen.Store(&storeSeen{})
	if err := emptyFolder(f.scratch); err != nil {
		return nil, err
	}
	f.mark = owner.NewHeldMark(s.objects, f.we, log)
	var err error
	f.collector, err = gc.New(gc.Config{
		Ledger: ledger, Store: between.Store("gc", s.blobs), StoreName: s.name, Adopted: s.adopted, Mark: f, Schedule: c.GC.Schedule, Untagged: c.GC.Untagged,
		DeletesPerSecond: int(c.GC.DeletesPerSecond), OrphanAge: c.GC.Orphans, UnsafeShort: c.GC.UnsafeShort, Watcher: collectionMetrics{m}, Log: log, Now: between.Now(),
	})
	if err != nil {
		return nil, err
	}
	return f, m.WatchCollection(f.figures)
}

// scratchName is the folder in the data directory for what a verification computes; nothing in it outlives a process.
const scratchName = "scratch"

// emptyFolder makes a folder that holds nothing: what a process left behind that was killed goes.
func emptyFolder(path string) error {
	if err := errors.Join(os.RemoveAll(path), os.MkdirAll(path, 0o700)); err != nil {
		return fmt.Errorf("empty the directory %s: %w", path, err)
	}
	return nil
}

// duty is the collector as cluster leads it; none where gc.enabled is false.
func (f *collection) duty(n *cluster.Node) {
	if !f.cfg.Enabled {
		f.log.Warn("gc.enabled is false: while this node is the leader, garbage collection does not run and no space is freed")
		return
	}
	addLeaderJob(n, "gc", f.collector.Run)
}

// Raise is gc.Mark's.
func (f *collection) Raise(ctx context.Context, sweptThrough uint64) error {
	if other := f.other(); other != "" {
		return fmt.Errorf("%w: %w: %s", gc.ErrNotOwner, owner.ErrNotOwner, other)
	}
	err := f.mark.Raise(ctx, sweptThrough)
	if errors.Is(err, owner.ErrNotOwner) {
		return fmt.Errorf("%w: %w", gc.ErrNotOwner, err)
	}
	return err
}

// checkOwner checks.
func (f *collection) checkOwner(ctx context.Context) error { return f.Raise(ctx, 0) }

// other says why the store of this node is not the one that the cluster's layers are in; empty while it is.
func (f *collection) other() string {
	if f.same == nil {
		return ""
	}
	return f.same.Problem()
}

// we is what the mark must say to be ours (GC-9).
func (f *collection) we(ctx context.Context) (owner.Ownership, error) {
	system, err := f.system(ctx)
	return owner.OwnershipOf(system), err
}

func (f *collection) system(ctx context.Context) (system *metav1.System, err error) {
	err = f.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		system, err = v.System()
		return err
	})
	return system, err
}

// owned answers nil where a layer that is missing is really lost (BLOB-7): the store is this cluster's, or that of the cluster
// which it was restored from. A restored one that has not adopted the store still reads its layers there.
func (f *collection) owned(ctx context.Context) error {
	system, err := f.system(ctx)
	if err != nil {
		return err
	}
	return f.mark.Holds(ctx, system.GetClusterId(), system.GetRestored().GetClusterId())
}

// figures are what a scrape shows.
func (f *collection) figures() api.CollectionFigures {
	s := f.seen.Load()
	out := api.CollectionFigures{Cycles: s.cycles, Kept: s.kept(), Findings: len(s.findings)}
	for _, found := range s.findings {
		if found.Grave {
			out.Grave++
		}
	}
	if mark := f.mark.Last(); mark != nil {
		out.Looked, out.MarkHeld, out.SweptThrough = true, mark.Held == nil, mark.Ownership.SweptThrough
	}
	if ended := s.last.GetEnded(); ended != nil {
		out.LastEnded = time.Unix(0, ended.GetWallTime())
	}
	return out
}

// kept is what is condemned and waits, as the newest cycle knows it that has swept.
func (s *storeSeen) kept() *metav1.CycleKept {
	if s.running.GetPhase() >= metav1.CyclePhase_CYCLE_PHASE_ORPHANS {
		return s.running.GetKept()
	}
	return s.last.GetKept()
}

// status is what GetStatus shows; it asks nobody.
func (f *collection) status() *adminv1.StoreStatus {
	s := f.seen.Load()
	out := &adminv1.StoreStatus{Reclaimable: s.kept().GetBytes(), Findings: int32(len(s.findings))}
	if other := f.other(); other != "" {
		out.Known, out.Problem = true, "this node uses a different store than the cluster" // the check same-store says more
	} else if mark := f.mark.Last(); mark != nil {
		out.Known, out.Owned, out.Problem = true, mark.Held == nil, mark.Problem()
	}
	if s.last.GetEnded() != nil {
		out.Collected, out.Outcome = timestamppb.New(time.Unix(0, s.last.GetEnded().GetWallTime())), words.Outcome(s.last.GetOutcome())
	}
	return out
}

// Settings is admin.Collector's: it looks anew, and falls back on what was seen where the store does not answer in time.
func (f *collection) Settings(ctx context.Context, into *adminv1.GetCollectionResponse) {
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	into.Enabled, into.Schedule, into.UnsafeShort = f.cfg.Enabled, f.cfg.Schedule, f.cfg.UnsafeShort
	if other := f.other(); other != "" {
		into.Mark = &adminv1.OwnerMark{Problem: other}
		return
	}
	mark, err := f.mark.Look(ctx)
	switch seen := f.mark.Last(); {
	case err == nil:
		into.Mark = markOf(mark)
	case seen != nil:
		into.Mark = markOf(*seen)
		into.Mark.Problem = fmt.Sprintf("the store is not responding (%v); this is its last known state", err)
	default:
		into.Mark = &adminv1.OwnerMark{Problem: fmt.Sprintf("unknown: %v", err)}
	}
	found, err := f.store.inspect(ctx, f.cfg.Uploads)
	if err != nil {
		found = append(f.seen.Load().findings, s3.Finding{Name: "unread", Text: fmt.Sprintf("the bucket settings could not be read: %v", err)})
	}
	into.Findings = findingsOf(found)
}

func markOf(s owner.MarkSeen) *adminv1.OwnerMark {
	o := s.Ownership
	return &adminv1.OwnerMark{Held: s.Held == nil, Problem: s.Problem(), Cluster: o.Cluster, Epoch: o.Epoch,
		Incarnation: o.Incarnation, SweptThrough: o.SweptThrough, Seen: timestamppb.New(s.At)}
}

func findingsOf(all []s3.Finding) (out []*adminv1.Finding) {
	for _, found := range all {
		out = append(out, &adminv1.Finding{Name: found.Name, Grave: found.Grave, Text: found.Text})
	}
	return out
}
