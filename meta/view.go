package meta

import (
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// readSnapshot is the state at one index. It is reference counted, and shared by all Views of that index.
type readSnapshot struct {
	snap    *kv.Snapshot
	backing *backingStore
	refs    int
	index   uint64
	term    uint64
	head    chainHash
	clock   *metav1.Clock
	system  *metav1.System
	rules   *policy.Rules
	// verdicts is the admission policy, or nil if none was set.
	verdicts *metav1.VerdictPolicy
}

// Index returns the log index of the state (Pontoon-Revision).
func (s *readSnapshot) Index() uint64 { return s.index }

// Term returns the term of the last applied entry.
func (s *readSnapshot) Term() uint64 { return s.term }

// Hash returns the head of the hash chain at Index (META-9).
func (s *readSnapshot) Hash() []byte { return append([]byte(nil), s.head[:]...) }

// ClusterTime returns the cluster time in nanoseconds. Use it only for durations (META-1).
func (s *readSnapshot) ClusterTime() int64 { return s.clock.GetClusterTime() }

// WallTime returns the wall time of the last applied entry, in Unix nanoseconds. It may go backward, so use it for dates
// and display, and ClusterTime for durations (META-1).
func (s *readSnapshot) WallTime() int64 { return s.clock.GetWallTime() }

// System returns the cluster's row, which includes its settings, or KIND_UNKNOWN before the cluster is initialized.
func (s *readSnapshot) System() (*metav1.System, error) {
	if s.system.GetClusterId() == "" {
		return nil, unknown(metav1.Noun_NOUN_CLUSTER, "cluster: not initialized yet")
	}
	return s.system, nil
}

// settings returns the cluster's settings, or nil before the first term.
func (s *readSnapshot) settings() *metav1.Settings { return s.system.GetSettings() }

// View reads the state at one log index, and never sees a partly applied command. It comes from State.View or a Ledger,
// and is not safe for concurrent use.
//
// A lookup of something that does not exist returns an *Error with KIND_UNKNOWN and the matching Noun. An error that is
// not an *Error comes from the store. Returned rows may outlive the View and must not be modified.
type View struct {
	rawView
	*readSnapshot
	state *State
	stale bool
	// ahead is the offset that Foresee set.
	ahead int64
	// arrivals is set by AwaitLayers.
	arrivals *Arrivals
	// shown and hidden cache the last results of checkVisible, so that a request pays for the check once.
	shown, hidden string
	// keys is a buffer that fits the keys of most lookups.
	keys [96]byte
}

// Stale reports whether the view may lack acknowledged writes, because it is the fallback of Read.Content.
func (v *View) Stale() bool { return v.stale }

// Err returns the first store error of the view. After an error, every row reads as absent.
func (v *View) Err() error { return v.err }

// MarkStale makes Stale return true. A Ledger calls it when it falls back to its local state.
func (v *View) MarkStale() { v.stale = true }

// ClusterTime returns the cluster time in nanoseconds, plus the offset set by Foresee. Use it only for durations
// (META-1).
func (v *View) ClusterTime() int64 { return v.readSnapshot.ClusterTime() + v.ahead }

// Foresee makes the view behave as if ahead more nanoseconds of cluster time had passed. Unneeded and Untagged then
// predict what will be collectible if nothing is pushed in the meantime.
func (v *View) Foresee(ahead int64) { v.ahead = ahead }

// Close releases the view, which must not be read afterward. It is idempotent.
func (v *View) Close() {
	if v.state != nil {
		v.state.release(v.readSnapshot)
		v.state = nil
	}
}

// checkVisible returns KIND_UNKNOWN for a repository whose deletion has begun. It accepts a repository that does not
// exist, so that each lookup can report what exactly is missing.
func (v *View) checkVisible(repository string, noun metav1.Noun) error {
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
		if HiddenByRename(v.repository(repository)) {
			return unknown(noun, "repository %s: not found", clip(repository))
		}
		return unknown(noun, "repository %s: is being deleted", clip(repository))
	}
	return nil
}

// lookupResult returns the view's store error if there is one, else KIND_UNKNOWN if found is false, else row.
func lookupResult[T any](v *View, row T, found bool, noun metav1.Noun, format string, args ...any) (T, error) {
	var none T
	if v.err != nil {
		return none, v.err
	}
	if !found {
		return none, unknown(noun, format, args...)
	}
	return row, nil
}
