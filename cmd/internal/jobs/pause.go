package jobs

// pauseRule says what a job does during a pause. The variants of waits are only for kind.outdated.
type pauseRule uint8

const (
	runs               pauseRule = iota + 1
	partly                       // runs, and itself skips some of its work; see meta.View.Paused
	waits                        // is stopped; as kind.outdated, also until a store has been compared with the cluster
	waitsToClean                 // like waits, but starts if no store can be read, to report that; it calls outdated.Guard.Require
	waitsToBackUp                // like waitsToClean, and while another copy of the cluster writes the backups
	waitsToReplicate             // like waitsToBackUp, while another copy updates the replica, and while the cluster is a guest
	waitsToCopyBackups           // like waits and waitsToBackUp together, and while the cluster is a guest
)

// State is a node's view of the pause. The zero value stops every job that can wait.
type State struct {
	Resumed                 bool // the replicated state has no pause
	Current, Compared       bool // the first comparison has ended and the cluster is not outdated; a store has responded
	Guest, Unrecorded       bool // a recovered cluster has not taken ownership; its command version also cannot record the pause
	MayBackUp, MayReplicate bool // no other copy of the cluster prevents these writes
}

// MayRun reports whether the named job may run in the state s.
func MayRun(name string, s State) bool {
	row := table[name]
	if row.restored == waits && !s.Resumed {
		return false
	}
	switch row.outdated {
	case runs, partly:
		return true
	case waitsToClean:
		return s.Current
	case waitsToBackUp:
		return s.Current && s.MayBackUp
	case waitsToReplicate:
		return s.Current && s.MayReplicate && !s.Guest
	case waitsToCopyBackups:
		return s.Current && s.Compared && s.MayBackUp && !s.Guest
	}
	return s.Current && s.Compared && (row.restored == runs || !s.Unrecorded) // A job cannot detect an unrecorded pause.
}
