package notify

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (w *harness) row(name string) *metav1.Webhook {
	v := w.State().View()
	defer v.Close()
	row, err := v.Webhooks().Named(name)
	w.must(err)
	return row
}

// update updates a webhook. request is an UpdateWebhookRequest in text format.
func (w *harness) update(name, request string) error {
	req := &adminv1.UpdateWebhookRequest{}
	w.must(prototext.Unmarshal([]byte(request), req))
	row, err := w.n.PrepareUpdate(w.t.Context(), w.row(name), req)
	if err == nil {
		_, err = w.Propose(w.t.Context(), &metav1.Command{Kind: &metav1.Command_UpdateWebhook{UpdateWebhook: &metav1.UpdateWebhook{Webhook: row}}})
	}
	return err
}

func (w *harness) wantInLastRequest(text string, want bool) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if strings.Contains(w.last, text) != want {
		w.t.Errorf("%q in %s: want %v", text, w.last, want)
	}
}

// wantInRequestTo is like wantInLastRequest for one of several receivers.
func (w *harness) wantInRequestTo(host, text string, want bool) {
	w.t.Helper()
	w.mu.Lock()
	w.last = w.lastAt[host]
	w.mu.Unlock()
	w.wantInLastRequest(text, want)
}

// TestOnlyNewImagesAreAnnounced covers NOTIFY-7.
func TestOnlyNewImagesAreAnnounced(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/deploy", "")
		w.create("a/index", "", "tag")
		w.create("a/all", "")
		w.must(w.update("a/all", `fields: "all_pushes" options {all_pushes: true}`))
		life := w.push("a/x", "v1 v2") - 1
		stem := "sha256-" + strings.Repeat("a", 64)
		put := `put_manifest {repository: "a/x" digest: "\x01%32s" media_type: %q body: "b" size: 1 tags: %q}`
		w.do(put, "sig", "m", stem+".sig")
		w.do(put, "att", "m", stem+".att")
		w.do(put, "referrers", "application/vnd.oci.image.index.v1+json", stem)
		w.do(`delete_tag {repository: "a/x" tag: "v1"}`)
		restore := `restore_content {repository: "a/x" life: %d tags {tag: %q digest: "\x01%32s" revision: 1000}}`
		w.do(restore, life, "v1", "v1")
		all := fmt.Sprintf("v1 v2 %s.sig %[1]s.att %[1]s v1", stem)
		w.wantDelivered("deploy", "v1 v2")
		w.wantDelivered("index", all)
		w.wantDelivered("all", all)
		w.wantInRequestTo("all", `"cause":"restore"`, true)
		w.wantInRequestTo("all", "pontoon.image.push", false)

		w.do(put, "copied", "m", fmt.Sprintf("sha256-%x", fmt.Sprintf("%32s", "copied")))
		w.do(put, "image", "m", stem)   // an ordinary image
		w.do(restore, life, "v2", "v1") // a rollback
		w.wantDelivered("deploy", stem+" v2")
		w.wantInRequestTo("deploy", `"cause":"restore"`, true)
		w.wantInRequestTo("deploy", "pontoon.image.push", true)
	})
}

func TestTagFilters(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/one", "", "tag.push", "manifest.push")
		w.must(w.update("a/one", `fields: ["tags", "except_tags"] options {tags: "v*" except_tags: "*-rc*"}`))
		w.push("a/x", "v1 latest v2-rc1 v2")
		w.wantDelivered("one", "v1 v2")
		w.must(w.update("a/one", `fields: "tags"`))
		w.push("a/x", "v3-rc1 edge")
		w.wantDelivered("one", "edge")
	})
}

func TestSlowReceiverSucceedsWithLongerTimeout(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.respondWith(func(ctx context.Context, _, _ string) int {
			select {
			case <-ctx.Done():
				return 0
			case <-time.After(12 * time.Second):
				return http.StatusOK
			}
		})
		w.create("a/one", "")
		w.push("a/x", "v1")
		w.wantDelivered("one", "")
		w.must(w.update("a/one", `fields: "timeout" options {timeout {seconds: 30}}`))
		w.wantDelivered("one", "v1")
	})
}

