package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// switchGrace is how long the old primary store keeps its ownership marker, so that all nodes have switched before.
	switchGrace = 2 * time.Second
	// switchTimeout is how long a leader tries to change the roles before it cancels the swap. Replication pauses meanwhile.
	switchTimeout = 2 * time.Minute
)

// CheckSwap returns an error if the replica cannot become the primary store now.
func (r *Replica) CheckSwap(ctx context.Context) error {
	switch s := r.Status(ctx); {
	case len(s.Problems) > 0:
		return errors.New(s.Problems[0])
	case s.Complete.Index == 0 || time.Since(s.Complete.Time) > maxLag:
		return errors.New("the replica has not caught up: run `pontoon storage status --wait 1h`")
	}
	if versions := r.cfg.Replica.Versions; versions != nil {
		if retention, err := versions.Retention(ctx); err != nil {
			return err
		} else if retention > 0 {
			return errors.New("the replica locks new objects, so garbage collection could not free space there: " +
				"remove its default retention")
		}
	}
	return r.cfg.Owns(ctx)
}

// BeginSwap is the leader's job instead of Lead while a swap is requested. It gives the replica the ownership marker of a
// primary store, and then commits the new roles (REPLICA-8). A node without a replica cancels the swap. It returns nil when ctx is
// canceled.
func (r *Replica) BeginSwap(ctx context.Context) error { return r.runSwapStep(ctx, 0, r.switchRoles) }

// FinishSwap is the leader's job instead of Lead after the roles have changed. It copies the last backups to the new primary
// store, and deletes the markers of the old roles. No backup may be written meanwhile. It returns nil when ctx is canceled.
func (r *Replica) FinishSwap(ctx context.Context) error {
	return r.runSwapStep(ctx, switchGrace, r.retireMarkers)
}

// swapState is the part of the metadata on which a step of a swap acts.
type swapState struct {
	roles            *metav1.StoreRoles
	cluster, replica string
	self             owner.Ownership
	// failingFor is how long the step has been failing.
	failingFor time.Duration
}

// runSwapStep repeats step until ctx is canceled. It continues after a success, because a swap may be canceled and requested
// again before the caller notices.
func (r *Replica) runSwapStep(ctx context.Context, delay time.Duration, step func(context.Context, swapState) error) error {
	defer r.recordLeadError(nil)
	for succeeded := time.Now(); pace.Sleep(ctx, delay); {
		s := swapState{failingFor: time.Since(succeeded)}
		err := r.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
			system, _ := v.System() // StoreRoles returns the error.
			row, _ := v.Replica()
			s.cluster, s.replica, s.self = system.GetClusterId(), row.GetId(), owner.OwnershipOf(system)
			s.roles, err = v.StoreRoles()
			return err
		})
		if err == nil {
			err = step(ctx, s)
		}
		if err == nil || ctx.Err() != nil {
			r.reportLead(ctx, nil, time.Now().Add(pollInterval))
			succeeded, delay = time.Now(), pollInterval
			continue
		}
		r.reportLead(ctx, fmt.Errorf("a step of the swap failed, and is retried: %w", err), time.Now().Add(retryDelay.Max))
		r.cfg.Log.WarnContext(ctx, "a step of the swap of the stores failed; retrying", "error", err)
		delay = retryDelay.Next(delay)
	}
	return nil
}

func (r *Replica) commitSwapStep(ctx context.Context, step metav1.SwapStep, primary, replica string) error {
	swap := &metav1.SwapStores{Step: step, Primary: primary, Replica: replica}
	return propose(ctx, r.cfg.Ledger, &metav1.Command{Kind: &metav1.Command_SwapStores{SwapStores: swap}})
}

func (r *Replica) switchRoles(ctx context.Context, s swapState) error {
	request := s.roles.GetRequested()
	if request == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*callTimeout)
	defer cancel()
	reject := func(reason string) error {
		r.cfg.Log.ErrorContext(ctx, "the swap of the stores is canceled, because "+reason)
		return r.commitSwapStep(ctx, metav1.SwapStep_SWAP_STEP_CANCEL, request.GetPrimary(), request.GetReplica())
	}
	if request.GetPrimary() != r.cfg.Replica.Location || request.GetReplica() != r.cfg.Primary.Location {
		return reject("the leader's configuration names other stores than the request")
	}
	if s.failingFor > switchTimeout {
		return reject(fmt.Sprintf("its first step has failed for %v", switchTimeout))
	}
	mark := owner.MarkIn(r.cfg.Replica.Objects, r.cfg.Log)
	holder, _, err := mark.Owner(ctx)
	if err != nil {
		return err
	}
	usable, err := r.mayBecomePrimary(ctx, s)
	if usable && holder == "" { // Otherwise an earlier attempt has copied the marker.
		if err := r.cfg.Owns(ctx); err != nil {
			return err
		}
		if err := owner.MarkIn(r.cfg.Primary.Objects, r.cfg.Log).CopyTo(ctx, mark); err != nil {
			return err
		}
		// A failover writes and reads the two markers in the opposite order, so at most one of the two succeeds.
		holder = s.cluster
		usable, err = r.mayBecomePrimary(ctx, s)
	}
	if err != nil {
		return err
	}
	if !usable || holder != s.cluster {
		return reject("the replica is no longer complete, or belongs to another cluster")
	}
	return r.commitSwapStep(ctx, metav1.SwapStep_SWAP_STEP_SWITCH, request.GetPrimary(), request.GetReplica())
}

