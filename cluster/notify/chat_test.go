package notify

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// withChats runs a test with the webhook a/chat in each chat format, and checks that its URL stays secret.
func withChats(t *testing.T, test func(*harness, *chatMock)) {
	for _, format := range []string{payload.Slack, payload.Teams} {
		withHarness(t, func(w *harness) {
			chat := &chatMock{t: w.t, format: format}
			w.prepare()
			w.n.filtered.Transport = chat
			w.run()
			row, err := w.n.Prepare(w.t.Context(), &adminv1.CreateWebhookRequest{
				Name: "a/chat", Repositories: "a/**", Format: format, Target: &adminv1.WebhookTarget{Url: "https://chat/CANARY?sig=CANARY"},
			})
			w.must(err)
			w.do(`create_webhook {webhook {%s}}`, prototext.Format(row))
			test(w, chat)
			w.stop()
			v := w.State().View()
			defer v.Close()
			row, _ = v.Webhooks().Named("a/chat")
			deliveries, _ := v.Webhooks().Deliveries("a/chat")
			if shown := fmt.Sprint(row, w.n.Describe(v, row), deliveries, &w.log, chat.tried); strings.Contains(shown, "CANARY") {
				w.t.Errorf("the URL is shown: %s", shown)
			}
		})
	}
}

func (m *chatMock) respondWith(fn func(string) (int, string)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.respond = fn
}

// wantShown waits, and checks the tags of all messages in the channel.
func (m *chatMock) wantShown(after time.Duration, want string) {
	m.t.Helper()
	time.Sleep(after)
	m.mu.Lock()
	defer m.mu.Unlock()
	got := regexp.MustCompile(`(?s)Tag pushed\nregistry.test/a/x:(\w+)\n.*?;`).ReplaceAllString(strings.Join(m.shown, ";")+";", "$1 ")
	if got = strings.Trim(got, " ;"); got != want {
		m.t.Errorf("%s shows %q, want %q", m.format, got, want)
	}
}

func TestChatsArePacedAndRetryAfterIsRespected(t *testing.T) {
	withChats(t, func(w *harness, chat *chatMock) {
		chat.respondWith(func(string) (int, string) {
			if len(chat.tried) == 2 {
				return 429, "300"
			}
			return 0, ""
		})
		w.push("a/x", "v1 v2 v3 v4")
		chat.wantShown(4*time.Minute, "v1 v2")
		chat.wantShown(2*time.Minute, "v1 v2 v3 v4")
	})
}

func TestChatsGetNoProbes(t *testing.T) {
	// Slack responds to an unknown URL with 302.
	for status, afterOutage := range map[int]string{302: "v1", 400: "v1 v3", 404: "v1", 500: "v1"} {
		withChats(t, func(w *harness, chat *chatMock) {
			chat.respondWith(func(text string) (int, string) {
				if strings.Contains(text, ":v2") {
					return status, ""
				}
				return 0, ""
			})
			w.push("a/x", "v1 v2 v3")
			chat.wantShown(time.Hour, afterOutage)
			chat.respondWith(nil)
			if w.do(`resend_notices {name: "a/chat"}`); status == 400 {
				chat.wantShown(time.Minute, "v1 v3 v2")
			} else {
				chat.wantShown(time.Minute, "v1 v2 v3")
			}
		})
	}
}

func TestChatMessagesArePlainTextWithinTheLimits(t *testing.T) {
	const markup = "<!channel> & *[a](https://b)* :x:"
	for format, render := range map[string]func([]byte) (string, error){payload.Slack: renderSlack, payload.Teams: renderTeams} {
		for _, action := range append(meta.ContentActions(), "manifest.pull", payload.Test, "added.later") {
			for _, text := range []string{"", "{{{DATE(2020-01-01T00:00:00Z)}}\n\xff", strings.Repeat("&", 5000), strings.Repeat("😀\"", 5000)} {
				m := payload.Message{Action: action, Registry: "r.test", Repository: text, Summary: markup, User: text, Findings: &payload.Findings{Scanner: text}}
				for range 10 {
					m.Findings.Worst = append(m.Findings.Worst, payload.Finding{ID: text, Package: text})
				}
				_, body, _ := payload.Write(format, "", m)
				shown, err := render(body)
				if err != nil || !payload.Tells(format, action) || !strings.Contains(shown, markup) || action == "added.later" && !strings.HasPrefix(shown, "Event added.later\nr.test") {
					t.Errorf("%s of %s: %v: %.300s", format, action, err, shown)
				}
			}
		}
	}
}
