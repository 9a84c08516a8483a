package succession

import "slices"

// Moment is a log index with a wall time in Unix nanoseconds. The time is 0 if it is unknown.
type Moment struct {
	Index uint64 `json:"index"`
	Time  int64  `json:"time"`
}

// Timeline describes the start of a leader's term.
type Timeline struct {
	// Moment has the index after which the timeline began, and the time of its first entry.
	Moment
	// Previous is the time of the entry at that index, and Changed is the last client change up to it.
	Previous int64  `json:"previous,omitempty"`
	Changed  uint64 `json:"changed,omitempty"`
}

// History summarizes the log of one copy of a cluster (META-25). It is stored as JSON, so fields may only be added.
type History struct {
	// Timelines has the oldest first.
	Timelines []Timeline `json:"timelines,omitempty"`
	// Last is the last entry, and Changed is the last client change.
	Last    Moment `json:"last"`
	Changed Moment `json:"changed"`
}

// Branch describes another copy of the same incarnation, whose log has entries that this cluster lacks.
type Branch struct {
	// Theirs and Ours are the last client changes that only one of the two copies has, or zero.
	Theirs, Ours Moment
	// Earlier is true if the other copy continued the common log first.
	Earlier bool
	// Revokes is true if the other copy has a revocation that this cluster lacks, and History.YieldsTo that change.
	Revokes bool
	// Activity is the age of the copy's last record.
	Activity Activity
	// Assumed is true if Theirs is only the end of a log, which may have no client changes.
	Assumed bool
	// Until is the wall time up to which the copy's own description of itself is complete. It is 0 without such a description.
	Until int64
}

// Activity classifies the time since another copy last wrote to a store.
type Activity int

// A Stopped copy becomes Silent after the deletion delay.
const (
	Silent Activity = iota
	Stopped
	Running
)

// HasChanges reports whether the other copy has client changes that this cluster lacks.
func (b Branch) HasChanges() bool { return b.Theirs.Index != 0 }

func (b Branch) lacksChanges() bool { return b.Ours.Index != 0 }

// isAhead reports whether this cluster is only an older state of the other copy, or lacks a revocation of its original.
func (b Branch) isAhead() bool {
	return b.HasChanges() && b.Earlier && (!b.lacksChanges() || b.Revokes)
}

// hasPriority reports whether the other copy, and not this one, writes the backups while both run.
func (b Branch) hasPriority() bool {
	if b.HasChanges() != b.lacksChanges() {
		return b.HasChanges()
	}
	return b.Earlier
}

// Compare returns the branch that theirs describes. diverged is false if theirs is an earlier state of ours. Both must have timelines.
func Compare(ours, theirs History) (b Branch, diverged bool) {
	if ourEnd, theirEnd, shared := ours.commonEnds(theirs); shared {
		return compareEnds(ours, theirs, ourEnd, theirEnd)
	}
	// The common timelines are forgotten, so any change may be missing in the other copy.
	oldest := ours.Timelines[0]
	forgotten := theirs.Last.Index <= oldest.Index && theirs.Last.Time <= oldest.Time
	return Branch{Theirs: theirs.Changed, Ours: ours.Changed, Earlier: theirs.Timelines[0].Index > oldest.Index}, !forgotten
}

// SharesTimeline reports whether Compare can find the exact point at which two histories diverged.
func (h History) SharesTimeline(other History) bool {
	return slices.ContainsFunc(h.Timelines, func(timeline Timeline) bool { return slices.Contains(other.Timelines, timeline) })
}

// commonEnds returns the ends that the last common timeline has in two histories.
func (h History) commonEnds(other History) (ourEnd, theirEnd Timeline, shared bool) {
	for j, timeline := range slices.Backward(other.Timelines) {
		if i := slices.Index(h.Timelines, timeline); i >= 0 {
			return h.endOf(i), other.endOf(j), true
		}
	}
	return ourEnd, theirEnd, false
}

// DivergedBefore reports whether the other history is known to have left this one before a wall time.
func (h History) DivergedBefore(other History, wall int64) bool {
	fork, theirEnd, shared := h.commonEnds(other)
	if theirEnd.Index < fork.Index {
		fork = theirEnd
	}
	return shared && other.Changed.Index > fork.Index && fork.Previous < wall
}

// YieldsTo reports whether a change that the other history made at a wall time is the original's. That is true if this history is
// an earlier state of the other, was copied from its running term, or began after the change. Having started first is not enough,
// because a clone can start while its original is stopped.
func (h History) YieldsTo(other History, wall int64) bool {
	ourEnd, theirEnd, shared := h.commonEnds(other)
	switch {
	case !shared, ourEnd.outlasts(theirEnd):
		return false
	case ourEnd.Time == 0:
		return ourEnd.Index <= theirEnd.Index
	}
	return theirEnd.outlasts(ourEnd) || wall < ourEnd.Time
}

// compareEnds compares two histories by the ends of their last common timeline.
func compareEnds(ours, theirs History, ourEnd, theirEnd Timeline) (b Branch, diverged bool) {
	fork := min(ourEnd.Index, theirEnd.Index)
	if theirs.Changed.Index > fork {
		b.Theirs = theirs.Changed
	}
	if ours.Changed.Index > fork {
		b.Ours = ours.Changed
	}
	switch {
	case theirEnd.outlasts(ourEnd):
		b.Earlier = true
	case !ourEnd.outlasts(theirEnd):
		b.Earlier = theirEnd.Time < ourEnd.Time
	}
	return b, theirs.Last.Index > fork
}

// outlasts reports whether the copy that began t has more of the preceding timeline than the other copy, and was not merely
// idle until it was abandoned: those entries include a change, or were written while the other copy was already running.
func (t Timeline) outlasts(other Timeline) bool {
	return t.Index > other.Index && (t.Changed > other.Index || t.Previous > other.Time)
}

// endOf returns the timeline that follows another. After the current one, it has not begun yet, and its time is 0.
func (h History) endOf(timeline int) Timeline {
	if timeline+1 < len(h.Timelines) {
		return h.Timelines[timeline+1]
	}
	return Timeline{Moment: Moment{Index: h.Last.Index}, Previous: h.Last.Time, Changed: h.Changed.Index}
}
