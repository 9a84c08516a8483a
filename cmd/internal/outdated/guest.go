package outdated

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// storeOwner is the owner of the primary store, as a recovered cluster has last seen it.
type storeOwner int

const (
	ownerUnknown storeOwner = iota
	ownerSelf
	// ownerSibling is another incarnation of this cluster.
	ownerSibling
	// ownerUnrelated is another cluster, or the store has no usable marker.
	ownerUnrelated
)

// recovery is the state of a cluster that was recovered without taking ownership.
type recovery struct {
	// self is zero for all other clusters.
	self owner.Ownership
	// recorded is true if the replicated state has recorded the recovery, which needs command version 12. paused is its pause.
	recorded, paused bool
	owner            storeOwner
}

// update reads the recovery from the system row.
func (r *recovery) update(system *metav1.System) {
	if !meta.IsGuestLife(system.GetLife()) {
		*r = recovery{}
		return
	}
	if self := owner.OwnershipOf(system); self != r.self {
		*r = recovery{self: self}
	}
	r.recorded, r.paused = system.GetRecovered() != nil, system.GetRecovered().GetPaused()
}

// isGuest reports whether the cluster may be a drill next to the original, which has the same ID (OUTDATED-6).
func (r recovery) isGuest() bool {
	if r.self.Cluster == "" || r.owner == ownerSelf {
		return false
	}
	return r.paused || r.owner == ownerSibling || (r.owner == ownerUnknown && !r.recorded)
}

// holdsSending reports whether the wait for ownership replaces the pause that the command version cannot record.
func (r recovery) holdsSending() bool { return r.isGuest() && !r.recorded }

// IsGuest reports whether the cluster must not write backups or audit files, because it was recovered and may be a drill. That is
// assumed until the first comparison, because the node may not have applied the recovery yet.
func (g *Guard) IsGuest(ctx context.Context) bool {
	g.awaitFirstComparison(ctx, pushDelay)
	s := g.state.Load()
	return !s.attempted || s.recovery.isGuest()
}

// OwnerJob is like StorageJob, but also waits while the cluster is a guest.
func (g *Guard) OwnerJob(run func(context.Context) error) func(context.Context) error {
	return g.runWhile(func(s *state) bool { return s.mayRun() && !s.recovery.isGuest() }, run)
}

// SendingJob is like Job, for a job that obeys meta.View.Paused. It also waits if a recovery could not record that pause.
func (g *Guard) SendingJob(run func(context.Context) error) func(context.Context) error {
	return g.runWhile(func(s *state) bool { return s.maySend() && !s.recovery.holdsSending() }, run)
}

// watchOwner calls ReadOwner regularly until ctx is canceled.
func (g *Guard) watchOwner(ctx context.Context) {
	pending := func(s *state) bool { return s.attempted && s.recovery.needsOwner() }
	for g.await(ctx, pending) && pace.Wait(ctx, retryInterval) {
		g.ReadOwner(ctx)
	}
}

func (r recovery) needsOwner() bool {
	return r.isGuest() || (r.self.Cluster != "" && r.owner == ownerUnknown)
}

// ReadOwner checks whether a recovered cluster has taken ownership. It ignores errors, which the store's own checks report.
func (g *Guard) ReadOwner(ctx context.Context) {
	before := g.refresh(ctx).recovery
	if !before.needsOwner() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, firstTimeout)
	defer cancel()
	found := g.findOwner(ctx, before.self)
	g.update(func(s *state) {
		if found != ownerUnknown && s.recovery.owner != ownerSelf {
			s.recovery.owner = found
		}
	})
}

func (g *Guard) findOwner(ctx context.Context, self owner.Ownership) storeOwner {
	l := g.cfg.Locations()[Primary]
	if l.Markers == nil {
		return ownerUnrelated
	}
	if l.Check(ctx) != nil {
		return ownerUnknown
	}
	o, err := owner.MarkIn(l.Markers, g.cfg.Log).Contents(ctx)
	switch {
	case err != nil && !owner.IsMissing(err):
		return ownerUnknown
	case o.Same(self):
		return ownerSelf
	case o.Cluster != self.Cluster, errors.Is(owner.CheckProtection(ctx, l.Markers, ""), blobs.ErrUnsupported):
		return ownerUnrelated
	}
	return ownerSibling
}

// problem returns the steps that a recovered cluster waits for, or nil.
func (r recovery) problem() error {
	const (
		unlessDrill = "unless this is a drill, run "
		resume      = "`pontoon cluster resume`"
	)
	take := "`pontoon gc take-ownership --from " + r.self.Cluster + "`"
	waiting := errors.New("the cluster was recovered, and backs up and deletes nothing")
	if r.paused || r.holdsSending() {
		waiting = fmt.Errorf("%w; replication, webhooks, scans and retention are paused", waiting)
	}
	switch {
	case !r.isGuest() && r.paused:
		return health.Advise(errors.New("the cluster was recovered: replication, webhooks, scans and retention are paused"), "run "+resume)
	case !r.isGuest():
		return nil
	case r.owner == ownerUnknown:
		return health.Advise(waiting, "the ownership marker has not been read: see `pontoon gc status`")
	case r.owner == ownerUnrelated:
		return health.Advise(waiting, unlessDrill+resume)
	case r.paused:
		return health.Advise(waiting, unlessDrill+take+" and "+resume)
	}
	return health.Advise(waiting, unlessDrill+take)
}

// admitBackup rejects a request for a backup that a guest would not write.
func (g *Guard) admitBackup(ctx context.Context) error {
	g.ReadOwner(ctx)
	if !g.state.Load().recovery.isGuest() {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_BACKUP,
		"the cluster was recovered, and does not write to the backup location yet: see `pontoon status`, or save the backup to a file")
}
