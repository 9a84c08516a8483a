package replica

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// MarkerName is the object name of the replica's ownership marker. It must never change.
const MarkerName = objectname.ReplicaMarker

const (
	// heartbeatInterval is how often the leader writes or reads the marker while nothing changes. Both show that it still owns
	// the replica (REPLICA-4). A write also shows readers that the replica is still current.
	heartbeatInterval = 30 * time.Second
	// maxHeartbeatInterval limits the time between two writes of an idle cluster, which is below the alert on a standby's lag.
	maxHeartbeatInterval = 290 * time.Second
	// versionOfIdleMarker is the command version from which all nodes and standbys know Marker.Idle.
	versionOfIdleMarker = 11
	// takeoverAfter is the age of the marker at which a command no longer assumes that the owner is running.
	takeoverAfter = heartbeatInterval + callTimeout + 5*time.Second
	// staleAfter is the age at which the marker is reported as a problem.
	staleAfter = 4 * heartbeatInterval
	// maxPredecessors limits Marker.Predecessors.
	maxPredecessors = 100
)

// Marker is the replica's ownership marker, which also holds the progress of replication. It is changed only by conditional
// writes. Fields may only be added.
type Marker struct {
	// Owner is the cluster that may write to the replica and delete from it.
	Owner owner.Ownership `json:"owner"`
	// Predecessors are the earlier owners from which Owner was restored. Their backups and layers expire like its own.
	Predecessors []owner.Ownership `json:"predecessors,omitempty"`
	// ID identifies one filling of the replica; see locatedID.
	ID string `json:"id"`
	// Written is when the owner last wrote the marker, which it does at least every heartbeatInterval plus Idle.
	Written time.Time `json:"written"`
	// Idle is the time by which the owner postpones its next heartbeat, because nothing has changed for a while. Each write costs
	// money, and a version in a versioned bucket.
	Idle time.Duration `json:"idle,omitempty"`
	// Backups is the progress of copying the backups. The log may be ahead of the layers.
	Backups backup.CopyPosition `json:"backups"`
	// Log is the moment up to which the metadata has been copied. Complete is the moment up to which the layers have been
	// copied too (REPLICA-1).
	Log      Moment `json:"log,omitzero"`
	Complete Moment `json:"complete,omitzero"`
	// Held is the deletion that waits for approval (REPLICA-3).
	Held HeldDeletion `json:"held,omitzero"`
	// Problems holds the current errors of the leader's job.
	Problems []string `json:"problems,omitempty"`
	// Secret identifies the owner's cluster secret without revealing it, so that a standby site can check its own.
	Secret string `json:"secret_id,omitempty"`
	// Failover is set once a standby site has taken the replica (REPLICA-7).
	Failover *Failover `json:"failover,omitempty"`
	// Origin is the failover that created the owner, if a swap has made that store a replica again. It still freezes the old cluster.
	Origin *Failover `json:"origin,omitempty"`
}

// HasPredecessor reports whether the owner was restored from the given cluster.
func (m Marker) HasPredecessor(cluster string) bool {
	return slices.ContainsFunc(m.Predecessors, func(o owner.Ownership) bool { return o.Cluster == cluster })
}

// belongsToPredecessor reports whether the owner is another incarnation of the cluster, or a cluster from which it was restored.
func (m Marker) belongsToPredecessor(system *metav1.System) bool {
	if m.Owner.Cluster == system.GetClusterId() {
		return !m.Owner.Same(owner.OwnershipOf(system))
	}
	return meta.InLineage(system, m.Owner.Cluster)
}

// belongsToSuccessor reports whether the owner was restored from the cluster, and has claimed the replica without a failover.
func (m Marker) belongsToSuccessor(cluster string) bool {
	return m.HasPredecessor(cluster) && m.Failover == nil && m.FailoverFrom(cluster) == nil
}

// isRecent reports whether the owner has not missed a heartbeat yet.
func (m Marker) isRecent() bool { return time.Since(m.Written) < takeoverAfter+m.Idle }

// Moment is a point in the cluster's history. The zero value means none.
type Moment struct {
	Index uint64    `json:"index"`
	Time  time.Time `json:"time"`
}

// HeldDeletion describes the layers that became unneeded up to the log index Through.
type HeldDeletion struct {
	Layers  int64  `json:"layers"`
	Bytes   int64  `json:"bytes"`
	Through uint64 `json:"through"`
}

// ReadMarker returns a replica's marker and its version. It returns blobs.ErrNotFound if there is none.
func ReadMarker(ctx context.Context, objects blobs.Objects) (m Marker, version string, err error) {
	body, version, err := objects.Get(ctx, MarkerName)
	if err != nil {
		return m, "", fmt.Errorf("read the replica's ownership marker: %w", err)
	}
	if err := json.Unmarshal(body, &m); err != nil || m.Owner.Cluster == "" || m.ID == "" {
		return Marker{}, "", fmt.Errorf("the replica's ownership marker %s is invalid: %w", MarkerName, blobs.ErrCorrupt)
	}
	return m, version, nil
}

// Write replaces the given version of the marker, or creates the marker if version is empty. It returns the new version.
func (m Marker) Write(ctx context.Context, objects blobs.Objects, version string) (string, error) {
	m.Owner.Turn = rand.Text() // no version may recur
	return m.put(ctx, objects, version)
}

// put is Write for a marker that already has a new Owner.Turn.
func (m Marker) put(ctx context.Context, objects blobs.Objects, version string) (string, error) {
	body, err := json.Marshal(m)
	switch {
	case err != nil:
	case version == "":
		version, err = objects.PutIfAbsent(ctx, MarkerName, body)
	default:
		version, err = objects.PutIfMatch(ctx, MarkerName, body, version)
	}
	if err != nil {
		return "", fmt.Errorf("write the replica's ownership marker: %w", err)
	}
	return version, nil
}

