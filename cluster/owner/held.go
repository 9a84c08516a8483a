package owner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
)

// HeldMark is the ownership marker as used by a running cluster. It authorizes the garbage collector's deletes (GC-9).
type HeldMark struct {
	Mark
	// identity returns the contents that the marker must have to belong to this cluster, from a linearizable read.
	identity func(context.Context) (Ownership, error)
	// protector is Mark.objects, or nil if that is nil.
	protector Protector
	// seen is the result of the last read, for status and metrics. It must never be used to authorize a delete.
	seen atomic.Pointer[MarkSeen]
}

// MarkSeen is the result of reading the marker once.
type MarkSeen struct {
	At time.Time
	// Ownership is the contents of the marker. It is zero if there is no marker.
	Ownership Ownership
	version   string
	// Missing is true if the store has no marker.
	Missing  bool
	relation relation
	// Held is nil if deleting is allowed, and otherwise the reason why deletes are held back.
	Held error
	// untested is the error of an inconclusive test of the store's conditional writes. No delete is authorized then.
	untested error
	// isReplica is true if the store has only the marker of a replica.
	isReplica bool
}

// ErrNotOwner means that the store does not belong to this cluster or that its owner cannot be determined, so nothing may
// be deleted from it.
var ErrNotOwner = errors.New("the store's ownership marker does not belong to this cluster: nothing is deleted")

// errRecovered is the ErrNotOwner of a recovered cluster, whose original may still be running.
var errRecovered = fmt.Errorf("%w: it is from before the recovery; unless this is a drill, run: pontoon gc take-ownership", ErrNotOwner)

// maxMarkAttempts limits the attempts at a conditional write that conflicts with other writers.
const maxMarkAttempts = 8

// NewHeldMark returns the marker in objects for use by a cluster, which need not own it. identity returns the contents
// that the marker must have to belong to the cluster.
func NewHeldMark(objects blobs.Objects, identity func(context.Context) (Ownership, error), log *slog.Logger) *HeldMark {
	m := &HeldMark{Mark: Mark{log: log}, identity: identity}
	if objects != nil {
		m.protector = Protected(objects)
		m.objects = m.protector
	}
	return m
}

// Prove tests that conditional writes would protect a new marker, and returns ErrNotOwner if they would not.
func (m *HeldMark) Prove(ctx context.Context) error {
	if m.objects == nil {
		return nil // Look reports why deleting is not allowed.
	}
	return notOwnerIfDefect(CheckProtection(ctx, m.protector, ""))
}

func notOwnerIfDefect(err error) error {
	if isDefect(err) {
		return fmt.Errorf("%w: %w", errUnprotected, err)
	}
	return err
}

// errUnprotected is an ErrNotOwner for a marker that may name this cluster, but that conditional writes do not protect.
var errUnprotected error = unprotectedError{}

type unprotectedError struct{}

func (unprotectedError) Error() string {
	return "the ownership marker is not protected: nothing is deleted"
}
func (unprotectedError) Is(target error) bool { return target == ErrNotOwner }

// Raise authorizes the garbage collector's deletes. It returns nil if the store belongs to this cluster and the marker's
// index is at least sweptThrough. Keys marked for deletion up to that index may then be deleted at any later time,
// because a later owner has either been restored to a later point or has searched for each of its layers (GC-9). Raise
// reads the marker on every call, and writes it if necessary.
func (m *HeldMark) Raise(ctx context.Context, sweptThrough uint64) error {
	var last error
	for range maxMarkAttempts {
		s, err := m.Look(ctx)
		if err == nil {
			err = s.untested
		}
		switch {
		case err != nil:
			return fmt.Errorf("check the ownership marker: %w", err)
		case s.Held != nil:
			return s.Held
		case s.relation == ours && s.Ownership.SweptThrough >= sweptThrough:
			return nil
		}
		taken, err := m.take(ctx, s, sweptThrough)
		if err == nil {
			if s.relation == ancestor {
				m.logTakeover(s.Ownership, taken.Ownership)
			}
			return nil
		}
		last = err
		if !needsReread(err) {
			break
		}
		// The next attempt reads whether the write took effect.
	}
	return fmt.Errorf("advance the ownership marker to %d: %w", sweptThrough, last)
}

