package outdated

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// pushDelay limits how long a change waits for a comparison, and readyDelay how long readiness waits for the first one.
	pushDelay, readyDelay = 2 * time.Second, 300 * time.Millisecond
	// Ever is the age at which Require accepts any comparison since the node's start.
	Ever = time.Duration(1<<63 - 1)
)

// Job returns a job that runs run while the cluster may delete and send data (OUTDATED-1).
func (g *Guard) Job(run func(context.Context) error) func(context.Context) error {
	return g.runWhile((*state).maySend, run)
}

// StorageJob is like Job, for a job that calls Require. It also runs if no location can be read, so that it reports that.
func (g *Guard) StorageJob(run func(context.Context) error) func(context.Context) error {
	return g.runWhile((*state).mayRun, run)
}

func (g *Guard) runWhile(allowed func(*state) bool, run func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		g.refresh(ctx)
		for {
			health.Schedule(ctx, time.Time{}, time.Time{})
			if !g.await(ctx, allowed) {
				return nil
			}
			health.Progress(ctx)
			runCtx, cancel := context.WithCancel(ctx)
			var watcher sync.WaitGroup
			paused := false
			watcher.Go(func() {
				paused = g.await(runCtx, func(s *state) bool { return !allowed(s) })
				cancel()
			})
			err := run(runCtx)
			cancel()
			watcher.Wait()
			if !paused || ctx.Err() != nil {
				return err
			}
			health.Suspend(ctx)
		}
	}
}

// MaySend reports whether the cluster may send data to other systems now.
func (g *Guard) MaySend() bool {
	s := g.state.Load()
	return s.maySend() && !s.recovery.holdsSending()
}

// Check returns an error if the cluster is known to be outdated.
func (g *Guard) Check() error {
	if s := g.state.Load(); s.isOutdated() {
		return s.rejection()
	}
	return nil
}

// Require returns nil if the cluster is not outdated, and the location has been compared (OUTDATED-2). It repeats a comparison
// that is older than maxAge. A nil Guard allows everything.
func (g *Guard) Require(ctx context.Context, role Role, maxAge time.Duration) (err error) {
	if g == nil {
		return nil
	}
	s := g.refresh(ctx)
	if last := s.compared[role]; !s.isOutdated() && (last.IsZero() || time.Since(last) >= maxAge) {
		err = g.compare(ctx, readTimeout, map[Role]Location{role: g.cfg.Locations()[role]})
		s = g.state.Load()
	}
	if s.isOutdated() {
		return s.rejection()
	}
	if err != nil {
		return fmt.Errorf("check for a newer state of this cluster: %w", err)
	}
	return nil
}

// Archive returns an archive whose writes and deletes first call Require.
func (g *Guard) Archive(role Role, archive blobs.Archive) blobs.Archive {
	return guardedArchive{archive, g, role}
}

type guardedArchive struct {
	blobs.Archive
	guard *Guard
	role  Role
}

// Put implements blobs.Archive.
func (a guardedArchive) Put(ctx context.Context, name string, body []byte) error {
	if err := a.guard.Require(ctx, a.role, Ever); err != nil {
		return err
	}
	return a.Archive.Put(ctx, name, body)
}

// Delete implements blobs.Archive.
func (a guardedArchive) Delete(ctx context.Context, names ...string) error {
	if err := a.guard.Require(ctx, a.role, time.Minute); err != nil {
		return err
	}
	return a.Archive.Delete(ctx, names...)
}

// Propose implements meta.Ledger. It holds back changes to repositories until the stores have been compared (OUTDATED-3).
func (g *Guard) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	s := g.state.Load()
	settled := s.mayRun() && !s.compared[Primary].IsZero()
	if !settled && (meta.Changes(c) != "" || c.GetAcquireLock() != nil) {
		if err := g.admitChange(ctx); err != nil {
			return nil, err
		}
	}
	if !dependsOnPause(c) {
		return g.Ledger.Propose(ctx, c)
	}
	s = g.refresh(ctx)
	if s.isOutdated() && c.GetResumeWebhooks().GetIncarnation() == 0 {
		return nil, s.rejection()
	}
	if c.GetOpenBackup() != nil {
		if err := g.admitBackup(ctx); err != nil {
			return nil, err
		}
	}
	defer g.refresh(ctx)
	return g.Ledger.Propose(ctx, c)
}

// dependsOnPause reports whether a command could replace or end the pause, grants a lock, or requests work of a paused job.
func dependsOnPause(c *metav1.Command) bool {
	switch c.GetKind().(type) {
	case *metav1.Command_ResumeWebhooks, *metav1.Command_RequestCycle, *metav1.Command_SwapStores:
		return true
	case *metav1.Command_AcquireLock: // The newer state may have granted the same fencing token.
		return true
	}
	return c.GetSetFreeze().GetRepositories() == policy.Everything || c.GetOpenBackup().GetPlace() == backup.PlaceArchive
}

func (g *Guard) admitChange(ctx context.Context) error {
	if _, err := g.system(ctx); err != nil {
		return err
	}
	g.awaitFirstComparison(ctx, pushDelay)
	if s := g.state.Load(); !s.isOutdated() && s.compared[Primary].IsZero() {
		// The store may just have returned. If it has not, changes that need no layers continue, and Run reports the error.
		_ = g.compare(ctx, pushDelay, map[Role]Location{Primary: g.cfg.Locations()[Primary]})
	}
	if s := g.refresh(ctx); s.isOutdated() && s.cause == "" { // With a cause, the freeze rejects the change.
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "%s", s.rejection())
	}
	return nil
}

// awaitFirstComparison waits until the first comparison has ended, or has run for limit.
func (g *Guard) awaitFirstComparison(ctx context.Context, limit time.Duration) {
	s := g.state.Load()
	if s.attempted {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, cmp.Or(s.begun, time.Now()).Add(limit))
	defer cancel()
	g.await(ctx, (*state).isAttempted)
}

// Ready returns the error of Expired. It first waits briefly for the first comparison. A nil Guard is ready.
func (g *Guard) Ready(ctx context.Context) error {
	if g == nil {
		return nil
	}
	g.awaitFirstComparison(ctx, readyDelay)
	return g.Expired()
}

// Expired returns an error if the node must not serve clients (OUTDATED-4).
func (g *Guard) Expired() error {
	s := g.state.Load()
	if !s.expired {
		return nil
	}
	return fmt.Errorf("this cluster has been outdated for longer than standby.maxage, and serves no clients: %s",
		cmp.Or(s.cause, newerMarker))
}
