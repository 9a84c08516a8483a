package gc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxTroubleBytes limits the length of Cycle.trouble.
const maxTroubleBytes = 500

// cycleRun is one collector's execution of one cycle.
//
//	UNTAGGED ──► MARK ──► SWEEP ──► ORPHANS ──► done | troubled
//
// Each phase repeats a small step: read, act, and save a checkpoint. An action is either a command whose conditions Apply
// checks again, or a delete of keys that can never be reused. A step may therefore run twice, or on two nodes
// (CLUSTER-3). Each checkpoint carries the revision of the previous one. If two collectors race, one is rejected and
// reloads the cycle, so nothing is counted twice.
type cycleRun struct {
	*Collector
	// row is the cycle as of the last accepted checkpoint. Its counts are not kept up to date.
	row *metav1.Cycle
	// troubled is true if any work was left for the next cycle. warnedPhase is the last phase in which that was logged.
	troubled    bool
	warnedPhase metav1.CyclePhase
	// failedInARow is the number of consecutive keys that the store failed to delete.
	failedInARow int

	// The contents of the next checkpoint.
	count          *metav1.CycleCount
	kept           *metav1.CycleKept
	trouble        string
	lastCheckpoint time.Time
	rhythm         pace.Rhythm
	// took is the duration of each phase on this node.
	took map[metav1.CyclePhase]time.Duration
}

// run executes the remaining phases of the cycle.
func (r *cycleRun) run(ctx context.Context) error {
	id := r.row.GetBegun().GetIndex()
	r.resetCheckpoint()
	r.took = map[metav1.CyclePhase]time.Duration{}
	for r.row.GetOutcome() == metav1.CycleOutcome_CYCLE_OUTCOME_UNSPECIFIED {
		phase, began := r.row.GetPhase(), time.Now()
		r.cfg.Watcher.Running(phase)
		r.failedInARow = 0
		if err := r.runPhase(ctx); err != nil {
			return fmt.Errorf("cycle %d, %s: %w", id, r.row.GetPhase(), err)
		}
		r.took[phase] = time.Since(began)
	}
	return r.report(ctx, id)
}

func (r *cycleRun) runPhase(ctx context.Context) error {
	switch r.row.GetPhase() {
	case metav1.CyclePhase_CYCLE_PHASE_UNSPECIFIED, metav1.CyclePhase_CYCLE_PHASE_UNTAGGED:
		return r.runUntagged(ctx)
	case metav1.CyclePhase_CYCLE_PHASE_MARK:
		return r.runMark(ctx)
	case metav1.CyclePhase_CYCLE_PHASE_SWEEP:
		return r.runSweep(ctx)
	case metav1.CyclePhase_CYCLE_PHASE_ORPHANS:
		return r.runOrphans(ctx)
	}
	return errors.New("this release of Pontoon does not support the phase: a newer release must continue the cycle")
}

// report reads the finished cycle from the metadata, logs it and passes it to the Watcher.
func (r *cycleRun) report(ctx context.Context, id uint64) error {
	s, err := r.readState(ctx)
	if err != nil {
		return fmt.Errorf("cycle %d ended: %w", id, err)
	}
	if s.last.GetBegun().GetIndex() != id {
		return nil // A later cycle has already finished.
	}
	n, kept := s.last.GetCount(), s.last.GetKept()
	r.cfg.Log.Info("garbage collection: cycle finished", "cycle", id, "outcome", s.last.GetOutcome().String(),
		"untagged", n.GetUntaggedManifests(), "condemned", n.GetCondemnedBlobs(), "deleted", n.GetDeletedKeys(),
		"orphans", n.GetOrphanKeys(), "bytes", n.GetDeletedBytes()+n.GetOrphanBytes(), "failed", n.GetFailed(),
		"kept", kept.GetKeys(), "kept_bytes", kept.GetBytes(), "trouble", s.last.GetTrouble(),
		"untagged_took", r.took[metav1.CyclePhase_CYCLE_PHASE_UNTAGGED], "mark_took", r.took[metav1.CyclePhase_CYCLE_PHASE_MARK],
		"sweep_took", r.took[metav1.CyclePhase_CYCLE_PHASE_SWEEP], "orphans_took", r.took[metav1.CyclePhase_CYCLE_PHASE_ORPHANS])
	r.cfg.Watcher.Ended(s.last)
	return nil
}

// cursor is the position at which a phase resumes. Each phase uses only some of the fields.
type cursor struct {
	Repository string `json:"repository,omitempty"`
	Digest     string `json:"digest,omitempty"`
	// Region, Epoch and Multiparts select a listing of the orphans phase, and Key is the position in it.
	Region     string `json:"region,omitempty"`
	Epoch      string `json:"epoch,omitempty"`
	Multiparts bool   `json:"multiparts,omitempty"`
	Key        []byte `json:"key,omitempty"` // bytes, so that JSON escaping cannot exceed the cursor's size limit
}

// loadCursor decodes the cycle's cursor. If this release cannot decode it, the phase restarts, which is safe because
// every step can be repeated.
func (r *cycleRun) loadCursor() (p cursor) {
	if raw := r.row.GetCursor(); len(raw) > 0 {
		if err := json.Unmarshal(raw, &p); err != nil {
			r.cfg.Log.Info("garbage collection: the cursor was written by another release; restarting the phase", "error", err)
			return cursor{}
		}
	}
	return p
}

