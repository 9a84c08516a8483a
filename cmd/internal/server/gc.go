package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// garbageCollection is this node's part in garbage collection: the collector, which runs on the leader, the store's
// ownership marker, and their last observed status. It implements gc.Mark and admin.Collector.
type garbageCollection struct {
	cfg    config.GCConfig
	ledger meta.Ledger
	store  *store
	mark   *owner.HeldMark
	// storeIdentity checks that this node uses the cluster's store. If it is nil, the store is assumed to be the right
	// one.
	storeIdentity *owner.Watch
	collector     *gc.Collector
	// regions returns the regional stores, if any, the usable ones first. regionMarks has their markers by region.
	regions     func(context.Context) []gc.Region
	regionMarks map[string]regionMark
	// pause is nil outside a node.
	pause *outdated.Guard
	// takeOthers takes ownership of the regional stores and the replica.
	takeOthers func(context.Context) error
	// checkMigrated is gc.Config.CheckMigrated.
	checkMigrated func(context.Context, string) error
	// hasReplica is true if this node has a replica configured. backups is nil if it has no backup location.
	hasReplica bool
	backups    *backups
	// scratch is the directory for temporary files, which can grow as large as the replicated state.
	scratch string
	log     *slog.Logger

	// observed is the result of the last poll. It is never nil.
	observed atomic.Pointer[gcObservation]
}

// gcObservation is the last observed status of the bucket settings and of the collection cycles. It is immutable once
// stored.
type gcObservation struct {
	// findings are the problems that the last inspection of the bucket found.
	findings []s3.Finding
	// hasCycles reports whether running and last have been read.
	hasCycles     bool
	running, last *metav1.Cycle
}

// gcMetrics implements gc.Watcher by recording metrics.
type gcMetrics struct{ m *metrics.Registry }

// Running records the current phase.
func (m gcMetrics) Running(phase metav1.CyclePhase) { m.m.Collecting(phase) }

// Ended records a finished cycle.
func (m gcMetrics) Ended(cycle *metav1.Cycle) { m.m.Collected(cycle) }

// openGC creates the garbage collector and registers its leader job. It also creates the store identity check, which
// needs the collector's ownership marker, and sets the store's write probe, which needs that check.
func (r *registry) openGC(context.Context) (err error) {
	if r.gc, err = newGarbageCollection(r.cfg, r.ledger, r.store, r.faults, r.metrics, r.log); err != nil {
		return err
	}
	roleProblem := func() string { return r.roles.state.Load().problem }
	r.storeIdentity = newStoreIdentity(r.store, r.node, r.ledger, r.gc.mark.Prove, roleProblem, r.checkHomeStore, r.regionAdvice(), r.log)
	r.gc.storeIdentity, r.gc.pause = r.storeIdentity, r.pause()
	r.gc.takeOthers, r.gc.checkMigrated = r.takeOtherStores, r.CheckMigrated
	for _, s := range r.roles.stores {
		if s != nil {
			s.health.probe = func(ctx context.Context) error {
				if s != r.store.current() {
					return nil // The replica's job reports its own errors.
				}
				return r.probeStore(ctx)
			}
		}
	}
	r.openRegionalGC()
	r.gc.registerJob(r.node)
	return nil
}

// newGarbageCollection creates the collector and the ownership marker, and registers their metrics.
func newGarbageCollection(
	c *config.Config, ledger meta.Ledger, s *store, injector *faults.Faults, m *metrics.Registry, log *slog.Logger,
) (*garbageCollection, error) {
	g := &garbageCollection{cfg: c.GC, ledger: ledger, store: s, scratch: filepath.Join(c.Cluster.DataDir, scratchDirName), log: log}
	g.observed.Store(&gcObservation{})
	g.regions = func(context.Context) []gc.Region { return nil }
	g.takeOthers = func(context.Context) error { return nil }
	g.checkMigrated = func(context.Context, string) error { return nil }
	if err := resetDir(g.scratch); err != nil {
		return nil, err
	}
	g.mark = owner.NewHeldMark(s.objects, g.ownership, log)
	var err error
	g.collector, err = gc.New(gc.Config{
		Ledger:           ledger,
		Store:            injector.Store("gc", s.blobs),
		StoreName:        s.name,
		Regions:          func(ctx context.Context) []gc.Region { return g.regions(ctx) },
		Adopted:          s.adopted,
		CheckMigrated:    func(ctx context.Context, name string) error { return g.checkMigrated(ctx, name) },
		Mark:             g,
		Schedule:         c.GC.Schedule,
		Untagged:         c.GC.Untagged,
		DeletesPerSecond: int(c.GC.DeletesPerSecond),
		OrphanAge:        c.GC.Orphans,
		UnsafeShort:      c.GC.UnsafeShort,
		Watcher:          gcMetrics{m},
		Log:              log,
		Now:              injector.Now(),
	})
	if err != nil {
		return nil, err
	}
	return g, m.WatchCollection(g.stats)
}

