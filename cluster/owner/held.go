package owner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// HeldMark is the owner mark in the hands of one cluster: what gives its collector leave to delete (GC-9).
type HeldMark struct {
	Mark
	// we answers what the mark must say to be ours, from a linearizable read of the state.
	we func(context.Context) (Ownership, error)
	// proven is set once the store has refused a write whose condition did not hold, and taken one whose condition held;
	// unfit is why it can guard no mark, once that is known.
	proven atomic.Bool
	unfit  atomic.Pointer[error]
	// seen is the last look, for status and metrics. Nothing that deletes may believe it.
	seen atomic.Pointer[MarkSeen]
}

// MarkSeen is what one look at the mark found.
type MarkSeen struct {
	At time.Time
	// Of the mark, zero without one.
	Ownership Ownership
	version   string
	// Missing: the store was asked and has no mark.
	Missing  bool
	standing standing
	// Held is nil when deleting is allowed, and says why not otherwise.
	Held error
}

// ErrNotOwner says that the store is not this cluster's, or cannot say whose it is, so nothing may be deleted from it.
var ErrNotOwner = errors.New("the store's ownership marker does not belong to this cluster: nothing is deleted")

// markRounds bounds the rounds of a change of the mark that somebody else's keeps undoing.
const markRounds = 8

// NewHeldMark is the mark in a store as a cluster holds it, or does not. we answers what it must say to be ours.
func NewHeldMark(objects blobs.Objects, we func(context.Context) (Ownership, error), log *slog.Logger) *HeldMark {
	return &HeldMark{Mark: Mark{objects, log}, we: we}
}

// Raise is gc.Mark's: nil says that the store was this cluster's just now, and that its mark says so of sweptThrough. Keys
// condemned up to there may be deleted then, however late: whoever takes the mark afterwards was restored to a later
// point, or has looked for each of its layers (GC-9). It reads the mark each time, and writes it if it says less.
func (m *HeldMark) Raise(ctx context.Context, sweptThrough uint64) error {
	if err := m.Prove(ctx); err != nil {
		return err
	}
	var last error
	for range markRounds {
		s, err := m.Look(ctx)
		switch {
		case err != nil:
			return fmt.Errorf("check the ownership marker: %w", err)
		case s.Held != nil:
			return s.Held
		case s.standing == ours && s.Ownership.SweptThrough >= sweptThrough:
			return nil
		}
		taken, err := m.take(ctx, s, sweptThrough)
		if err == nil {
			if s.standing == earlier {
				m.tellTakenUp(s.Ownership, taken.Ownership)
			}
			return nil
		}
		if last = err; !undecided(err) {
			break
		}
		// The next round reads whether it had its effect.
	}
	return fmt.Errorf("advance the ownership marker to %d: %w", sweptThrough, last)
}

// tellTakenUp says what it may mean that the mark was of an earlier life. The log was cut then: what was condemned by
// entries that are lost may be swept, and needed once more; no row says which (BLOB-7).
func (m *HeldMark) tellTakenUp(was, is Ownership) {
	switch {
	case was.Incarnation == 0:
		m.log.Info("took over the ownership marker of an earlier release", "incarnation", is.Incarnation)
	case was.SweptThrough == 0:
		m.log.Info("took over the ownership marker after a recovery", "incarnation", is.Incarnation)
	default:
		m.log.Warn("took over the ownership marker after a recovery: log entries that are now lost may have caused layers to be deleted; find them with "+
			"pontoon gc verify --mark-lost", "incarnation", is.Incarnation, "swept_through", was.SweptThrough)
	}
}

// undecided says that a write of the mark lost against another, or that its answer did: a look tells.
func undecided(err error) bool {
	return errors.Is(err, blobs.ErrChanged) || errors.Is(err, blobs.ErrExists) || errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrUnavailable)
}