// mayBecomePrimary reports whether the replica is complete, and belongs to this cluster.
func (r *Replica) mayBecomePrimary(ctx context.Context, s swapState) (bool, error) {
	m, _, err := ReadMarker(ctx, r.cfg.Replica.Objects)
	if err != nil && !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, blobs.ErrCorrupt) {
		return false, err
	}
	return m.ID == s.replica && m.Owner.Cluster == s.cluster && m.Complete.Index > 0, nil
}

// undoCanceledSwap deletes the marker of a primary store from the replica, if a canceled swap has left it there.
func (r *Replica) undoCanceledSwap(ctx context.Context, self owner.Ownership) error {
	ctx, cancel := context.WithTimeout(ctx, 3*callTimeout)
	defer cancel()
	m, _, err := ReadMarker(ctx, r.cfg.Replica.Objects)
	if errors.Is(err, blobs.ErrNotFound) || (err == nil && !m.Source().Same(self)) {
		return nil
	}
	if err != nil {
		return err
	}
	if holder, err := owner.MarkIn(r.cfg.Replica.Objects, r.cfg.Log).Read(ctx); err != nil || !holder.Same(self) {
		return err
	}
	// If both sections name one store, the primary store has the same marker.
	if alias, _, err := ReadMarker(ctx, r.cfg.Primary.Objects); !errors.Is(err, blobs.ErrNotFound) && (err != nil || alias.ID == m.ID) {
		return err
	}
	if err := r.cfg.Owns(ctx); err != nil {
		return err
	}
	var roles *metav1.StoreRoles
	err = r.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
		roles, err = v.StoreRoles()
		return err
	})
	if err != nil || roles == nil || isSwapping(roles) || roles.GetPrimary() == r.cfg.Replica.Location {
		return err
	}
	r.cfg.Log.InfoContext(ctx, "deleting the ownership marker that a canceled swap has left in the replica",
		"replica", r.cfg.Replica.Location)
	return r.cfg.Replica.DeleteObject(ctx, owner.MarkName)
}

func isSwapping(roles *metav1.StoreRoles) bool {
	return roles.GetRequested() != nil || roles.GetFinishing()
}

func (r *Replica) retireMarkers(ctx context.Context, s swapState) error {
	if !s.roles.GetFinishing() {
		return nil
	}
	if err := r.cfg.Owns(ctx); err != nil {
		return err
	}
	if err := r.cfg.Primary.DeleteObject(ctx, MarkerName); err != nil {
		return err
	}
	holder, _, err := owner.MarkIn(r.cfg.Replica.Objects, r.cfg.Log).Owner(ctx)
	if err != nil {
		return err
	}
	if holder == s.cluster && r.cfg.Replica.Location == s.roles.GetReplica() { // The operator may have replaced the old store.
		if err := r.copyLastBackups(ctx); err != nil {
			return err
		}
		if err := r.replaceFailoverMarker(ctx, s.self); err != nil {
			return err
		}
		if err := r.cfg.Replica.DeleteObject(ctx, owner.MarkName); err != nil {
			return err
		}
	}
	return r.commitSwapStep(ctx, metav1.SwapStep_SWAP_STEP_FINISH, s.roles.GetPrimary(), s.roles.GetReplica())
}

// copyLastBackups copies the backups and the archived audit log that only the old primary store has.
func (r *Replica) copyLastBackups(ctx context.Context) error {
	if r.cfg.Primary.Archive == nil {
		return nil
	}
	copier := backup.Copier{From: reportingArchive{r.cfg.Replica.Archive}, To: r.cfg.Primary.Archive, Keys: r.cfg.BackupKeys}
	for _, prefix := range []string{backup.Prefix, objectname.AuditPrefix} {
		if err := copier.CopyMissing(ctx, prefix, func(string) bool { return true }, nil); err != nil {
			return fmt.Errorf("copy the last backups to the new primary store: %w", err)
		}
	}
	return nil
}

// copyToPrimary copies a queued layer from the replica if the primary store lacks it because of a swap (REPLICA-8), or
// because the stores were exchanged by mistake.
func (t *term) copyToPrimary(ctx context.Context, queued queuedLayer, l paced.Layer) error {
	if queued.released || queued.GetStore() != t.cfg.PrimaryName {
		return nil
	}
	if !t.swapped {
		_, err := t.cfg.Primary.Blobs.Stat(ctx, l.Key)
		if !errors.Is(err, blobs.ErrNotFound) {
			return err
		}
	}
	if fault, err := t.reader.Check(ctx, t.cfg.Primary.Blobs, l); err != nil || fault == paced.Intact {
		return err
	}
	return t.Repair(ctx, l)
}
