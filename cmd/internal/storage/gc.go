package storage

import (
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
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Collector is this node's part in garbage collection: the job, which runs on the leader, and the last observed status of the
// store. It implements admin.Collector.
type Collector struct {
	cfg       config.GCConfig
	ledger    meta.Ledger
	member    *Member
	owner     *Ownership
	collector *gc.Collector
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

// newCollector creates the collector and registers its metrics.
func newCollector(m *Member, imported gc.Adopted) (*Collector, error) {
	c := m.cfg
	scratch := filepath.Join(c.Cluster.DataDir, scratchDirName)
	g := &Collector{cfg: c.GC, ledger: m.ledger, member: m, owner: m.Owner, scratch: scratch, log: m.log}
	g.observed.Store(&gcObservation{})
	if err := resetDir(g.scratch); err != nil {
		return nil, err
	}
	var err error
	g.collector, err = gc.New(gc.Config{
		Ledger:           m.ledger,
		Store:            m.faults.Store("gc", m.Stores.primaryBlobs(sharedBlobs)),
		StoreName:        Name,
		Regions:          m.regionsForGC,
		Adopted:          imported,
		CheckMigrated:    m.Inventory.CheckMigrated,
		Mark:             m.Owner,
		Schedule:         c.GC.Schedule,
		Untagged:         c.GC.Untagged,
		DeletesPerSecond: int(c.GC.DeletesPerSecond),
		OrphanAge:        c.GC.Orphans,
		UnsafeShort:      c.GC.UnsafeShort,
		Watcher:          gcMetrics{m.metrics},
		Log:              m.log,
		Now:              m.faults.Now(),
	})
	if err != nil {
		return nil, err
	}
	return g, m.metrics.WatchCollection(g.stats)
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
func (g *Collector) registerJob(n *cluster.Node) {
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

// stats returns the values of the garbage collection metrics.
func (g *Collector) stats() metrics.GCStats {
	s := g.observed.Load()
	out := metrics.GCStats{Cycles: s.hasCycles, Kept: s.kept(), Findings: len(s.findings)}
	for _, finding := range s.findings {
		if finding.Grave {
			out.Grave++
		}
	}
	if mark := g.owner.mark.Last(); mark != nil {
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

// Status returns the store's part of the GetStatus response. It uses only cached observations, so it sends no request.
func (g *Collector) Status() *adminv1.StoreStatus {
	s := g.observed.Load()
	out := &adminv1.StoreStatus{Reclaimable: s.kept().GetBytes(), Findings: int32(len(s.findings))}
	if reason := g.owner.wrongStoreReason(); reason != "" {
		out.Known, out.Problem = true, "this node uses a different store than the cluster" // the same-store check has details
		if len(g.owner.regionMarks) > 1 {
			out.Problem = "this node cannot use its region's store; the usable stores of added regions are still collected"
		}
	} else if mark := g.owner.mark.Last(); mark != nil {
		out.Known, out.Owned, out.Problem = true, mark.Held == nil, mark.Problem()
	}
	if s.last.GetEnded() != nil {
		out.Collected, out.Outcome = timestamppb.New(time.Unix(0, s.last.GetEnded().GetWallTime())), words.Outcome(s.last.GetOutcome())
	}
	return out
}

// Settings implements admin.Collector. It reads the ownership marker and the bucket settings again, and falls back on the
// last observation if the store does not respond in time.
func (g *Collector) Settings(ctx context.Context, into *adminv1.GetCollectionResponse) {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	into.Enabled, into.Schedule, into.UnsafeShort = g.cfg.Enabled, g.cfg.Schedule, g.cfg.UnsafeShort
	if reason := g.owner.wrongStoreReason(); reason != "" {
		into.Mark = &adminv1.OwnerMark{Problem: reason}
		return
	}
	mark, err := g.owner.mark.Look(ctx)
	switch lastMark := g.owner.mark.Last(); {
	case err == nil:
		into.Mark = markToProto(mark)
	case lastMark != nil:
		into.Mark = markToProto(*lastMark)
		into.Mark.Problem = fmt.Sprintf("the store is not responding (%v); this is its last known state", err)
	default:
		into.Mark = &adminv1.OwnerMark{Problem: fmt.Sprintf("unknown: %v", err)}
	}
	findings, err := g.member.Stores.Primary().inspect(ctx, g.cfg.Uploads)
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
