package meta

import (
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestWebhookUpdate(t *testing.T) {
	l := timelineAt(t, version9)
	l.do(`apply_policy {end_initial: true sections: "rules" policy {
		rules {name: "ann" who: "user:ann" role: "admin" repositories: "a/x"}
		rules {name: "bob" who: "user:bob" role: "admin" repositories: "b/**"}}}`,
		`create_webhook {webhook {name: "a/w" repositories: "a/x" sealed: "old" options {tags: "v*"}}}`)
	created, _ := l.Applied()
	update := func(user, repositories string) string {
		return fmt.Sprintf(`envelope {actor {subject: "user:%s"}} update_webhook {webhook {name: "a/w" repositories: %q sealed: "new" created {index: %d}}}`, user, repositories, created)
	}
	want := func(text string) {
		t.Helper()
		l.view(func(v *View) {
			w := v.webhook("a/w")
			if got := fmt.Sprintf("%s by %q %v", w.GetSealed(), w.GetMaker().GetSubject(), w.GetOptions().GetTags()); got != text {
				t.Errorf("got %s, want %s", got, text)
			}
		})
	}
	want(`old by "" []`)
	l.expect(metav1.Kind_KIND_UNSUPPORTED, update("ann", "a/x"))
	l.do(`raise_version {version: 10}`)
	l.expect(metav1.Kind_KIND_UNKNOWN, update("bob", "a/x"))
	l.expect(metav1.Kind_KIND_DENIED, update("ann", "a/**"))
	l.do(update("ann", "a/x"))
	l.expect(metav1.Kind_KIND_CONFLICT, update("ann", "a/x"))
	l.do(fmt.Sprintf(`advance_webhooks {steps {name: "a/w" created: %d sealed: "old, with another key"}}`, created))
	want(`new by "user:ann" []`)
}