// logTakeover logs that the marker of an earlier incarnation was taken over. The recovery may have lost log entries that
// marked keys for deletion. Those keys may already have been deleted although the recovered state needs them, and no row
// says which keys they are (BLOB-7).
func (m *HeldMark) logTakeover(previous, current Ownership) {
	switch {
	case previous.Incarnation == 0:
		m.log.Info("took over the ownership marker of an earlier release", "incarnation", current.Incarnation)
	case previous.SweptThrough == 0:
		m.log.Info("took over the ownership marker after a recovery", "incarnation", current.Incarnation)
	default:
		m.log.Warn("took over the ownership marker after a recovery: log entries that are now lost may have caused layers to be deleted; "+
			"find them with pontoon gc verify --mark-lost", "incarnation", current.Incarnation, "swept_through", previous.SweptThrough)
	}
}

// needsReread reports whether a write of the marker lost a race or has an unknown outcome, so that the marker must be
// read again.
func needsReread(err error) bool {
	return errors.Is(err, blobs.ErrChanged) || errors.Is(err, blobs.ErrExists) ||
		errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrUnavailable)
}

// Look reads the marker and compares it with this cluster's identity. An error means that the ownership is unknown.
func (m *HeldMark) Look(ctx context.Context) (MarkSeen, error) {
	if m.objects == nil {
		unsupported := fmt.Errorf("%w: the store does not support the ownership marker %s", ErrNotOwner, MarkName)
		return m.record(MarkSeen{At: time.Now(), Missing: true, Held: unsupported}), nil
	}
	self, err := m.identity(ctx)
	if err != nil {
		return MarkSeen{}, err
	}
	o, version, err := m.read(ctx)
	s := MarkSeen{At: time.Now(), Ownership: o, version: version}
	switch {
	case errors.Is(err, errNoMark):
		_, _, replicaErr := m.objects.Get(ctx, objectname.ReplicaMarker) // It only selects the advice.
		s.Missing, s.isReplica = true, replicaErr == nil
		s.Held = fmt.Errorf("%w: %w", ErrNotOwner, errNoMark)
		if err := m.Prove(ctx); errors.Is(err, ErrNotOwner) { // The store cannot hold a marker, so taking ownership would not help.
			s.Held = err
		}
	case errors.Is(err, blobs.ErrCorrupt), errors.As(err, new(*danglingError)):
		s.Held = fmt.Errorf("%w: %w", ErrNotOwner, err)
	case err != nil:
		return MarkSeen{}, err
	default:
		s.relation = o.relationTo(self)
		switch {
		case s.relation == foreign:
			s.Held = fmt.Errorf("%w: %s", ErrNotOwner, o.describeOwner(self))
		case s.relation == ancestor && !o.PassesTo(self):
			s.Held = errRecovered
		default:
			m.checkProtection(ctx, &s)
		}
	}
	return m.record(s), nil
}

// checkProtection holds back deletes unless conditional writes protect the marker that s saw (OWNER-2, OWNER-5).
func (m *HeldMark) checkProtection(ctx context.Context, s *MarkSeen) {
	switch err := m.protector.Protects(ctx, s.version); {
	case s.Ownership.SweptThrough == unknownIndex && (err == nil || errors.Is(err, errOnceIgnored)):
		s.Held = notOwnerIfDefect(errPointerReplaced)
	case errors.Is(err, errOnceIgnored) && s.Ownership.SweptThrough > 0: // see Adopt
	case isDefect(err):
		s.Held = notOwnerIfDefect(err)
	default:
		s.untested = err
	}
}

