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

// troubleMost bounds Cycle.trouble, in bytes.
const troubleMost = 500

// turn is one collector's work on one cycle.
//
//	UNTAGGED ──► MARK ──► SWEEP ──► ORPHANS ──► done | troubled
//
// Each phase is a loop of small steps: look, act, record. What acts is a command that Apply decides again, or a delete of
// keys that nobody can use again (CLUSTER-3); so a step may be done twice, or by two. A record names the revision of the one
// before it: of two collectors one is refused and reads the cycle again, and nothing is counted twice.
type turn struct {
	*Collector
	// row is the cycle as of the last record that the ledger accepted; its counts are not kept up.
	row *metav1.Cycle
	// troubled says whether anything was left for the next cycle; warned is the last phase for which the log heard of it.
	troubled bool
	warned   metav1.CyclePhase
	// refused is how many keys in a row the store did not let go.
	refused int

	// What the next record will say.
	count   *metav1.CycleCount
	kept    *metav1.CycleKept
	trouble string
	// recorded is when the last record was made.
	recorded time.Time
	rhythm   pace.Rhythm
	// took is how long each phase has lasted on this node.
	took map[metav1.CyclePhase]time.Duration
}

// run does what is left of the cycle.
func (t *turn) run(ctx context.Context) error {
	id := t.row.GetBegun().GetIndex()
	t.clear()
	t.took = map[metav1.CyclePhase]time.Duration{}
	for t.row.GetOutcome() == metav1.CycleOutcome_CYCLE_OUTCOME_UNSPECIFIED {
		phase, began := t.row.GetPhase(), time.Now()
		t.cfg.Watcher.Running(phase)
		t.refused = 0
		if err := t.phase(ctx); err != nil {
			return fmt.Errorf("cycle %d, %s: %w", id, t.row.GetPhase(), err)
		}
		t.took[phase] = time.Since(began)
	}
	return t.report(ctx, id)
}

func (t *turn) phase(ctx context.Context) error {
	switch t.row.GetPhase() {
	case metav1.CyclePhase_CYCLE_PHASE_UNSPECIFIED, metav1.CyclePhase_CYCLE_PHASE_UNTAGGED:
		return t.untagged(ctx)
	case metav1.CyclePhase_CYCLE_PHASE_MARK:
		return t.mark(ctx)
	case metav1.CyclePhase_CYCLE_PHASE_SWEEP:
		return t.sweep(ctx)
	case metav1.CyclePhase_CYCLE_PHASE_ORPHANS:
		return t.orphans(ctx)
	}
	return errors.New("this release of Pontoon does not support the phase: a newer release must continue the cycle")
}

// report tells of a cycle that ended, as the ledger has it.
func (t *turn) report(ctx context.Context, id uint64) error {
	s, err := t.situation(ctx)
	if err != nil {
		return fmt.Errorf("cycle %d ended: %w", id, err)
	}
	if s.last.GetBegun().GetIndex() != id {
		return nil // another one has ended since
	}
	n, kept := s.last.GetCount(), s.last.GetKept()
	t.cfg.Log.Info("garbage collection: cycle finished", "cycle", id, "outcome", s.last.GetOutcome().String(),
		"untagged", n.GetUntaggedManifests(), "condemned", n.GetCondemnedBlobs(), "deleted", n.GetDeletedKeys(),
		"orphans", n.GetOrphanKeys(), "bytes", n.GetDeletedBytes()+n.GetOrphanBytes(), "failed", n.GetFailed(),
		"kept", kept.GetKeys(), "kept_bytes", kept.GetBytes(), "trouble", s.last.GetTrouble(),
		"untagged_took", t.took[metav1.CyclePhase_CYCLE_PHASE_UNTAGGED], "mark_took", t.took[metav1.CyclePhase_CYCLE_PHASE_MARK],
		"sweep_took", t.took[metav1.CyclePhase_CYCLE_PHASE_SWEEP], "orphans_took", t.took[metav1.CyclePhase_CYCLE_PHASE_ORPHANS])
	t.cfg.Watcher.Ended(s.last)
	return nil
}

// place is where a phase goes on. Of its fields a phase uses what it needs.
type place struct {
	Repository string `json:"repository,omitempty"`
	Digest     string `json:"digest,omitempty"`
	// Epoch and Multiparts say which listing of the orphans phase is next, Key where.
	Epoch      string `json:"epoch,omitempty"`
	Multiparts bool   `json:"multiparts,omitempty"`
	Key        []byte `json:"key,omitempty"` // as bytes: so the bound of a cursor holds for every key
}

