package replica

import (
	"context"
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

const (
	// failoverOwner is the owner in the marker after a failover. No cluster has this ID, so none uses the store as its replica.
	failoverOwner = "failover"
	// FailoverCause starts the cause of the pause after a failover (meta.View.Outdated). It must never change.
	FailoverCause  = "its standby site has taken over: push to that site"
	failoverReason = "this cluster is read-only, because " + FailoverCause
	// maxFailoverWrites limits the attempts to write the marker while the leader is writing it too.
	maxFailoverWrites = 20
)

// ErrFailedOver is returned by TakeMarker if a failover has already begun.
var ErrFailedOver = errors.New("a failover has already begun")

// Failover records that a standby site has taken a replica.
type Failover struct {
	// From is the cluster that owned the replica. Node is the name of the standby node.
	From owner.Ownership `json:"from"`
	Node string          `json:"node"`
	Time time.Time       `json:"time"`
}

// Source returns the cluster to whose backups the marker's progress refers.
func (m Marker) Source() owner.Ownership {
	if m.Failover != nil {
		return m.Failover.From
	}
	return m.Owner
}

// TakeMarker takes a replica from its cluster, for a failover on the named node (REPLICA-7). It returns the marker, whose
// progress is now final. Unless force is set, only one call succeeds.
func TakeMarker(ctx context.Context, objects blobs.Objects, node string, force bool) (Marker, error) {
	own := Failover{Node: node, Time: time.Now().UTC()}
	for attempt := 1; ; attempt++ {
		m, version, err := ReadMarker(ctx, objects)
		switch f := m.Failover; {
		case err != nil:
			return m, err
		case f != nil && f.Node == node && f.Time.Equal(own.Time): // An earlier attempt succeeded, but its response was lost.
			return m, nil
		case f != nil && !force:
			return m, fmt.Errorf("%w, on node %.64q at %s", ErrFailedOver, f.Node, f.Time.Format(time.RFC3339))
		}
		own.From = m.Source()
		m.Owner, m.Failover = owner.Ownership{Cluster: failoverOwner}, &own
		_, err = m.Write(ctx, objects, version)
		if attempt == maxFailoverWrites || (!errors.Is(err, blobs.ErrChanged) && !errors.Is(err, blobs.ErrUnavailable)) {
			return m, err
		}
	}
}

// replaceFailoverMarker lets the cluster claim its old primary store as the replica, if it got that store in a failover. The new
// marker has no progress and no heartbeat, so the claim starts a comparison.
func (r *Replica) replaceFailoverMarker(ctx context.Context, self owner.Ownership) error {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	m, version, err := ReadMarker(ctx, r.cfg.Replica.Objects)
	if errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt) {
		return nil
	}
	if err == nil && m.Failover != nil {
		_, err = Marker{Owner: self, ID: job.NewID(), Origin: m.Failover}.Write(ctx, r.cfg.Replica.Objects, version)
	}
	return err
}

// FailoverFrom returns the failover that has replaced a cluster, or nil if the marker records none.
func (m Marker) FailoverFrom(cluster string) *Failover {
	for _, f := range []*Failover{m.Failover, m.Origin} {
		if f != nil && f.From.Cluster == cluster {
			return f
		}
	}
	return nil
}

// FailedOverTo reports whether a failover from the lineage of system has led to holder, the cluster that now has the replica as its
// primary store. It is false if system is or continues holder.
func (m Marker) FailedOverTo(holder string, system *metav1.System) bool {
	return m.Failover != nil && holder != "" && meta.InLineage(system, m.Failover.From.Cluster) && !meta.InLineage(system, holder)
}

// hasFailoverFreeze reports whether freezeIfFailedOver has frozen the cluster.
func hasFailoverFreeze(v *meta.View) (bool, error) {
	cause, _ := v.Outdated()
	_, err := v.Paused()
	return strings.HasPrefix(cause, FailoverCause), err
}

// freezeIfFailedOver pauses the cluster if a standby site has taken the replica from this cluster (REPLICA-7). It then
// returns an error that says so. In all other cases it returns claimErr.
func (r *Replica) freezeIfFailedOver(ctx context.Context, system *metav1.System, claimErr error) error {
	readCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	m, _, err := ReadMarker(readCtx, r.cfg.Replica.Objects) // not readMarker, which rejects a primary store
	failover := m.FailoverFrom(system.GetClusterId())
	if err != nil || failover == nil {
		return claimErr
	}
	frozen := false
	err = r.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
		frozen, err = hasFailoverFreeze(v)
		return err
	})
	if err == nil && !frozen {
		err = propose(ctx, r.cfg.Ledger, meta.PauseOutdated(FailoverCause, int64(time.Since(failover.Time))))
	}
	if err != nil {
		return fmt.Errorf("freeze all repositories after the failover to the standby site: %w", err)
	}
	return fmt.Errorf("the standby node %.64q took over at %s: "+
		"all repositories are frozen, and nothing is copied to the replica or deleted from it",
		failover.Node, failover.Time.Format(time.RFC3339))
}
