package meta

import (
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// moment is the state at one index. It lives while somebody views it.
type moment struct {
	snap   *kv.Snapshot
	home   *home
	refs   int
	index  uint64
	term   uint64
	head   link
	clock  *metav1.Clock
	system *metav1.System
	rules  *policy.Rules
	// verdicts is nil until a policy was set.
	verdicts *metav1.VerdictPolicy
}

// Index is the log index of the state (Pontoon-Revision).
func (m *moment) Index() uint64 { return m.index }

// Term is that of the last entry in the state.
func (m *moment) Term() uint64 { return m.term }

// Hash is the head of the chain (META-9) at Index.
func (m *moment) Hash() []byte { return append([]byte(nil), m.head[:]...) }

// ClusterTime is the state's clock, in nanoseconds; for durations only (META-1).
func (m *moment) ClusterTime() int64 { return m.clock.GetClusterTime() }

// WallTime is the wall time that the last entry was stamped with, in Unix
// nanoseconds; for showing only (META-1).
func (m *moment) WallTime() int64 { return m.clock.GetWallTime() }

// System is the row about the cluster, with its settings.
func (m *moment) System() (*metav1.System, error) {
	if m.system.GetClusterId() == "" {
		return nil, unknown(metav1.Noun_NOUN_CLUSTER, "cluster: not initialized yet")
	}
	return m.system, nil
}

// settings answers the settings, zero before the first term.
func (m *moment) settings() *metav1.Settings { return m.system.GetSettings() }

// View answers nouns at one index of the state. It is made by State.View or a
// Ledger, read by one goroutine at a time, and never seen half applied. A
// lookup of what is not there is a refusal KIND_UNKNOWN with the noun; any
// other error is the disk's. Rows that it answers may be kept and must not be changed.
type View struct {
	audit
	*moment
	state *State
	stale bool
	// ahead is what Foresee was told.
	ahead int64
	// shown and hidden remember the last repository that was asked about, so
	// that a request pays for the check once.
	shown, hidden string
	// keys is where the keys of most lookups fit.
	keys [96]byte
}

// Stale is true when the view was not proven fresh (the fallback of Read.Content).
func (v *View) Stale() bool { return v.stale }

// MarkStale makes Stale true: for a Ledger that falls back.
func (v *View) MarkStale() { v.stale = true }

// ClusterTime is the state's clock, in nanoseconds; for durations only (META-1).
func (v *View) ClusterTime() int64 { return v.moment.ClusterTime() + v.ahead }

// Foresee lets the view judge as if so many more nanoseconds of cluster time had passed: who asks then what is unneeded, or
// untagged, is told what will be, if nobody pushes meanwhile.
func (v *View) Foresee(ahead int64) { v.ahead = ahead }

// Close gives the view back. Idempotent; nothing may be read afterwards.
func (v *View) Close() {
	if v.state != nil {
		v.state.release(v.moment)
		v.state = nil
	}
}

// visible refuses a repository that is being deleted: nothing in it is there
// any more, from the first step of the deletion on. One without a row has
// nothing in it either, but is not refused here: each lookup names its own noun.
func (v *View) visible(repository string, noun metav1.Noun) error {
	if repository != v.shown && repository != v.hidden {
		if v.repository(repository).GetDeleting() {
			v.hidden = repository
		} else {
			v.shown = repository
		}
	}
	if v.err != nil {
		return v.err
	}
	if repository == v.hidden && repository != "" {
		return unknown(noun, "repository %s: is being deleted", clip(repository))
	}
	return nil
}

// answer ends a lookup of one row.
func answer[T any](v *View, row T, found bool, noun metav1.Noun, format string, args ...any) (T, error) {
	var none T
	if v.err != nil {
		return none, v.err
	}
	if !found {
		return none, unknown(noun, format, args...)
	}
	return row, nil
}