// place reads the cursor. One that this release does not understand is the beginning: every step may be done again.
func (t *turn) place() (p place) {
	if raw := t.row.GetCursor(); len(raw) > 0 {
		if err := json.Unmarshal(raw, &p); err != nil {
			t.cfg.Log.Info("garbage collection: the cursor was written by another release; restarting the phase", "error", err)
			return place{}
		}
	}
	return p
}

// digest is the place of a phase that goes by digest.
func (p place) digest() meta.Digest {
	d, err := meta.ParseDigest(p.Digest)
	if err != nil {
		return "" // the beginning
	}
	return d
}

// record says how far the phase has come.
func (t *turn) record(ctx context.Context, p place) error {
	cursor, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("encode the cursor: %w", err)
	}
	return t.advance(ctx, &metav1.AdvanceCycle{Phase: t.row.GetPhase(), Cursor: cursor})
}

// recordNow and then: when the last record is old enough.
func (t *turn) recordNowAndThen(ctx context.Context, p place) error {
	if time.Since(t.recorded) < t.sizes.record {
		return nil
	}
	return t.record(ctx, p)
}

// next ends the phase.
func (t *turn) next(ctx context.Context, phase metav1.CyclePhase) error {
	return t.advance(ctx, &metav1.AdvanceCycle{Phase: phase})
}

// end ends the cycle.
func (t *turn) end(ctx context.Context) error {
	outcome := metav1.CycleOutcome_CYCLE_OUTCOME_DONE
	if t.troubled {
		outcome = metav1.CycleOutcome_CYCLE_OUTCOME_TROUBLED
	}
	return t.advance(ctx, &metav1.AdvanceCycle{Phase: t.row.GetPhase(), Outcome: outcome})
}

// advance proposes a record. If its outcome stays unknown the cycle is read again, and shows it.
func (t *turn) advance(ctx context.Context, c *metav1.AdvanceCycle) error {
	c.Cycle, c.Revision = t.row.GetBegun().GetIndex(), t.row.GetRevision()
	c.Count, c.Kept, c.Trouble = t.count, t.kept, t.trouble
	result, err := t.propose(ctx, &metav1.Command{Kind: &metav1.Command_AdvanceCycle{AdvanceCycle: c}})
	if err != nil {
		return fmt.Errorf("record progress: %w", err)
	}
	t.row.Revision, t.row.Phase, t.row.Cursor, t.row.Outcome = result.GetIndex(), c.GetPhase(), c.GetCursor(), c.GetOutcome()
	if c.GetKept() != nil {
		t.row.Kept = proto.CloneOf(c.GetKept())
	}
	t.clear()
	return nil
}

func (t *turn) clear() {
	t.count, t.kept, t.trouble = &metav1.CycleCount{}, nil, ""
	t.recorded, t.rhythm = time.Now(), newRhythm()
}

// fail notes what must be left for the next cycle; the log hears of the first in each phase.
func (t *turn) fail(what string, err error) {
	if t.warned != t.row.GetPhase() {
		t.warned = t.row.GetPhase()
		t.cfg.Log.Warn("garbage collection: some work is left for the next cycle",
			"cycle", t.row.GetBegun().GetIndex(), "phase", t.row.GetPhase().String(), "what", what, "error", err)
	}
	t.troubled = true
	t.trouble = clip(fmt.Sprintf("%s: %v", what, err))
}

// refuses counts the keys that a store did not let go, and says whether it should be left alone for the rest of the
// phase: it asks to slow down, or refuses as many in a row as make a page.
func (t *turn) refuses(asked, gone int, err error) bool {
	t.count.Failed += int64(asked - gone)
	if gone > 0 {
		t.refused = 0
	}
	t.refused += asked - gone
	return unavailable(err) || t.refused >= t.sizes.page
}

// clip makes a text one line of at most troubleMost bytes.
func clip(s string) string {
	return units.Truncate(strings.ReplaceAll(s, "\n", "; "), troubleMost)
}

func (t *turn) rest(ctx context.Context) error { return t.rhythm.Rest(ctx) }

// newRhythm rests after each step that is no scan for as long as that was, so that pushes have at least half of the node.
func newRhythm() pace.Rhythm {
	return pace.Rhythm{Times: 1, Most: restMost, Begun: time.Now()}
}

// decide proposes what Apply decides again. A refusal of the command as such is trouble, and no reason to stop. Pushes wait
// while it is applied, so it rests for as long as that took.
func (t *turn) decide(ctx context.Context, what string, c *metav1.Command) (*metav1.Result, error) {
	began := time.Now()
	result, err := t.propose(ctx, c)
	if err == nil {
		pace.Sleep(ctx, min(time.Since(began), restMost))
		return result, nil
	}
	if passing(err) {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	t.fail(what, err)
	return nil, nil
}
