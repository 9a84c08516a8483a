package words

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Collection describes the state of garbage collection and the ownership of the store.
func Collection(s *adminv1.GetCollectionResponse, formatTime When) (out Lines) {
	switch {
	case !s.GetEnabled():
		out.add("collection", "OFF on this node (gc.enabled: false)")
	case s.GetUnsafeShort():
		out.add("collection", "on, %s, UNSAFE (gc.unsafeshort)", s.GetSchedule())
	default:
		out.add("collection", "on, %s", s.GetSchedule())
	}
	if s.GetLinking() != nil {
		out.add("linking", "%s; cycles begin once that is done", Linking(s.GetLinking()))
	}
	if s.GetRequested() != nil {
		out.add("asked for", "since %s", formatTime(s.GetRequested()))
	}
	if c := s.GetRunning(); c != nil {
		out.add("running", "cycle %d since %s: %s, %s", c.GetId(), formatTime(c.GetBegun()), Phase(c.GetPhase()), Count(c.GetCount()))
	}
	if c := s.GetLast(); c != nil {
		out.add("last", "cycle %d, %s at %s after %s: %s",
			c.GetId(), Outcome(c.GetOutcome()), formatTime(c.GetEnded()), Took(c), Count(c.GetCount()))
		out.add("waiting", "%s", Kept(c.GetKept()))
		if c.GetTrouble() != "" {
			out.add("trouble", "%s", c.GetTrouble())
		}
	} else {
		out.add("last", "none yet")
	}
	for _, text := range Holds(s, formatTime) {
		out.add("kept", "%s", text)
	}
	switch m := s.GetMark(); {
	case !m.GetHeld():
		out.add("store", "NOTHING IS DELETED: %s", m.GetProblem())
	case m.GetSweptThrough() == 0:
		out.add("store", "owned by this cluster")
	default:
		out.add("store", "owned by this cluster; deletions have reached log index %d", m.GetSweptThrough())
	}
	if o := s.GetOldest(); o != nil {
		out.add("restorable", "back to %s", Restorable(o, formatTime))
	} else {
		out.add("restorable", "nothing: there is no backup, so layers marked for deletion are deleted after gc.delay")
	}
	return append(out, Findings(s.GetFindings())...)
}

// Findings describes the bucket settings that conflict with the registry.
func Findings(findings []*adminv1.Finding) (out Lines) {
	for _, f := range findings {
		if f.GetGrave() {
			out.add("bucket", "DANGER: %s", f.GetText())
		} else {
			out.add("bucket", "%s", f.GetText())
		}
	}
	return out
}

// Took formats the duration of a garbage collection cycle, or returns "-" if the cycle has not ended.
func Took(c *adminv1.Cycle) string {
	if c.GetEnded() == nil {
		return "-"
	}
	return max(0, c.GetEnded().AsTime().Sub(c.GetBegun().AsTime())).Round(10 * time.Millisecond).String()
}

// Phase returns the name of a garbage collection phase.
func Phase(p metav1.CyclePhase) string {
	return strings.ToLower(strings.TrimPrefix(p.String(), "CYCLE_PHASE_"))
}

// Outcome returns the name of a garbage collection cycle's outcome.
func Outcome(o metav1.CycleOutcome) string {
	return strings.ToLower(strings.TrimPrefix(o.String(), "CYCLE_OUTCOME_"))
}

// Count summarizes the work of a garbage collection cycle. It omits counts of zero, except for the blobs checked.
func Count(n *metav1.CycleCount) string {
	parts := []string{fmt.Sprintf("%d blobs checked", n.GetMarked())}
	add := func(count int64, format string, args ...any) {
		if count > 0 {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	add(n.GetUntaggedManifests(), "%d untagged manifests deleted", n.GetUntaggedManifests())
	add(n.GetCondemnedBlobs(), "%d marked for deletion (%s)", n.GetCondemnedBlobs(), units.Bytes(n.GetCondemnedBytes()))
	add(n.GetDeletedKeys(), "%d keys deleted (%s)", n.GetDeletedKeys(), units.Bytes(n.GetDeletedBytes()))
	add(n.GetOrphanKeys(), "%d orphans deleted (%s)", n.GetOrphanKeys(), units.Bytes(n.GetOrphanBytes()))
	add(n.GetAbortedMultiparts(), "%d multipart uploads aborted", n.GetAbortedMultiparts())
	add(n.GetFailed(), "%d FAILED", n.GetFailed())
	return strings.Join(parts, ", ")
}

// Kept describes the keys that are marked for deletion, and why they are not deleted yet.
func Kept(k *metav1.CycleKept) string {
	if k.GetKeys() == 0 {
		return "nothing"
	}
	parts := []string{}
	add := func(n int64, reason string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, reason))
		}
	}
	add(k.GetForDelay(), "until gc.delay is over")
	add(k.GetForBackup(), "because a backup may need them")
	add(k.GetForMark(), "because this cluster does not own the store")
	add(k.GetForEpoch(), "because another cluster wrote them (see `pontoon gc take-ownership --delete-epoch`)")
	text := fmt.Sprintf("%d keys, %s", k.GetKeys(), units.Bytes(k.GetBytes()))
	if len(parts) > 0 {
		text += ": " + strings.Join(parts, ", ")
	}
	return text
}

// Linking describes the progress of the migration that links old manifests to their layers. It must finish before any
// cycle runs.
func Linking(l *adminv1.LinkWalk) string {
	return fmt.Sprintf("reading the manifests of releases before command version 4, to link them to their layers: %d read, %d %%",
		l.GetVisited(), l.GetPercent())
}

// holdDescriptions maps the kind of a hold (see gc.Holder) to a description of the objects that it counts.
var holdDescriptions = map[string]string{
	"untagged": "manifests without a tag",
	"grace":    "layers that no manifest needs",
	"upload":   "open uploads",
	"delay":    "layers marked for deletion",
	"backup":   "deleted layers that a backup may need",
	"epoch":    "deleted layers that another cluster wrote",
	"leftover": "leftovers of a crash, an earlier release or another copy of this cluster",
	"snapshot": "backups",
	"trash":    "layers of images in the trash",
}

// Holds describes each reason why space that no tag needs is still in use, and how to free that space.
func Holds(s *adminv1.GetCollectionResponse, formatTime When) (texts []string) {
	for _, h := range s.GetHolds() {
		text := fmt.Sprintf("%s by %s (%d)", units.Bytes(h.GetBytes()), cmp.Or(holdDescriptions[h.GetBy()], h.GetBy()), h.GetCount())
		if h.GetUntil() != nil {
			text += ", until " + formatTime(h.GetUntil())
		}
		if h.GetWay() != "" {
			text += ": " + h.GetWay()
		}
		texts = append(texts, text)
	}
	if s.GetHoldsPartial() {
		texts = append(texts, "and more: there is too much to count at once")
	}
	return texts
}

// Restorable describes a backup that can be restored.
func Restorable(b *adminv1.Restorable, formatTime When) string {
	if !b.GetComplete() {
		return fmt.Sprintf("backup %s in %s, begun %s and not complete", b.GetBackup(), b.GetPlace(), formatTime(b.GetTime()))
	}
	return fmt.Sprintf("backup %s in %s, state of %s, index %d, %s",
		b.GetBackup(), b.GetPlace(), formatTime(b.GetTime()), b.GetIndex(), units.Bytes(b.GetSize()))
}

// BackupState returns the name of a backup's state.
func BackupState(s metav1.BackupState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "BACKUP_STATE_"))
}