// awaitsOperator reports whether the marker names this cluster, and only taking ownership is needed to start deleting.
func (s MarkSeen) awaitsOperator() bool {
	return errors.Is(s.Held, errMustMove) || errors.Is(s.Held, errOnceIgnored) || errors.Is(s.Held, errPointerReplaced)
}

// record keeps s for status and metrics. It logs an error when this cluster may not delete, initially and whenever the
// reason changes.
func (m *HeldMark) record(s MarkSeen) MarkSeen {
	switch before := m.seen.Swap(&s); {
	case s.Held != nil && (before == nil || before.Problem() != s.Problem()):
		m.log.Error("NOTHING IS DELETED from the layer store: " + s.Problem())
	case s.Held == nil && before != nil && before.Held != nil:
		m.log.Info("this cluster owns the store: garbage collection deletes unreferenced data", "swept_through", s.Ownership.SweptThrough)
	}
	return s
}

// Last returns the result of the last read, or nil before the first. It is for status and metrics and must never be used
// to authorize a delete.
func (m *HeldMark) Last() *MarkSeen { return m.seen.Load() }

// Problem explains why nothing is deleted and what to do about it. It is empty if this cluster owns the store.
func (s MarkSeen) Problem() string {
	switch {
	case s.Held == nil:
		return ""
	case errors.As(s.Held, new(*danglingError)):
		return fmt.Sprintf("%v, and run: pontoon gc take-ownership", s.Held)
	case errors.As(s.Held, new(locationAdvice)):
		return fmt.Sprintf("%v. Restart the nodes, and run: pontoon gc take-ownership", s.Held)
	case s.awaitsOperator():
		return fmt.Sprintf("%v. If no other cluster uses this store, run: pontoon gc take-ownership", s.Held)
	case errors.Is(s.Held, errNoMark) && s.isReplica:
		return fmt.Sprintf("%v: the store is a replica. "+
			"In a drill or on a temporary node, do nothing: taking ownership ends the replication. "+
			"If the cluster that replicated to it is permanently gone, run: pontoon gc take-ownership", s.Held)
	case errors.Is(s.Held, errNoMark): // Look has checked that the store supports a marker.
		return fmt.Sprintf("%v: it was removed, or an earlier release could not write it. "+
			"If no other cluster uses this store, run: pontoon gc take-ownership", s.Held)
	case s.relation == foreign && s.Ownership.Cluster != "":
		return fmt.Sprintf("%v. This is expected if this cluster is a copy of that cluster; "+
			"if that cluster is permanently gone, run: pontoon gc take-ownership --from %s",
			s.Held, s.Ownership.Cluster)
	case errors.Is(s.Held, blobs.ErrCorrupt):
		return fmt.Sprintf("%v: inspect the marker, and remove it if no other cluster uses this store; then run: pontoon gc take-ownership",
			s.Held)
	}
	return s.Held.Error()
}

// take replaces the marker that s saw with this cluster's, without lowering its index. It returns blobs.ErrChanged or
// blobs.ErrExists if the marker has changed since.
func (m *HeldMark) take(ctx context.Context, s MarkSeen, sweptThrough uint64) (MarkSeen, error) {
	self, err := m.identity(ctx)
	if err != nil {
		return s, err
	}
	self.SweptThrough = max(s.Ownership.SweptThrough, sweptThrough)
	var version string
	if s.Missing {
		version, err = m.create(ctx, self)
	} else {
		version, err = m.replace(ctx, self, s.version)
	}
	if isDefect(err) {
		return s, notOwnerIfDefect(err)
	}
	if errors.Is(err, blobs.ErrUnsupported) {
		return s, fmt.Errorf("%w: the store does not support conditional writes: %w", ErrNotOwner, err)
	}
	if err != nil {
		return s, fmt.Errorf("write the ownership marker: %w", err)
	}
	return m.record(MarkSeen{At: time.Now(), Ownership: self, version: version, relation: ours}), nil
}
