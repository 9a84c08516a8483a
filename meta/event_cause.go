package meta

import (
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The causes of content events. Event consumers see these names, so they never change.
const (
	CausePush        = "push"
	CauseDelete      = "delete"
	CauseBulkDelete  = "bulk-delete" // a user's one-off rule, such as a tag pattern
	CauseRestore     = "restore"
	CausePromotion   = "promotion"
	CauseReplication = "replication"
	CauseImport      = "import"
	CausePullThrough = "pull-through"
	CauseEviction    = "eviction"
	CauseRetention   = "retention"
	CauseGC          = "gc"
	CauseScan        = "scan"
	CauseRename      = "rename"
)

// HasSourceRepository reports whether an event's subject is the source of a mount, or the old name of a renamed repository.
func HasSourceRepository(e *metav1.Event) bool {
	return e.GetAction() == metav1.Action_ACTION_MOUNT_BLOB || e.GetAction() == metav1.Action_ACTION_RENAME_REPOSITORY
}

// EventCause returns what caused a content event, or "" for any other event. Before version 10, a bulk deletion is
// reported as retention, and the requests of another registry's mirror or of an import as a push or a deletion.
func EventCause(e *metav1.Event) string {
	subject, job := e.GetSubject(), ""
	if HasSourceRepository(e) {
		subject = ""
	}
	if e.GetMethod() == "system" {
		job = e.GetActor()
	}
	switch action := ContentAction(e.GetAction()); {
	case e.GetCause() != "", action == "":
		return e.GetCause()
	case e.GetAction() == metav1.Action_ACTION_NEW_FINDINGS:
		return CauseScan
	case e.GetAction() == metav1.Action_ACTION_RENAME_REPOSITORY:
		return CauseRename
	case subject == subjectRestore, e.GetAction() == metav1.Action_ACTION_RESTORE_REPOSITORY:
		return CauseRestore
	case strings.HasPrefix(subject, subjectPromoted):
		return CausePromotion
	case strings.HasPrefix(subject, subjectAdopted), job == "system:import":
		return CauseImport
	case strings.HasPrefix(subject, subjectRetention):
		return CauseRetention
	case job == Fetcher().GetName() && subject == subjectForEver:
		return CauseEviction
	case job == Fetcher().GetName():
		return CausePullThrough
	case strings.HasPrefix(job, "system:mirror:"):
		return CauseReplication
	case job == "system:gc":
		return CauseGC
	case strings.HasSuffix(action, ".delete"):
		return CauseDelete
	}
	return CausePush
}

// explicitCause returns the cause to store with the command's content events, or "" if EventCause can derive it.
func (t *change) explicitCause() string {
	switch {
	case t.system.GetVersion() < version10:
		return ""
	case t.cause.GetOnce():
		return CauseBulkDelete
	case t.cause.GetForEver() && t.cause.GetEnding() == metav1.Ending_ENDING_COLLECTED: // Tidy may complete an eviction
		return CauseEviction
	case t.env.GetJob() == JobImport:
		return CauseImport
	case t.env.GetJob() != "", t.env.GetProvenance().GetRelayed():
		return CauseReplication
	}
	return ""
}
