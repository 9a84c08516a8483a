package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxCountedCopies limits Status.Pending.
	maxCountedCopies = 10_000
	// statusTimeout is how long Status waits for the replica.
	statusTimeout = 5 * time.Second
	// maxLag is how far the replica may be behind before Check fails.
	maxLag = 15 * time.Minute
)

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

var errAhead = errors.New("the replica has a newer state than this cluster: see `pontoon status`")

// Status reads the marker and returns the current status.
func (r *Replica) Status(ctx context.Context) Status {
	readCtx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_, _, _ = r.readMarker(readCtx, false) // readMarker records its result.
	s := r.LastStatus(ctx)
	checkReached := func(v *meta.View) error {
		if s.Complete.Index > v.Index() {
			return errAhead
		}
		return nil
	}
	err := r.view(ctx, meta.Read{Local: true}, checkReached)
	if err != nil { // This node may only be behind the leader.
		err = r.view(readCtx, meta.Read{}, checkReached)
	}
	if errors.Is(err, errAhead) {
		s.Complete, s.Problems = Moment{}, append(s.Problems, err.Error())
	}
	return s
}

// Notices returns the problems of s with their origins. node is the name of this node.
func (r *Replica) Notices(s Status, node string) (out []*adminv1.Notice) {
	marker, _ := r.lastMarker() // The error is among the problems.
	for _, text := range s.Problems {
		origin := &adminv1.ProblemOrigin{Node: node}
		switch step := slices.Index(marker.Problems, text); {
		case text == errAhead.Error(): // No job reports it.
		case strings.HasPrefix(text, outdatedPrefix):
			origin.Ids = []string{"outdated"}
		case step > 0: // Only the job's first problem is printed, so further steps keep their own lines.
		case step == 0:
			origin.Ids = []string{"replica"}
		case len(marker.Problems) > 0: // The leader's job has a different problem.
			origin.Ids = []string{"replica-watch"}
		default:
			origin.Ids = []string{"replica", "replica-watch"}
		}
		out = append(out, &adminv1.Notice{Text: text, Origin: origin})
	}
	return out
}

// LastStatus returns the status according to the marker that was last read. It does not contact the replica.
func (r *Replica) LastStatus(ctx context.Context) Status { return r.status(ctx, maxCountedCopies) }

// Check is a health check. It fails if LastStatus has problems, a deletion is held, or the replica is far behind.
func (r *Replica) Check(ctx context.Context) error {
	err := errors.Join(r.problems(ctx)...)
	if err == nil {
		return nil
	}
	return errors.New(strings.ReplaceAll(err.Error(), "\n", "; "))
}

// jobProblem returns the problems of Check as joined errors. Waiting for an upgrade or the end of a pause is not a problem.
func (r *Replica) jobProblem(ctx context.Context) error {
	if !r.isStartable(ctx) {
		return nil
	}
	marker, _ := r.lastMarker() // The error is among the problems.
	isReportedByLeader := func(problem error) bool { return slices.Contains(marker.Problems, problem.Error()) }
	return errors.Join(slices.DeleteFunc(r.problems(ctx), isReportedByLeader)...)
}

func (r *Replica) isStartable(ctx context.Context) bool {
	return r.view(ctx, meta.Read{Local: true}, checkStartable) == nil
}

func (r *Replica) problems(ctx context.Context) (all []error) {
	s := r.status(ctx, 1)
	for _, problem := range s.Problems {
		all = append(all, errors.New(problem))
	}
	if s.Held.Layers > 0 {
		err := fmt.Errorf("the deletion of %d layers waits for approval: see `pontoon storage status`", s.Held.Layers)
		all = append(all, health.Identify(err, "deletion-held", ""))
	}
	if lag := time.Since(s.Complete.Time); s.Complete.Index > 0 && lag > maxLag {
		all = append(all, fmt.Errorf("the replica is %v behind: see `pontoon storage status`", lag.Round(time.Minute)))
	}
	return all
}

// recordMarker records the result of reading or writing the marker. After an outage, the last marker remains known.
func (r *Replica) recordMarker(m Marker, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	missing := errors.Is(err, blobs.ErrNotFound)
	if missing && !errors.Is(r.markerErr, blobs.ErrNotFound) {
		r.missingSince = time.Now()
	}
	if missing || errors.Is(err, blobs.ErrCorrupt) || (err == nil && m.Written.Before(r.marker.Written)) {
		r.markerSuspect.Store(true)
	}
	r.markerErr = err
	if err == nil || missing {
		r.marker = m
	}
}