// Look reads the mark and says how it stands to this cluster now. Its error says that nobody knows.
func (m *HeldMark) Look(ctx context.Context) (MarkSeen, error) {
	if m.objects == nil {
		return m.note(MarkSeen{At: time.Now(), Missing: true, Held: fmt.Errorf("%w: the store does not support the ownership marker %s", ErrNotOwner, MarkName)}), nil
	}
	we, err := m.we(ctx)
	if err != nil {
		return MarkSeen{}, err
	}
	o, version, err := m.read(ctx)
	s := MarkSeen{At: time.Now(), Ownership: o, version: version}
	switch {
	case errors.Is(err, errNoMark):
		s.Missing = true
		s.Held = fmt.Errorf("%w: %w", ErrNotOwner, errNoMark)
		if err := m.Prove(ctx); errors.Is(err, ErrNotOwner) { // it never had one, and nobody can adopt it
			s.Held = err
		}
	case errors.Is(err, blobs.ErrCorrupt):
		s.Held = fmt.Errorf("%w: %w", ErrNotOwner, err)
	case err != nil:
		return MarkSeen{}, err
	default:
		if s.standing = o.to(we); s.standing == stranger {
			s.Held = fmt.Errorf("%w: %s", ErrNotOwner, o.whose(we))
		}
	}
	if unfit := m.unfit.Load(); unfit != nil && (s.Held == nil || s.Missing) {
		s.Held = *unfit // nobody removed what the store never guarded
	}
	return m.note(s), nil
}

// note keeps a look for status and metrics, and says loudly when this cluster may not delete: at the first look, and
// whenever that changes.
func (m *HeldMark) note(s MarkSeen) MarkSeen {
	switch before := m.seen.Swap(&s); {
	case s.Held != nil && (before == nil || before.Problem() != s.Problem()):
		m.log.Error("NOTHING IS DELETED from the layer store: " + s.Problem())
	case s.Held == nil && before != nil && before.Held != nil:
		m.log.Info("this cluster owns the store: garbage collection deletes unreferenced data", "swept_through", s.Ownership.SweptThrough)
	}
	return s
}

// Last is the last look, for status and metrics; nil before the first. Nothing that deletes may believe it.
func (m *HeldMark) Last() *MarkSeen { return m.seen.Load() }

// Problem says why nothing is deleted, and what to do; empty when the mark is held.
func (s MarkSeen) Problem() string {
	switch {
	case s.Held == nil:
		return ""
	case errors.Is(s.Held, errNoMark):
		return fmt.Sprintf("%v: it was removed. If no other cluster uses this store, run: pontoon gc take-ownership", s.Held) // look has tried whether it can hold one
	case s.standing == stranger && s.Ownership.Cluster != "":
		return fmt.Sprintf("%v. This is expected if this cluster is a copy of that cluster; if that cluster is permanently gone, run: pontoon gc take-ownership --from %s",
			s.Held, s.Ownership.Cluster)
	case errors.Is(s.Held, blobs.ErrCorrupt):
		return fmt.Sprintf("%v: inspect the marker, and remove it if no other cluster uses this store; then run: pontoon gc take-ownership", s.Held)
	}
	return s.Held.Error()
}

// take writes the mark as ours over what s saw, never with a lower index. blobs.ErrChanged or ErrExists: it was changed since.
func (m *HeldMark) take(ctx context.Context, s MarkSeen, sweptThrough uint64) (MarkSeen, error) {
	we, err := m.we(ctx)
	if err != nil {
		return s, err
	}
	we.SweptThrough = max(s.Ownership.SweptThrough, sweptThrough)
	var version string
	if s.Missing {
		version, err = m.create(ctx, we)
	} else {
		version, err = m.replace(ctx, we, s.version)
	}
	if errors.Is(err, blobs.ErrUnsupported) {
		return s, fmt.Errorf("%w: the store does not support conditional writes: %w", ErrNotOwner, err)
	}
	if err != nil {
		return s, fmt.Errorf("write the ownership marker: %w", err)
	}
	return m.note(MarkSeen{At: time.Now(), Ownership: we, version: version, standing: ours}), nil
}
