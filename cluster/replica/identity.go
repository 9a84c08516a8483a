package replica

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// locatedID starts the ID of a replica. A hash of the location follows, and then random digits. The metadata thereby
// records which store was the replica, at every command version.
const locatedID = "10ca7ed0"

var (
	errUnmounted = errors.New("the replica directory has lost its ownership marker, and nothing is copied to it: mount its volume. " +
		"If it is mounted and was emptied or replaced, run `pontoon storage claim-replica`")
	errExchanged = errors.New("the primary store and the replica are exchanged: exchange the stores in the sections storage and replica " +
		"(or their mounts), and restart the node")
	errBothPrimary = fmt.Errorf("%w too, because this cluster took ownership of it: nothing is copied to it. "+
		"To make it the replica again, run `pontoon storage claim-replica`", errIsPrimary)
)

func (r *Replica) isDirectory() bool { return r.cfg.Replica.Prepare != nil }

// idPrefix returns the start of the IDs of this replica.
func (r *Replica) idPrefix() string {
	sum := sha256.Sum256([]byte(r.cfg.Replica.Location))
	return fmt.Sprintf("%s%x", locatedID, sum[:4])
}

func (r *Replica) newID() string {
	prefix := r.idPrefix()
	return prefix + job.NewID()[len(prefix):]
}

// checkMayLackMarker returns errUnmounted if the replica is a directory that has had a marker (REPLICA-10).
func (r *Replica) checkMayLackMarker(v *meta.View) error {
	row, rowErr := v.Replica()
	system, systemErr := v.System()
	roles, rolesErr := v.StoreRoles()
	if err := errors.Join(rowErr, systemErr, rolesErr); err != nil || !r.isDirectory() {
		return err
	}
	established := strings.HasPrefix(row.GetId(), r.idPrefix())
	if !strings.HasPrefix(row.GetId(), locatedID) { // A restore or a swap may have made the recorded replica the primary store.
		established = row.GetStarted().GetIndex() > max(system.GetRestored().GetIndex(), roles.GetIndex())
	}
	if established {
		return errUnmounted
	}
	return nil
}

// CheckMounted returns an error if the replica may have layers that this node cannot see, so that none may be marked as lost.
func (r *Replica) CheckMounted(ctx context.Context) error {
	if !r.isDirectory() {
		return nil
	}
	_, _, err := r.readMarker(ctx, false)
	if !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, blobs.ErrUnavailable) {
		return nil
	}
	return r.view(ctx, meta.Read{Local: true}, r.checkMayLackMarker)
}

// CheckNotExchanged returns an error if the markers show that a cluster uses its replica as its primary store. Call it only if
// primary lacks the cluster's ownership marker. second is the store in the role of the replica, or nil.
func CheckNotExchanged(ctx context.Context, cluster string, primary, second blobs.Objects) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // A marker that cannot be read is no evidence.
	defer cancel()
	m, _, err := ReadMarker(ctx, primary)
	isReplica := err == nil && m.Owner.Cluster == cluster
	switch {
	case second == nil && isReplica:
		return errors.New("the section storage names this cluster's replica: name the primary store there, and restart the node")
	case second == nil:
		return nil
	case owner.MarkIn(second, nil).Holds(ctx, cluster) == nil:
		return errExchanged
	case isReplica:
		return fmt.Errorf("%w. If the primary store is permanently lost, an empty store can take its place", errExchanged)
	}
	return nil
}

// CheckAbandoned returns an error if a store is the replica of another cluster or incarnation, which has written to it recently
// and after this cluster was restored or recovered. Taking the store would end that cluster's replication.
func CheckAbandoned(ctx context.Context, store blobs.Objects, system *metav1.System) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	m, _, err := ReadMarker(ctx, store)
	if errors.Is(err, blobs.ErrUnavailable) {
		return err
	}
	self := owner.OwnershipOf(system)
	foreign := err == nil && m.Failover == nil && !m.Owner.Same(self) && !m.Owner.PassesTo(self)
	forked := system.GetRestored().GetRestoredWallTime()
	if m.Owner.Cluster == self.Cluster {
		forked = meta.LifeWallTime(self.Life)
	}
	if foreign && m.Written.After(time.Unix(0, forked)) && m.isRecent() {
		return fmt.Errorf("the store is the replica of cluster %.64q, which still writes to it: if this cluster replaces that cluster, "+
			"stop it and try again after %v", m.Owner.Cluster, takeoverAfter+m.Idle)
	}
	return nil
}

// explainOwnMarker returns the error for a replica that has the marker of a primary store of cluster. It returns nil unless that
// is this cluster, and the two stores are distinct.
func (r *Replica) explainOwnMarker(ctx context.Context, cluster string) error {
	own := false
	err := r.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		system, err := v.System()
		own = system.GetClusterId() == cluster
		return err
	})
	if err != nil || !own {
		return err
	}
	holder, _, holderErr := owner.MarkIn(r.cfg.Primary.Objects, r.cfg.Log).Owner(ctx)
	inPrimary, _, primaryErr := ReadMarker(ctx, r.cfg.Primary.Objects)
	inReplica, _, replicaErr := ReadMarker(ctx, r.cfg.Replica.Objects)
	switch {
	case inReplica.Owner.Cluster == cluster && errors.Is(primaryErr, blobs.ErrNotFound),
		inReplica.Owner.Cluster == cluster && primaryErr == nil && inPrimary.Owner.Cluster != cluster:
		return errBothPrimary
	case holderErr == nil && holder == "", inPrimary.Owner.Cluster == cluster && errors.Is(replicaErr, blobs.ErrNotFound):
		return fmt.Errorf("%w: %w", errIsPrimary, errExchanged)
	}
	return nil
}

// Claim makes the configured store the replica again, after an operator has confirmed that. It replaces a missing or damaged
// marker, and deletes the marker of a primary store from the cluster's own replica.
// It takes the replica from the cluster's predecessor, or back from a restored copy, but from no other cluster.
func (r *Replica) Claim(ctx context.Context) error {
	err := r.tryClaim(ctx)
	if errors.Is(err, blobs.ErrExists) || errors.Is(err, blobs.ErrChanged) { // The leader's job may have written the marker first.
		return r.tryClaim(ctx)
	}
	return err
}

func (r *Replica) tryClaim(ctx context.Context) error {
	t, err := r.newCommandTerm(ctx)
	if err != nil {
		return err
	}
	m, _, err := r.readMarker(ctx, false)
	switch {
	case err == nil && m.belongsToPredecessor(t.system):
		err = CheckAbandoned(ctx, r.cfg.Replica.Objects, t.system)
	case errors.Is(err, errBothPrimary):
		err = r.deleteMarker(ctx, owner.MarkName)
	case errors.Is(err, errDamagedMarker):
		err = r.deleteMarker(ctx, MarkerName)
	case errors.Is(err, blobs.ErrNotFound):
		err = nil
	}
	if err != nil {
		return err
	}
	_, _, err = r.claim(ctx, t.system, true, true)
	return err
}

// deleteMarker deletes a marker from the replica, if this cluster owns the primary store.
func (r *Replica) deleteMarker(ctx context.Context, name string) error {
	if err := r.cfg.Owns(ctx); err != nil {
		return err
	}
	return r.cfg.Replica.DeleteObject(ctx, name)
}
