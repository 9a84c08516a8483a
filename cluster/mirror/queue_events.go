package mirror

import (
	"cmp"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxRetriesPerAttachment limits the failed tags that are retried at once because of a new attachment.
const maxRetriesPerAttachment = 32

// readEvents queues the tasks of new events. A mirror that pulls reads events only to notice attachments.
func (q *queue) readEvents(v *meta.View) (err error) {
	rule := q.row.GetRule()
	switch {
	case !rule.GetEvents() && (!rule.GetPull() || q.index == 0 || len(q.entries)+len(q.setbacks) == 0):
		q.feed = eventFeed{cursor: meta.EndOf(v.Index())}
		return nil
	case q.index == 0:
		if q.feed.cursor, err = v.Mirrors().Cursor(q.row.GetName()); err != nil {
			return err
		}
	}
	now, attached := time.Now(), map[string][]*entry{}
	err = q.feed.each(v, &q.m.events, q.row, func(e meta.EventItem, task *metav1.MirrorTask) bool {
		var added []*entry
		if len(q.entries) >= maxQueued {
			return false
		}
		switch {
		case !rule.GetEvents():
		case e.GetAction() == metav1.Action_ACTION_RENAME_REPOSITORY:
			q.startRun(metav1.RunReason_RUN_REASON_RENAME, now)
		default:
			added = append(added, q.requestForEvent(task, now))
		}
		if isAttachment(task.GetReference()) {
			attached[task.GetRepository()] = append(attached[task.GetRepository()], added...)
		}
		return true
	})
	for repository, attachments := range attached {
		q.noteAttachments(repository, attachments, now)
	}
	if q.feed.trimmed && rule.GetEvents() { // even a run in progress may have passed the tags of those events (MIRROR-4)
		q.m.cfg.Log.Warn("events were trimmed before a replication rule read them: it compares all tags and deletes none",
			"mirror", q.row.GetName())
		q.startRun(metav1.RunReason_RUN_REASON_TRIMMED, now)
	}
	return err
}

// requestForEvent queues the task of the event that follows the feed's cursor. It interrupts the copy of a tag's previous value.
func (q *queue) requestForEvent(task *metav1.MirrorTask, now time.Time) *entry {
	e := q.request(demand{task: task, lane: laneEvents, urgent: now, event: true, cursor: q.feed.cursor})
	if a := e.running; a != nil && a.interrupted.Err() == nil && !isAttachment(task.GetReference()) && e.interruptions < maxInterruptions {
		e.interruptions++
		a.interrupt()
	}
	q.outage.hasten()
	return e
}

// noteAttachments handles new signatures or referrers in a repository. The attempts in progress may have missed them, and
// a policy may now accept the tags that it has denied.
func (q *queue) noteAttachments(repository string, attachments []*entry, now time.Time) {
	for _, e := range q.entries {
		if a := e.running; a != nil && e.key.repository == repository && a.begun.Load() {
			a.signed = true
			for _, attachment := range attachments {
				if attachment != e && !slices.Contains(attachment.overtaken, a) {
					attachment.overtaken = append(attachment.overtaken, a)
				}
			}
		}
	}
	var failed []*metav1.Setback
	for key, s := range q.setbacks {
		if key.repository == repository && !isAttachment(key.reference) && s.GetTask().GetDeletion() == nil {
			failed = append(failed, s)
		}
	}
	slices.SortFunc(failed, func(a, b *metav1.Setback) int { return cmp.Compare(b.GetSince(), a.GetSince()) })
	for _, s := range failed[:min(len(failed), maxRetriesPerAttachment)] {
		if e := q.entries[keyOf(s.GetTask())]; e == nil || e.running == nil || !e.running.signed {
			q.request(demand{task: s.GetTask(), lane: laneEvents, urgent: now})
		}
	}
}
