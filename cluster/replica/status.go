package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
)

// maxCountedCopies limits Status.Pending.
const maxCountedCopies = 10_000

// Status is the state of the replica, as one node knows it.
type Status struct {
	// Complete is the moment up to which the replica is complete (REPLICA-1).
	Complete Moment
	// Pending counts the layers that wait to be copied, up to 10,000.
	Pending int
	Held    HeldDeletion
	// Problems explains why the replica does not advance.
	Problems []string
	// CopiedBytes, Fallbacks and Repairs count the bytes that this node has copied to the replica, the reads that it has
	// served from the replica, and the layers that it has repaired in the primary store.
	CopiedBytes, Fallbacks, Repairs int64
}

// Status reads the marker and returns the current status.
func (r *Replica) Status(ctx context.Context) Status {
	s := r.status(ctx, func() { _, _, _ = r.readMarker(ctx, false) }) // readMarker records its result.
	if errors.Is(r.lastMarkerError(), blobs.ErrNotFound) || len(s.Problems) > 0 {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		_ = r.view(ctx, meta.Read{Local: true}, func(v *meta.View) error { // status has reported an unreadable state.
			system, err := v.System()
			if err := r.checkNotPrimary(ctx, owner.OwnershipOf(system)); err != nil && !errors.Is(err, blobs.ErrUnavailable) {
				s.Problems = append([]string{err.Error()}, s.Problems...)
			}
			return err
		})
	}
	return s
}

// LastStatus returns the status according to the marker that was last read. It does not contact the replica.
func (r *Replica) LastStatus(ctx context.Context) Status { return r.status(ctx, func() {}) }

// Check is a health check. It returns the problems of LastStatus.
func (r *Replica) Check(ctx context.Context) error {
	var problems []error
	for _, p := range r.LastStatus(ctx).Problems {
		problems = append(problems, errors.New(p))
	}
	return errors.Join(problems...)
}

func (r *Replica) lastMarkerError() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.markerErr
}

func (r *Replica) status(ctx context.Context, refresh func()) Status {
	refresh()
	r.mu.Lock()
	marker, markerErr := r.marker, r.markerErr
	r.mu.Unlock()
	s := Status{CopiedBytes: r.copiedBytes.Load(), Fallbacks: r.fallbacks.Load(), Repairs: r.repairs.Load()}
	if markerErr != nil && !errors.Is(markerErr, blobs.ErrNotFound) {
		s.Problems = append(s.Problems, markerErr.Error())
	}
	err := r.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		if err := checkStartable(v); err != nil {
			return err
		}
		copies, _, err := v.ReplicaCopies(nil, maxCountedCopies)
		s.Pending = len(copies)
		system, _ := v.System() // checkStartable has read it.
		switch {
		case err != nil || marker.ID == "":
			return err
		case !marker.Owner.Same(owner.OwnershipOf(system)):
			return foreignError(marker)
		}
		s.Complete, s.Held, s.Problems = marker.Complete, marker.Held, append(s.Problems, marker.Problems...)
		if age := time.Since(marker.Written); markerErr == nil && age > 4*heartbeatInterval {
			return fmt.Errorf("the leader has not updated the replica for %v: check that it has the same replica configured, and see its log", age.Round(time.Second))
		}
		if markerErr == nil && s.Complete.Index >= v.Index() {
			s.Complete.Time = time.Now() // Nothing has changed since.
		}
		return nil
	})
	if err != nil {
		s.Problems = append(s.Problems, err.Error())
	}
	return s
}
