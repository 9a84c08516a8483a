package meta

import (
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// causedBy runs commands and checks the cause of each content event of the last one.
func (l timeline) causedBy(want string, commands ...string) {
	l.t.Helper()
	l.do(commands...)
	index, _ := l.Applied()
	l.view(func(v *View) {
		events, _, err := v.Events(EndOf(index-1), maxStep)
		if err != nil || len(events) == 0 {
			l.t.Errorf("%s: no events: %v", commands, err)
		}
		for _, e := range events {
			if got := EventCause(e.Event); got != want {
				l.t.Errorf("%s: got %q for %v, want %q", commands, got, e.Event, want)
			}
		}
	})
}

func TestEventsReportTheirCause(t *testing.T) {
	for _, version := range []int{version9, version10} {
		l := timelineAt(t, version)
		since10 := func(cause, before string) string {
			if version < version10 {
				return before
			}
			return cause
		}
		l.causedBy(CausePush, putTag("app", "v1", "a"))
		life, _ := l.Applied()
		l.causedBy(since10(CauseImport, CausePush), `envelope {job: "import"}`+putTag("app", "v2", "b"))
		l.causedBy(since10(CauseReplication, CausePush), `envelope {job: "mirror"}`+putTag("app", "v3", "c"))
		l.causedBy(since10(CauseReplication, CauseDelete), `envelope {provenance {time: 5 relayed: true}} delete_tag {repository: "app" tag: "v3"}`)
		tagValue := func(tag string) (text string) {
			l.view(func(v *View) {
				row := v.tag("app", tag)
				text = fmt.Sprintf(`tags {tag: %q digest: %q revision: %d}`, tag, row.GetDigest(), row.GetRevision())
			})
			return text
		}
		v1 := tagValue("v1")
		l.causedBy(CauseDelete, `delete_tag {repository: "app" tag: "v1"}`)
		l.causedBy(CauseRestore, fmt.Sprintf(`restore_content {repository: "app" life: %d %s}`, life, v1))
		for tag, once := range map[string]bool{"v1": false, "v2": true} {
			l.do(fmt.Sprintf(`begin_run {repositories: "**" once: %v}`, once))
			run, _ := l.Applied()
			want := map[bool]string{false: CauseRetention, true: since10(CauseBulkDelete, CauseRetention)}[once]
			l.causedBy(want, fmt.Sprintf(`expire_tags {run: %d repository: "app" %s}`, run, tagValue(tag)))
		}
	}
}

func TestCauseIsDerivedFromEventsOfEarlierVersions(t *testing.T) {
	const put, del = metav1.Action_ACTION_PUT_TAG, metav1.Action_ACTION_DELETE_TAG
	for e, want := range map[*metav1.Event]string{
		{Action: put, Subject: "promoted from a"}:                                   CausePromotion,
		{Action: put, Subject: "adopted from old"}:                                  CauseImport,
		{Action: put, Actor: "system:mirror:a/in", Method: "system"}:                CauseReplication,
		{Action: put, Actor: "system:proxy", Method: "system"}:                      CausePullThrough,
		{Action: del, Actor: "system:proxy", Method: "system", Subject: "for ever"}: CauseEviction,
		{Action: del, Actor: "system:gc", Method: "system"}:                         CauseGC,
		{Action: del, Actor: "system:gc", Method: "htpasswd"}:                       CauseDelete,
		{Action: metav1.Action_ACTION_MOUNT_BLOB, Subject: "restore"}:               CausePush,
		{Action: metav1.Action_ACTION_NEW_FINDINGS, Subject: "restore"}:             CauseScan,
		{Action: metav1.Action_ACTION_PIN, Subject: "restore"}:                      "",
	} {
		if got := EventCause(e); got != want {
			t.Errorf("%v: got %q, want %q", e, got, want)
		}
	}
}
