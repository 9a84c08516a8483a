package notify

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// runAsJobs restarts the notifier's jobs. The returned function waits a minute, and checks their problems.
func (w *harness) runAsJobs() (wantProblem func(string)) {
	w.stop()
	var jobs health.Registry
	var both sync.WaitGroup
	ctx, cancel := context.WithCancel(w.t.Context())
	both.Go(func() { jobs.Run(ctx, "pull-events", false, w.n.Run) })
	both.Go(func() { jobs.Run(ctx, "webhooks", true, w.n.Lead) })
	w.stop = func() { cancel(); both.Wait() }
	return func(want string) {
		w.t.Helper()
		time.Sleep(time.Minute)
		var got []health.Problem
		for _, s := range jobs.Status(ctx) {
			got = append(got, s.Problems...)
		}
		if !strings.Contains(fmt.Sprint(got), want) || (want == "" && got != nil) {
			w.t.Errorf("problems %q, want %q", got, want)
		}
	}
}

func (w *harness) pullImage() {
	w.n.Pulled("manifest.pull", &metav1.Event{Repository: "a/x", Tag: "pulled", WallTime: time.Now().UnixNano()})
}

func TestFailingReceiverIsAProblemUntilItRecovers(t *testing.T) {
	withHarness(t, func(w *harness) {
		wantProblem := w.runAsJobs()
		w.create("a/r", "", "tag.push", "manifest.pull")
		wantProblem("")
		w.rejectPrefix("", 500)
		w.push("a/x", "v1")
		wantProblem("is failing: responded with 500")
		w.pullImage()
		wantProblem("loses pull events")
		w.respondWith(nil)
		w.pullImage()
		wantProblem("")
	})
}

func TestChatBacklogIsLag(t *testing.T) {
	withChats(t, func(w *harness, _ *chatMock) {
		wantProblem := w.runAsJobs()
		w.push("a/x", numbered("v", 100))
		wantProblem("behind")
		if lag := w.n.Figures().Lag; lag < time.Minute {
			t.Errorf("lag %v", lag)
		}
		time.Sleep(20 * time.Minute)
		wantProblem("")
	})
}

func TestPullsAndChangesShareTheRateOfAChat(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		withChats(t, func(w *harness, chat *chatMock) {
			for i := range nodes {
				w.do(`put_node {node {id: "n%d" name: "n%[1]d"}}`, i)
			}
			row, err := w.n.Prepare(w.t.Context(), &adminv1.CreateWebhookRequest{Name: "a/chat", Repositories: "a/**", Format: chat.format,
				Actions: []string{"tag.push", "manifest.pull"}, Target: &adminv1.WebhookTarget{Url: "https://chat/CANARY?sig=CANARY"}})
			w.must(err)
			w.do(`remove_webhook {name: "a/chat"}`)
			w.do(`create_webhook {webhook {%s}}`, prototext.Format(row))
			var next time.Time
			chat.respondWith(func(string) (int, string) {
				if time.Now().Before(next) {
					t.Errorf("%s got a message %v early", chat.format, time.Until(next))
				}
				next = time.Now().Add(time.Duration(nodes) * chatIntervals[chat.format])
				if len(chat.tried) == 1 {
					next = time.Now().Add(time.Minute)
					return 429, "60"
				}
				return 0, ""
			})
			time.Sleep(time.Minute)
			w.push("a/x", "v1 v2 v3")
			for range 3 {
				w.pullImage()
			}
			time.Sleep(10 * time.Minute)
			if f := w.n.Figures(); f.Delivered+f.Dropped != 6 || f.Dropped > 1 {
				t.Errorf("%+v", f)
			}
		})
	}
}

func TestWebhookOfAProjectWarnsOfAnomalyAlerts(t *testing.T) {
	withHarness(t, func(w *harness) {
		v := w.State().View()
		defer v.Close()
		for repositories, want := range map[string]bool{"a/**": true, "a/x": true, "**": false} {
			got := w.n.Describe(v, &metav1.Webhook{Repositories: repositories, Actions: []string{meta.AnomalyAction}})
			if strings.Contains(got.GetReason(), "never receives") != want {
				t.Errorf("%s: %v", repositories, got)
			}
		}
	})
}
