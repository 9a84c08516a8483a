package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (a args) webhookStep() *metav1.WebhookStep {
	s := &metav1.WebhookStep{Name: a.str("name"), Created: uint64(a.num("created")), Cursor: &metav1.Cursor{Index: uint64(a.num("to"))}, Resent: a.str("resent")}
	if a.flag("aside") {
		s.SetAside = &metav1.SetAside{Notice: &metav1.Notice{Id: a.str("aside")}}
	}
	return s
}

func showWebhooks(v *View, _ args) (string, error) {
	all, err := v.Webhooks().All()
	return items(all, false, func(w *metav1.Webhook) string {
		at, _ := v.Webhooks().Cursor(w.GetName())
		_, halt := v.Webhooks().Rights(w)
		return fmt.Sprintf("%s at=%s aside=%d again=%d halt=%v", w.GetName(), at.ID(), w.GetSetAside(), w.GetAgain(), halt)
	}), err
}

// webhookLog returns a log with the commands for webhooks.
func webhookLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=7
term n=1
webhook name=a/w repos=a/**
webhook name=all repos=**
advance-webhook name=a/w created=3 to=4 aside=4.0
advance-webhook name=a/w created=3 to=5 aside=5.0
resend name=a/w
advance-webhook name=a/w created=3 resent=4.0
resume-webhooks
remove-webhook name=all
`)
}

func TestWebhooksAndDeadLettersAreBounded(t *testing.T) {
	s := &storyRunner{t: t, state: newState(t), names: map[string]string{}}
	s.must("init version=7\nterm n=1\nwebhook name=w repos=**")
	for line, most := range map[string]int{"webhook name=a/w%d repos=a/**": maxProjectWebhooks, "advance-webhook name=w created=3 aside=%d": MaxSetAside} {
		for i := range most + 1 {
			if got := s.runEntry([]string{fmt.Sprintf(line, i)}); strings.HasPrefix(got, "ok") != (i < most) {
				t.Fatalf("%s with %d: %s", line, i, got)
			}
		}
	}
}

func TestEachManifestOfARemovedRepositoryHasAnEventFromVersion7On(t *testing.T) {
	for version, want := range map[string]int{"6": 0, "7": 2} {
		s := &storyRunner{t: t, state: newState(t), names: map[string]string{}}
		s.must("init version=" + version + "\nterm n=1\nput repo=r digest=@m tags=t\nput repo=r digest=@n\ndelete-repo repo=r limit=2\ndelete-repo repo=r limit=100")
		if got := s.runEntry([]string{"events?"}); strings.Count(got, "delete_manifest r tag= @") != want {
			t.Errorf("version %s: %s", version, got)
		}
	}
}