// readMarker reads the marker, and records the result for Status. See Store.Prepare for create. It returns an error other than
// blobs.ErrNotFound if the replica is a primary store.
func (r *Replica) readMarker(ctx context.Context, create bool) (m Marker, version string, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if prepare := r.cfg.Replica.Prepare; prepare != nil {
		err = prepare(create)
	}
	if err == nil {
		err = r.checkNotPrimary(ctx)
	}
	if err == nil {
		m, version, err = ReadMarker(ctx, r.cfg.Replica.Objects)
		if errors.Is(err, blobs.ErrCorrupt) {
			err = fmt.Errorf("%w: %w", err, errDamagedMarker)
		}
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		r.recordMarker(m, err)
	}
	return m, version, err
}

// claim returns the marker and its version if this cluster may use the replica. isNew allows it to create a missing marker,
// and takeOver to replace that of a predecessor. Only an operator's command sets takeOver (REPLICA-4).
func (r *Replica) claim(ctx context.Context, system *metav1.System, isNew, takeOver bool) (Marker, string, error) {
	self := owner.OwnershipOf(system)
	m, version, err := r.readMarker(ctx, isNew)
	if errors.Is(err, blobs.ErrNotFound) {
		err = r.checkMayCreateMarker(ctx, isNew)
	}
	if err == nil && r.cfg.NotNewer != nil {
		err = r.cfg.NotNewer(ctx)
	}
	if err != nil {
		return m, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := owner.CheckProtection(ctx, r.cfg.Replica.Objects, version); err != nil {
		return m, "", explainUnsupported(err)
	}
	ours := m.Owner.Same(self)
	takesBack := takeOver && m.belongsToSuccessor(self.Cluster)
	switch {
	case ours && strings.HasPrefix(m.ID, r.idPrefix()):
		return m, version, nil
	case ours: // The new ID records the location.
	case version == "", m.Owner.PassesTo(self), takeOver && m.Owner.Cluster == self.Cluster:
		m = Marker{Predecessors: m.Predecessors, Origin: m.Origin} // The progress refers to another log.
	case takesBack: // The successor's backups and layers stay, because it may be no drill.
		own := slices.IndexFunc(m.Predecessors, func(o owner.Ownership) bool { return o.Cluster == self.Cluster })
		m = Marker{Predecessors: m.Predecessors[:own], Origin: m.Origin}
	case !m.belongsToPredecessor(system):
		return m, "", foreignError(m)
	case !takeOver:
		return m, "", errNotClaimed
	default:
		all := append(m.Predecessors, owner.Ownership{Cluster: m.Owner.Cluster, Epoch: m.Owner.Epoch})
		m = Marker{Predecessors: all[max(0, len(all)-maxPredecessors):], Origin: m.Origin}
	}
	// A restored or recovered copy of a cluster that is still running does not own the primary store.
	if !ours && (system.GetIncarnation() > 1 || takesBack) {
		if err := r.cfg.Owns(ctx); err != nil {
			return m, "", fmt.Errorf("this cluster does not claim the replica, because it does not own the primary store: %w", err)
		}
	}
	m.Owner, m.ID, m.Written = self, r.newID(), time.Now()
	m.Idle = 0
	version, err = m.Write(ctx, r.cfg.Replica.Objects, version)
	return m, version, explainUnsupported(err)
}

// checkMayCreateMarker returns an error if a replica without a marker may be an empty mount point, or the lost primary store.
func (r *Replica) checkMayCreateMarker(ctx context.Context, isNew bool) error {
	if !isNew {
		if err := r.view(ctx, meta.Read{}, r.checkMayLackMarker); err != nil {
			return err
		}
	}
	if err := r.cfg.Admit(ctx); err != nil {
		return fmt.Errorf("correct the primary store first: %w", err)
	}
	return nil
}

func explainUnsupported(err error) error {
	if errors.Is(err, blobs.ErrUnsupported) {
		return fmt.Errorf("the replica needs a store with conditional writes: %w", err)
	}
	return err
}

func foreignError(m Marker) error {
	return fmt.Errorf("the replica belongs to cluster %.64q, incarnation %d (according to %s): "+
		"nothing is copied to it or deleted from it. "+
		"Choose another bucket or directory, or delete that object if the other cluster no longer exists",
		m.Owner.Cluster, m.Owner.Incarnation, MarkerName)
}

var (
	errIsPrimary     = errors.New("the replica is the primary store")
	errDamagedMarker = errors.New("if no other cluster uses that store, run `pontoon storage claim-replica`")
	errNotClaimed    = errors.New("the replica belongs to the cluster from before the restore or recovery, and nothing is copied to it. " +
		"If that cluster is permanently gone, run `pontoon storage claim-replica`")
)

// checkNotPrimary returns an error if the replica has the marker of a primary store. The configuration cannot detect two
// names for one location, or a restored cluster that has taken the replica as its primary store.
func (r *Replica) checkNotPrimary(ctx context.Context) error {
	cluster, _, err := owner.MarkIn(r.cfg.Replica.Objects, r.cfg.Log).Owner(ctx)
	if err != nil {
		return fmt.Errorf("access the replica: %w", err)
	}
	if cluster == "" {
		return nil
	}
	if err := r.explainOwnMarker(ctx, cluster); err != nil {
		return err
	}
	return fmt.Errorf("%w of cluster %.64q, or a copy of it (according to %s): nothing is copied to it or deleted from it. "+
		"Choose another bucket or directory", errIsPrimary, cluster, owner.MarkName)
}