// scratchDirName is the subdirectory of the data directory for the temporary files of `gc verify`. It is emptied at each
// start.
const scratchDirName = "scratch"

// resetDir creates an empty directory at path. It removes any files that a killed process left there.
func resetDir(path string) error {
	if err := errors.Join(os.RemoveAll(path), os.MkdirAll(path, 0o700)); err != nil {
		return fmt.Errorf("empty the directory %s: %w", path, err)
	}
	return nil
}

// registerJob registers the collector as a leader job, unless gc.enabled is false.
func (g *garbageCollection) registerJob(n *cluster.Node) {
	if !g.cfg.Enabled {
		g.log.Warn("gc.enabled is false: while this node is the leader, garbage collection does not run and no space is freed")
		return
	}
	addLeaderJob(n, "gc", func(ctx context.Context) error {
		var superseded sync.WaitGroup
		defer superseded.Wait()
		superseded.Go(func() { g.collector.DeleteSuperseded(ctx) })
		return g.collector.Run(ctx) // returns only when ctx is canceled
	})
}

// Raise implements gc.Mark. It also fails if this node does not use the cluster's store, or the cluster is outdated.
// With regional stores, it uses the nearest usable one, so that no job depends on the store of the leader's region.
func (g *garbageCollection) Raise(ctx context.Context, sweptThrough uint64) error {
	if all := g.regions(ctx); len(all) > 0 && all[0].Err == nil {
		return all[0].Mark.Raise(ctx, sweptThrough)
	}
	if reason := g.wrongStoreReason(); reason != "" {
		return fmt.Errorf("%w: %w: %s", gc.ErrNotOwner, owner.ErrNotOwner, reason)
	}
	return g.raiseMark(ctx, "", g.mark, sweptThrough)
}

func (g *garbageCollection) raiseMark(ctx context.Context, store string, mark *owner.HeldMark, sweptThrough uint64) error {
	kind := succession.Layers
	if sweptThrough == 0 {
		kind = succession.Leftovers
	}
	objection := g.pause.RequireDelete(ctx, store, kind)
	onlyChecks := sweptThrough == 0 && errors.Is(objection, gc.ErrPostponed) // checkOwner needs the marker's result.
	if objection != nil && !onlyChecks {
		return objection
	}
	err := mark.Raise(ctx, sweptThrough)
	if errors.Is(err, owner.ErrNotOwner) {
		return fmt.Errorf("%w: %w", gc.ErrNotOwner, err)
	}
	return cmp.Or(err, objection)
}

// checkMayDelete is like checkOwner, but also fails while another copy of the cluster may need the objects.
func (g *garbageCollection) checkMayDelete(ctx context.Context) error { return g.Raise(ctx, 0) }

// unlessPostponed drops the error that concerns only deletions, so that repairs and copies continue.
func unlessPostponed(err error) error {
	if errors.Is(err, gc.ErrPostponed) {
		return nil
	}
	return err
}

// checkOwner returns nil if the store's ownership marker currently belongs to this cluster.
func (g *garbageCollection) checkOwner(ctx context.Context) error {
	return unlessPostponed(g.Raise(ctx, 0))
}

// wrongStoreReason explains why this node's store is not the cluster's store. It returns "" if it is.
func (g *garbageCollection) wrongStoreReason() string {
	if g.storeIdentity == nil {
		return ""
	}
	return g.storeIdentity.Problem()
}

// ownership returns what the ownership marker must contain for this cluster to delete from the store (GC-9).
func (g *garbageCollection) ownership(ctx context.Context) (owner.Ownership, error) {
	system, err := g.system(ctx)
	return owner.OwnershipOf(system), err
}

func (g *garbageCollection) system(ctx context.Context) (system *metav1.System, err error) {
	err = g.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		system, err = v.System()
		return err
	})
	return system, err
}