func TestUpdateKeepsPendingAndDeadLetteredEvents(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/old", "")
		w.rejectPrefix("bad", http.StatusBadRequest)
		w.push("a/x", "v1 bad v2")
		time.Sleep(5 * time.Minute)
		w.wantDelivered("old", "v1 v2")
		w.respondWith(func(_ context.Context, host, _ string) int {
			return map[string]int{"old": http.StatusServiceUnavailable, "new": http.StatusOK}[host]
		})
		w.push("a/x", "v3 v4")
		w.wantDelivered("old", "")
		w.must(w.update("a/old", `fields: ["url", "secret", "headers"] target {url: "https://new/"}`))
		w.wantDelivered("new", "v3 v4")
		w.do(`resend_notices {name: "a/old"}`)
		w.wantDelivered("new", "bad(again)")
		w.wantInLastRequest("CANARY", false)
		w.wantInLastRequest("X-Signature", false)
		w.wantAdvice("")
	})
}

func TestUpdateKeepsSecretsOnlyForTheSameOrigin(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/one", "")
		for request, want := range map[string]string{
			`fields: "url" target {url: "https://two/"}`:                        "also supply or remove the secret and the headers",
			`fields: ["url", "secret"] target {url: "http://one/" secret: "s"}`: "also supply or remove the headers",
			`fields: ["url", "headers"] target {url: "https://one:8443/"}`:      "also supply or remove the secret",
			`fields: "url" target {url: "one"}`:                                 "expected a URL",
			`fields: "timeout" options {timeout {seconds: 301}}`:                "expected 1s to 5m",
			`fields: "tags" options {tags: "v?"}`:                               "matches nothing",
			`fields: "repositories" repositories: "b/**"`:                       "expected b/NAME",
			`fields: "name"`: "not a setting",
		} {
			if err := w.update("a/one", request); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(err.Error(), "CANARY") {
				t.Errorf("%s: got %v, want %q", request, err, want)
			}
		}
		w.must(w.update("a/one", `fields: "url" target {url: "https://one:443/moved"}`))
		w.push("a/x", "v1")
		w.wantDelivered("one:443", "v1")
		w.wantInLastRequest("X-Key:[CANARY]", true)
		w.wantInLastRequest("X-Signature", true)
	})
}

func TestUpdateChangesTheSubscriptionToPulls(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/one", "", "blob.pull")
		w.wantDelivered("one", "")
		w.must(w.update("a/one", `fields: "actions" actions: "manifest.pull"`))
		w.wantDelivered("one", "")
		w.n.Pulled("manifest.pull", &metav1.Event{Repository: "a/x", Tag: "v1"})
		w.wantDelivered("one", "v1")
	})
}

func TestNewLeaderDoesNotReplayEventsSkippedBeforeAnUpdate(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/one", "")
		w.must(w.update("a/one", `fields: "tags" options {tags: "v*"}`))
		w.wantDelivered("one", "")
		w.push("a/x", "edge")
		w.wantDelivered("one", "")
		w.must(w.update("a/one", `fields: "tags"`))
		w.wantDelivered("one", "")
		w.start()
		w.wantDelivered("one", "")
	})
}

func TestUpdateRecordsWhoChoseTheReceiver(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.do(annPolicy, 0, "admin")
		w.create("a/one", `subject: "user:ann"`)
		for _, step := range [][2]string{
			{`fields: "tags" options {tags: "v*"}`, "user:ann"},
			{`fields: "url" target {url: "https://one/other"}`, ""},
		} {
			w.must(w.update("a/one", step[0]))
			v := w.State().View()
			row, err := v.Webhooks().Named("a/one")
			v.Close()
			if got := row.GetMaker().GetAuthor(); err != nil || got != step[1] {
				t.Errorf("%s: got the author %q, %v", step[0], got, err)
			}
		}
	})
}
