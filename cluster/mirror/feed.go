package mirror

import (
	"cmp"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// feedPages bounds the pages of events that one view reads for a mirror.
const feedPages = 10

// feed reads the events of one mirror.
type feed struct {
	// at is where it begins, and then the last place that was read.
	at meta.EventCursor
	// read counts all events; more says that others follow.
	read int
	more bool
	// trimmed says that the mirror has not seen all events up to gone, which are no longer there. It goes on after them.
	trimmed bool
	gone    meta.EventCursor
}

// each hands over the events that concern a mirror, with their tasks, until fn refuses one.
func (f *feed) each(v *meta.View, row *metav1.Mirror, fn func(meta.EventItem, *metav1.MirrorTask) bool) error {
	gap, err := job.SkipTrimmed(v, &f.at)
	if err != nil {
		return err
	}
	if f.trimmed = gap != nil; f.trimmed {
		f.gone = gap.Through
	}
	f.more, err = job.ReadEvents(v, &f.at, page, feedPages, func(e meta.EventItem) bool {
		if task := taskOf(v, row, e.Event); task != nil && !fn(e, task) {
			return false
		}
		f.read++
		return true
	})
	return err
}

// taskOf is nil for an event that does not concern the mirror.
func taskOf(v *meta.View, row *metav1.Mirror, e *metav1.Event) *metav1.MirrorTask {
	rule, task := row.GetRule(), &metav1.MirrorTask{Repository: e.GetRepository(), Reference: e.GetTag()}
	switch action := e.GetAction(); {
	case action != metav1.Action_ACTION_PIN && meta.ContentAction(action) == "" || !v.Mirrors().Takes(row, e.GetRepository()):
	case action == metav1.Action_ACTION_PIN && copiesPinned(rule):
		task.Reference = meta.Digest(e.GetAfter()).String()
		return task
	case action == metav1.Action_ACTION_PUT_TAG && concerns(rule, e.GetTag()):
		return task
	case action == metav1.Action_ACTION_PUSH_MANIFEST:
		m, _ := v.Manifest(e.GetRepository(), meta.Digest(e.GetAfter())) // one that is gone does not travel
		if task.Reference = meta.Digest(m.GetSubject()).String(); task.GetReference() != "" {
			return task
		}
	case rule.GetDeletes() && meta.AskedFor(e) && selects(rule, e.GetTag()) && meta.SubjectOfTag(e.GetTag()) == "":
		task.Deletion, task.Deleted = cmp.Or(e.GetProvenance(), &metav1.Provenance{Time: e.GetWallTime()}), e.GetBefore()
		return task
	}
	return nil
}
