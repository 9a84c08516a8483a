package meta

import (
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxTimelines limits the timelines that the state keeps.
const maxTimelines = 100

func timelinesKey() []byte { return nameKey(nil, rangeClock, "timelines") }

// IsClientChange reports whether a user would miss the effect of a command if it were lost, such as a push, a revocation or the
// grant of a lock. Logins and maintenance are not client changes, and neither is the work of jobs, except for replicated images.
func IsClientChange(c *metav1.Command) bool {
	switch c.GetKind().(type) {
	case *metav1.Command_RaiseVersion, *metav1.Command_RemoveNode, *metav1.Command_ResumeWebhooks,
		*metav1.Command_OpenBackup, *metav1.Command_CompleteBackup, *metav1.Command_RetireBackup,
		*metav1.Command_RequestCycle, *metav1.Command_RequestScrub, *metav1.Command_ConfirmContent,
		*metav1.Command_OpenSession, *metav1.Command_UseCode, *metav1.Command_TradeToken,
		*metav1.Command_NoteAccount, *metav1.Command_NotePassword, *metav1.Command_NoteUses, *metav1.Command_SwapFailedBinds:
		return false
	}
	if c.GetEnvelope().GetMirror() != "" {
		return Changes(c) != ""
	}
	method := c.GetEnvelope().GetActor().GetMethod()
	return method != "" && method != "system"
}

// Timelines returns the clock, which has the last entry and the last client change, and the timelines, oldest first. Below version
// 12, the clock has only times and there are no timelines.
func (v *View) Timelines() (*metav1.Clock, []*metav1.Timeline, error) {
	var row metav1.Timelines
	v.read(timelinesKey(), &row)
	return v.clock, row.GetTimelines(), v.err
}

// precedesTimeline reports whether an index is before the current timeline, so that a copy of the cluster may have continued from it.
func (r *rows) precedesTimeline(index uint64) bool {
	all := lookup[metav1.Timelines](r, timelinesKey()).GetTimelines()
	return len(all) > 0 && index <= all[len(all)-1].GetAfter()
}

// recordEntry adds an entry to the clock after its commands were applied, and starts a timeline if it is the first of its term
// (META-25). changed is the highest change.changed of the commands, and revoked is true if any has set change.revokesAccess.
func (b *applyBatch) recordEntry(e LogEntry, before *metav1.Clock, changed uint64, revoked bool) error {
	t := &b.txn
	t.reset(b)
	b.clock.Index, b.clock.Term = e.Index, e.Term
	b.clock.ChangedIndex, b.clock.ChangedWallTime = before.GetChangedIndex(), before.GetChangedWallTime()
	if changed > before.GetChangedIndex() {
		b.clock.ChangedIndex, b.clock.ChangedWallTime = changed, b.clock.GetWallTime()
	}
	b.clock.RevokedWallTime = before.GetRevokedWallTime()
	if revoked {
		b.clock.RevokedWallTime = max(b.clock.GetWallTime(), before.GetRevokedWallTime()+1)
	}
	t.put(prefixKey(nil, rangeClock), b.clock)

	next := &metav1.Timeline{
		After: before.GetIndex(), AfterWallTime: before.GetWallTime(), ChangedIndex: before.GetChangedIndex(),
		WallTime: b.clock.GetWallTime(),
	}
	var row metav1.Timelines
	switch {
	case before.GetIndex() == 0: // The cluster was just created, upgraded or restored.
		next.After = e.Index - 1
	case before.GetTerm() == e.Term && !revoked:
		return b.flushWrites()
	default:
		t.read(timelinesKey(), &row)
	}
	if t.err != nil {
		return t.err
	}
	if len(row.Timelines) == 0 || before.GetTerm() != e.Term {
		row.Timelines = append(row.Timelines, next)
	}
	if current := row.Timelines[len(row.Timelines)-1]; revoked && current.GetFirstRevokedWallTime() == 0 {
		current.FirstRevokedWallTime = b.clock.GetRevokedWallTime()
	}
	row.Timelines = slices.Delete(row.Timelines, 0, max(0, len(row.Timelines)-maxTimelines))
	t.put(timelinesKey(), &row)
	return b.flushWrites()
}
