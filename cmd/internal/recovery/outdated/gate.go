package outdated

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pushDelay limits how long a change waits for a comparison, and readyDelay how long readiness waits for the first one.
const pushDelay, readyDelay = 2 * time.Second, 300 * time.Millisecond

// Job returns a job that runs run while jobs.MayRun allows it (OUTDATED-1). A job that can wait is also restarted in a new incarnation,
// and when a guest takes ownership. A nil Guard stops no job.
func (g *Guard) Job(name string, run func(context.Context) error) func(context.Context) error {
	if g == nil || jobs.MayRun(name, jobs.State{}) {
		return run
	}
	allowed := func(s *state) bool {
		return jobs.MayRun(name, jobs.State{
			Resumed: !s.paused, Current: s.mayRun(), Compared: s.compared, Guest: s.findings.Guest, Unrecorded: s.holdsSending(),
			MayBackUp: s.checkWrites(false) == nil, MayReplicate: s.checkWrites(true) == nil,
		})
	}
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
			paused, began := false, g.state.Load()
			watcher.Go(func() {
				paused = g.await(runCtx, func(s *state) bool {
					return !allowed(s) || s.self != began.self || s.findings.Guest != began.findings.Guest
				})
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
	return s.maySend() && !s.holdsSending()
}

// Check returns an error if the cluster is known to be outdated.
func (g *Guard) Check() error {
	if s := g.state.Load(); s.isOutdated() {
		return s.rejection()
	}
	return nil
}

// Propose implements meta.Ledger. It holds back client changes until the stores have been compared (OUTDATED-3).
func (g *Guard) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	s := g.state.Load()
	settled := s.mayRun() && s.hasReadStore()
	if !settled && (meta.Changes(c) != "" || c.GetAcquireLock() != nil || meta.IsClientChange(c)) {
		if err := g.admitChange(ctx); err != nil {
			return nil, err
		}
	}
	if !dependsOnPause(c) {
		return g.Ledger.Propose(ctx, c)
	}
	s = g.refresh(ctx)
	var err error
	switch {
	case c.GetResumeWebhooks().GetIncarnation() > s.self.Incarnation:
		err = g.prepareResume(ctx, s)
	case s.isOutdated():
		err = s.rejection()
	case c.GetOpenBackup() != nil:
		err = g.admitBackup(ctx)
	}
	if err != nil {
		return nil, err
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

// admitBackup rejects a request for a backup that the leader would not write.
func (g *Guard) admitBackup(ctx context.Context) error {
	if g.state.Load().checkWrites(false) != nil {
		g.Recheck(ctx)
	}
	if err := g.state.Load().checkWrites(false); err != nil {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_BACKUP,
			"%s: see `pontoon status`, or save the backup to a file", err)
	}
	return nil
}

// hasReadStore reports whether a store that takes pushes has been compared.
func (s *state) hasReadStore() bool {
	for i := range s.findings.all {
		if f := &s.findings.all[i]; f.Read && f.Role.TakesPushes() {
			return true
		}
	}
	return false
}

func (g *Guard) admitChange(ctx context.Context) error {
	if _, err := g.readHistory(ctx, meta.Read{}); err != nil {
		return err
	}
	g.awaitFirstComparison(ctx, pushDelay)
	if s := g.state.Load(); !s.isOutdated() && !s.hasReadStore() {
		// The store may just have returned. If it has not, changes that need no layers continue, and Run reports the error.
		_ = g.compare(ctx, depth{timeout: pushDelay}, g.locate(succession.Primary))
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
	return fmt.Errorf("this cluster serves no clients, because it lacks a revocation or has been outdated for standby.maxage: %s",
		s.pauseCause())
}
