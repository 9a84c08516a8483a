package mirror

import (
	"cmp"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// feedPages limits the pages of events that one view reads for a mirror.
const feedPages = 10

// eventFeed reads the events of one mirror.
type eventFeed struct {
	// cursor is the start position, and afterwards the position of the last event read.
	cursor meta.EventCursor
	// read counts all events read, relevant or not. more reports that further events follow.
	read int
	more bool
	// trimmed reports that unread events were trimmed. Reading continues after them.
	trimmed bool
	// skippedDeletion reports that a deletion was skipped which an update of the rule could select.
	skippedDeletion bool
}

// each calls fn with each event that concerns the mirror and its task, until fn returns false.
func (f *eventFeed) each(
	v *meta.View, summary *eventSummary, row *metav1.Mirror, fn func(meta.EventItem, *metav1.MirrorTask) bool,
) error {
	gap, err := job.SkipTrimmed(v, &f.cursor)
	f.trimmed = gap != nil
	if err != nil {
		return err
	}
	if err := summary.skip(v, row, f); err != nil {
		return err
	}
	f.more, err = job.ReadEvents(v, &f.cursor, pageSize, feedPages, func(e meta.EventItem) bool {
		task := taskOf(v, row, e)
		if task != nil && !fn(e, task) {
			return false
		}
		f.read++
		if !f.skippedDeletion && task == nil {
			f.skippedDeletion = row.GetRule().GetDeletes() && inProject(row, e.GetRepository()) && meta.AskedFor(e.Event)
		}
		return true
	})
	return err
}

// inProject reports whether a repository is one that a mirror's rule may cover, now or after an update.
func inProject(row *metav1.Mirror, repository string) bool {
	project, _, limited := strings.Cut(row.GetName(), "/")
	return !limited || strings.HasPrefix(repository+"/", project+"/")
}

func mayNeedTask(action metav1.Action) bool {
	return action == metav1.Action_ACTION_PIN || meta.ContentAction(action) != ""
}

// taskOf returns the task for an event, or nil if the event does not concern the mirror.
func taskOf(v *meta.View, row *metav1.Mirror, e meta.EventItem) *metav1.MirrorTask {
	rule, task := row.GetRule(), &metav1.MirrorTask{Repository: e.GetRepository(), Reference: e.GetTag()}
	switch action := e.GetAction(); {
	case !mayNeedTask(action) || !v.Mirrors().Takes(row, e.GetRepository()):
	case e.GetCached(): // the mirror has not copied this tag, so the tag on the target is another one
	case action == metav1.Action_ACTION_RENAME_REPOSITORY: // it needs a run, because the tags have no events
		return task
	case action == metav1.Action_ACTION_PIN && copiesPinned(rule):
		task.Reference = meta.Digest(e.GetAfter()).String()
		return task
	case action == metav1.Action_ACTION_PUT_TAG && concerns(rule, e.GetTag()):
		return task
	case action == metav1.Action_ACTION_PUSH_MANIFEST:
		m, _ := v.Manifest(e.GetRepository(), meta.Digest(e.GetAfter())) // a deleted manifest is not copied
		task.Reference = meta.Digest(m.GetSubject()).String()
		if task.GetReference() != "" {
			return task
		}
	case rule.GetDeletes() && e.Index > row.GetDeletesAfter() && meta.AskedFor(e.Event) &&
		selects(rule, e.GetTag()) && meta.SubjectOfTag(e.GetTag()) == "":
		task.Deletion, task.Deleted = cmp.Or(e.GetProvenance(), &metav1.Provenance{Time: e.GetWallTime()}), e.GetBefore()
		return task
	}
	return nil
}