// reportLead records the result of the leader's work, which continues at the time next.
func (r *Replica) reportLead(ctx context.Context, err error, next time.Time) {
	r.recordLeadError(err)
	health.Done(ctx, err, next)
}

func (r *Replica) lacksMarker() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return errors.Is(r.markerErr, blobs.ErrNotFound)
}

func (r *Replica) recordLeadError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leadErr = err
}

// lastMarker returns the last known marker, and the error that prevents this node from reading or writing it.
func (r *Replica) lastMarker() (Marker, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case !errors.Is(r.markerErr, blobs.ErrNotFound):
		return r.marker, cmp.Or(r.markerErr, r.leadErr)
	case r.leadErr == nil && time.Since(r.missingSince) > heartbeatInterval:
		return r.marker, errors.New("the leader has not started to fill the replica: " + checkLeader)
	}
	return r.marker, r.leadErr
}

// swapProblems returns the errors that this node knows of during a swap, in which the markers do not match the roles.
func (r *Replica) swapProblems() (problems []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leadErr != nil && !errors.Is(r.leadErr, errIsPrimary) {
		problems = append(problems, r.leadErr.Error())
	}
	if err := r.markerErr; err != nil && !errors.Is(err, errIsPrimary) && !errors.Is(err, blobs.ErrNotFound) {
		problems = append(problems, err.Error())
	}
	return problems
}

const checkLeader = "check that it has the same replica configured, and run `pontoon storage status` there"

// status counts at most maxPending queued layers.
func (r *Replica) status(ctx context.Context, maxPending int) Status {
	marker, markerErr := r.lastMarker()
	s := Status{CopiedBytes: r.copiedBytes.Load(), Fallbacks: r.fallbacks.Load(), Repairs: r.repairs.Load()}
	err := r.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		if err := checkStartable(v); err != nil {
			return err
		}
		var after *metav1.ReplicaCopy
		for more := true; more && s.Pending < maxPending; {
			page, hasMore, err := v.ReplicaCopies(after, min(pageSize, maxPending))
			if err != nil {
				return err
			}
			s.Pending, more = s.Pending+len(page), hasMore
			if more {
				after = page[len(page)-1]
			}
		}
		system, _ := v.System() // checkStartable has read it.
		roles, err := v.StoreRoles()
		switch {
		case err != nil:
			return err
		case isSwapping(roles):
			if !roles.GetFinishing() {
				s.Complete, s.Held = marker.Complete, marker.Held
			}
			s.Problems = r.swapProblems()
			return nil
		case marker.ID == "" && r.lacksMarker():
			return cmp.Or(r.checkMayLackMarker(v), markerErr)
		case marker.ID == "":
			return markerErr
		case marker.Owner.PassesTo(owner.OwnershipOf(system)):
			return cmp.Or(markerErr, errors.New("the leader has not taken the replica over since the recovery: "+checkLeader))
		case marker.belongsToPredecessor(system):
			return cmp.Or(markerErr, errNotClaimed)
		case !marker.Owner.Same(owner.OwnershipOf(system)):
			return foreignError(marker)
		}
		s.Complete, s.Held, s.Problems = marker.Complete, marker.Held, slices.Clone(marker.Problems)
		if lacks, err := lacksOldLayer(v); err != nil || lacks { // A full replica cannot record this in its marker.
			s.Complete = Moment{}
			return cmp.Or(err, markerErr)
		}
		if age := time.Since(marker.Written); markerErr == nil && age > staleAfter+marker.Idle {
			return fmt.Errorf("the leader has not updated the replica for %v: %s", age.Round(time.Second), checkLeader)
		}
		if s.Complete.Index < v.Index() && r.onlyTicksAfter(s.Complete) {
			s.Complete.Index = v.Index() // The marker of an idle cluster includes the ticks only with the next heartbeat.
		}
		if markerErr == nil && s.Complete.Index == v.Index() {
			s.Complete.Time = time.Now() // Nothing has changed since.
		}
		return markerErr
	})
	if err != nil {
		s.Problems = slices.Insert(s.Problems, 0, err.Error())
	}
	return s
}

// onlyTicksAfter reports whether the log has grown since m, but only by clock ticks, which a restore does not need.
func (r *Replica) onlyTicksAfter(m Moment) bool {
	return m.Index > 0 && r.cfg.OnlyTicksAfter != nil && r.cfg.OnlyTicksAfter(m.Index)
}

// lacksOldLayer reports whether a layer that was found missing or damaged in the replica has not been copied yet.
func lacksOldLayer(v *meta.View) (bool, error) {
	oldest, _, err := v.ReplicaCopies(nil, 1)
	return len(oldest) > 0 && oldest[0].GetIndex() == 0, err
}