// digest returns the position of a phase that iterates in digest order.
func (c cursor) digest() meta.Digest {
	d, err := meta.ParseDigest(c.Digest)
	if err != nil {
		return "" // Start from the beginning.
	}
	return d
}

// checkpoint saves the position of the current phase.
func (r *cycleRun) checkpoint(ctx context.Context, p cursor) error {
	p.Region = r.region.Name
	encoded, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("encode the cursor: %w", err)
	}
	return r.advance(ctx, &metav1.AdvanceCycle{Phase: r.row.GetPhase(), Cursor: encoded})
}

// checkpointIfDue saves the position if the last checkpoint is older than the checkpoint interval.
func (r *cycleRun) checkpointIfDue(ctx context.Context, p cursor) error {
	if time.Since(r.lastCheckpoint) < r.limits.checkpointInterval {
		return nil
	}
	return r.checkpoint(ctx, p)
}

// enterPhase ends the current phase and starts the given one.
func (r *cycleRun) enterPhase(ctx context.Context, phase metav1.CyclePhase) error {
	return r.advance(ctx, &metav1.AdvanceCycle{Phase: phase})
}

// finish ends the cycle and records its outcome.
func (r *cycleRun) finish(ctx context.Context) error {
	outcome := metav1.CycleOutcome_CYCLE_OUTCOME_DONE
	if r.troubled {
		outcome = metav1.CycleOutcome_CYCLE_OUTCOME_TROUBLED
	}
	return r.advance(ctx, &metav1.AdvanceCycle{Phase: r.row.GetPhase(), Outcome: outcome})
}

// advance proposes a checkpoint. If the outcome of the proposal is unknown, the next attempt reloads the cycle and sees
// whether it was applied.
func (r *cycleRun) advance(ctx context.Context, c *metav1.AdvanceCycle) error {
	c.Cycle, c.Revision = r.row.GetBegun().GetIndex(), r.row.GetRevision()
	c.Count, c.Kept, c.Trouble = r.count, r.kept, r.trouble
	result, err := r.propose(ctx, &metav1.Command{Kind: &metav1.Command_AdvanceCycle{AdvanceCycle: c}})
	if err != nil {
		return fmt.Errorf("record progress: %w", err)
	}
	r.row.Revision, r.row.Phase, r.row.Cursor, r.row.Outcome = result.GetIndex(), c.GetPhase(), c.GetCursor(), c.GetOutcome()
	if c.GetKept() != nil {
		r.row.Kept = proto.CloneOf(c.GetKept())
	}
	r.resetCheckpoint()
	return nil
}

func (r *cycleRun) resetCheckpoint() {
	r.count, r.kept, r.trouble = &metav1.CycleCount{}, nil, ""
	r.lastCheckpoint, r.rhythm = time.Now(), newRhythm()
}

// recordTrouble notes work that is left for the next cycle. Only the first failure in each phase is logged.
func (r *cycleRun) recordTrouble(action string, err error) {
	action = r.inRegion(action)
	if r.warnedPhase != r.row.GetPhase() {
		r.warnedPhase = r.row.GetPhase()
		r.cfg.Log.Warn("garbage collection: some work is left for the next cycle",
			"cycle", r.row.GetBegun().GetIndex(), "phase", r.row.GetPhase().String(), "what", action, "error", err)
	}
	if !errors.Is(err, ErrNotOwner) && !errors.Is(err, ErrPostponed) {
		r.failedCycle.Store(r.row.GetBegun().GetIndex())
	}
	r.troubled = true
	r.trouble = truncateTrouble(fmt.Sprintf("%s: %v", action, err))
}

// countFailedDeletes counts the keys that the store did not delete, and reports whether to stop using the store for the
// rest of the phase. That is the case if the store is unavailable or throttling, or has rejected a page of consecutive
// keys.
func (r *cycleRun) countFailedDeletes(requested, deleted int, err error) bool {
	r.count.Failed += int64(requested - deleted)
	if deleted > 0 {
		r.failedInARow = 0
	}
	r.failedInARow += requested - deleted
	return isStoreUnavailable(err) || r.failedInARow >= r.limits.page
}

// truncateTrouble turns s into a single line of at most maxTroubleBytes.
func truncateTrouble(s string) string {
	return units.Truncate(strings.ReplaceAll(s, "\n", "; "), maxTroubleBytes)
}

func (r *cycleRun) pause(ctx context.Context) error { return r.rhythm.Rest(ctx) }

// newRhythm returns the pacing for steps other than scans. Each pause is as long as the step, up to maxPause, which
// leaves half of the node's time to pushes.
func newRhythm() pace.Rhythm {
	return pace.Rhythm{Times: 1, Most: maxPause, Begun: time.Now()}
}

// proposeAction proposes a command whose conditions Apply checks again. If the command is permanently rejected, it
// records trouble and returns nil, nil, so that the cycle continues. Pushes wait while a command is applied, so after a
// success it pauses for as long as the proposal took.
func (r *cycleRun) proposeAction(ctx context.Context, action string, c *metav1.Command) (*metav1.Result, error) {
	began := time.Now()
	result, err := r.propose(ctx, c)
	if err == nil {
		pace.Sleep(ctx, min(time.Since(began), maxPause))
		return result, nil
	}
	if isTransient(err) {
		return nil, fmt.Errorf("%s: %w", action, err)
	}
	r.recordTrouble(action, err)
	return nil, nil
}