// checkCanMarkLost returns nil if a layer that is missing from the store can be considered lost (BLOB-7). That requires
// the store to belong to this cluster or to the cluster that it was restored from, because a restored cluster reads its
// layers there even before it takes ownership.
func (g *garbageCollection) checkCanMarkLost(ctx context.Context) error {
	system, err := g.system(ctx)
	if err != nil {
		return err
	}
	return g.mark.Holds(ctx, system.GetClusterId(), system.GetRestored().GetClusterId())
}

// stats returns the values of the garbage collection metrics.
func (g *garbageCollection) stats() metrics.GCStats {
	s := g.observed.Load()
	out := metrics.GCStats{Cycles: s.hasCycles, Kept: s.kept(), Findings: len(s.findings)}
	for _, finding := range s.findings {
		if finding.Grave {
			out.Grave++
		}
	}
	if mark := g.mark.Last(); mark != nil {
		out.Looked, out.MarkHeld, out.SweptThrough = true, mark.Held == nil, mark.Ownership.SweptThrough
	}
	if ended := s.last.GetEnded(); ended != nil {
		out.LastEnded = time.Unix(0, ended.GetWallTime())
	}
	return out
}

// kept returns the data that is marked for deletion but not yet deleted, according to the latest cycle that has finished
// sweeping.
func (s *gcObservation) kept() *metav1.CycleKept {
	if s.running.GetPhase() >= metav1.CyclePhase_CYCLE_PHASE_ORPHANS {
		return s.running.GetKept()
	}
	return s.last.GetKept()
}

// status returns the store's part of the GetStatus response. It uses only cached observations, so it sends no request.
func (g *garbageCollection) status() *adminv1.StoreStatus {
	s := g.observed.Load()
	out := &adminv1.StoreStatus{Reclaimable: s.kept().GetBytes(), Findings: int32(len(s.findings))}
	if reason := g.wrongStoreReason(); reason != "" {
		out.Known, out.Problem = true, "this node uses a different store than the cluster" // the same-store check has details
		if len(g.regionMarks) > 1 {
			out.Problem = "this node cannot use its region's store; the usable stores of added regions are still collected"
		}
	} else if mark := g.mark.Last(); mark != nil {
		out.Known, out.Owned, out.Problem = true, mark.Held == nil, mark.Problem()
	}
	if s.last.GetEnded() != nil {
		out.Collected, out.Outcome = timestamppb.New(time.Unix(0, s.last.GetEnded().GetWallTime())), words.Outcome(s.last.GetOutcome())
	}
	return out
}

// Settings implements admin.Collector. It reads the ownership marker and the bucket settings again, and falls back on the
// last observation if the store does not respond in time.
func (g *garbageCollection) Settings(ctx context.Context, into *adminv1.GetCollectionResponse) {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	into.Enabled, into.Schedule, into.UnsafeShort = g.cfg.Enabled, g.cfg.Schedule, g.cfg.UnsafeShort
	if reason := g.wrongStoreReason(); reason != "" {
		into.Mark = &adminv1.OwnerMark{Problem: reason}
		return
	}
	mark, err := g.mark.Look(ctx)
	switch lastMark := g.mark.Last(); {
	case err == nil:
		into.Mark = markToProto(mark)
	case lastMark != nil:
		into.Mark = markToProto(*lastMark)
		into.Mark.Problem = fmt.Sprintf("the store is not responding (%v); this is its last known state", err)
	default:
		into.Mark = &adminv1.OwnerMark{Problem: fmt.Sprintf("unknown: %v", err)}
	}
	findings, err := g.store.inspect(ctx, g.cfg.Uploads)
	if err != nil {
		findings = append(g.observed.Load().findings, s3.Finding{
			Name: "unread",
			Text: fmt.Sprintf("the bucket settings could not be read: %v", err),
		})
	}
	into.Findings = findingsToProto(findings)
}

func markToProto(s owner.MarkSeen) *adminv1.OwnerMark {
	o := s.Ownership
	return &adminv1.OwnerMark{Held: s.Held == nil, Problem: s.Problem(), Cluster: o.Cluster, Epoch: o.Epoch,
		Incarnation: o.Incarnation, SweptThrough: o.SweptThrough, Seen: timestamppb.New(s.At)}
}

func findingsToProto(all []s3.Finding) (out []*adminv1.Finding) {
	for _, finding := range all {
		out = append(out, &adminv1.Finding{Name: finding.Name, Grave: finding.Grave, Text: finding.Text})
	}
	return out
}
