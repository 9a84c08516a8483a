package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// seedWebhook creates the webhook PROJECT/seed, with two dead-lettered events and their deliveries.
func seedWebhook(d *actionFixture, project, text string) {
	created := d.harness.command(`create_webhook {webhook {name: "%s/seed" repositories: "%[1]s/**"}}`, project)
	for _, tag := range []string{"v1", "v2"} {
		d.harness.command(`advance_webhooks {steps {name: "%s/seed" created: %d
			set_aside {notice {id: %[4]q action: "tag.push" event {repository: "%[1]s/app" tag: %[4]q}} reason: %[3]q}
			deliveries {id: %[4]q action: "tag.push" repository: "%[1]s/app" tag: %[4]q outcome: %[3]q}}}`, project, created, text, tag)
	}
}

// storedWebhooks stands in for package cluster/notify, which the console cannot import. It sends nothing: a test reports the
// fields of the last update, which it stores in place of the target.
type storedWebhooks struct{}

func (storedWebhooks) Advice(*meta.View) ([]string, error) { return nil, nil }

func (storedWebhooks) Prepare(_ context.Context, req *adminv1.CreateWebhookRequest) (*metav1.Webhook, error) {
	return &metav1.Webhook{Name: req.GetName(), Repositories: req.GetRepositories(), Actions: req.GetActions(), Format: req.GetFormat()}, nil
}

func (storedWebhooks) PrepareUpdate(_ context.Context, old *metav1.Webhook, req *adminv1.UpdateWebhookRequest) (*metav1.Webhook, error) {
	old.Format, old.Sealed = req.GetFormat(), []byte(strings.Join(req.GetFields(), " "))
	old.Options = &metav1.WebhookOptions{}
	option.Copy(old.GetOptions(), req.GetOptions(), option.WebhookNames()...)
	return old, nil
}

func (storedWebhooks) Test(_ context.Context, row *metav1.Webhook) (*adminv1.TestWebhookResponse, error) {
	return &adminv1.TestWebhookResponse{Accepted: len(row.GetSealed()) > 0, Outcome: string(row.GetSealed())}, nil
}

func (storedWebhooks) Describe(_ *meta.View, row *metav1.Webhook) *adminv1.Webhook {
	options := &adminv1.WebhookOptions{}
	option.Copy(options, row.GetOptions(), option.WebhookNames()...)
	return &adminv1.Webhook{Name: row.GetName(), Repositories: row.GetRepositories(), Actions: row.GetActions(), Format: row.GetFormat(), State: "active", Options: options}
}

func TestProjectAdminManagesWebhooks(t *testing.T) {
	d := newActionFixture(t)
	form := d.click(d.get("/ui/projects/shop/webhooks"), "New webhook")
	typed := []string{"name", "ci", "url", "https://ci.example/hunter2", "secret", "hunter2", "header", "Authorization: hunter2"}
	details := d.submit(form.form("save-webhook", typed...)).hidesSecret()
	details.has("The webhook shop/ci was saved", "tag.push", "No events have been sent yet")
	d.submit(form.form("save-webhook", typed...)).hidesSecret().has("already exists")
	d.submit(form.form("save-webhook", "name", "x", "timeout", "NaN")).wantStatus(http.StatusBadRequest)
	d.submit(details.form("test-webhook")).has("The test failed")

	fields := "repositories actions format " + strings.Join(option.WebhookNames(), " ")
	edit := d.click(details, "Edit")
	d.submit(edit.form("save-webhook", "format", "harbor")).has("harbor")
	d.submit(details.form("test-webhook")).has("The test succeeded", fields+".")
	d.submit(edit.form("save-webhook")).wantStatus(http.StatusConflict)
	d.submit(d.get(edit.url).form("save-webhook", "no_secret", "on", "header", "A: hunter2")).hidesSecret()
	d.submit(details.form("test-webhook")).has(fields + " secret headers.")
	d.submit(d.click(details, "Remove").form("remove")).has("was removed", "No webhooks")
}

func TestDeadLetteredEventsAreRetriedSinglyOrTogether(t *testing.T) {
	d := newActionFixture(t)
	seedWebhook(d, "shop", "responded with 400")
	details := d.click(d.get("/ui/projects/shop/webhooks"), "seed")
	details.has("shop/app:v2", "Failed responded with 400")
	d.submit(details.form("/ui/projects/shop/webhooks/view?event=v1&name=shop%2Fseed")).has("queued for a retry: 1", "Retrying")
	d.submit(details.form("retry-events")).has("queued for a retry: 2")
}

func TestEveryWebhookOptionHasAFormField(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root") // the HTTP proxy needs a registry-wide admin
	seedWebhook(d, "shop", "responded with 400")
	const url = "/ui/projects/shop/webhooks/edit?name=shop/seed"
	for _, o := range option.Webhook(&adminv1.WebhookOptions{}) {
		if textsOf(t, "en")[optionKey(o)] == "" {
			t.Errorf("%s has no English label", o.Name)
		}
		value := "on"
		if o.Duration != nil {
			value = fmt.Sprint(o.Description.GetMin().AsDuration().Seconds())
		}
		before := d.get(url)
		d.submit(before.form("save-webhook", o.Name, value)).has("was saved")
		if got := d.get(url).form("save-webhook").values.Get(o.Name); got != value {
			t.Errorf("%s: saved %q, but the form shows %q", o.Name, value, got)
		}
		d.submit(before.form("save-webhook")).wantStatus(http.StatusConflict)
	}
}

func TestWebhookOptionLabelsDefaultToTheDescription(t *testing.T) {
	texts := map[string]string{"hooks.option.tags": "Only these tags"}
	addOptionLabels(texts)
	for key, want := range map[string]string{
		"hooks.option.tags":        "Only these tags",
		"hooks.option.except_tags": "Send no events for tags that match these patterns, separated by commas",
		"hooks.option.timeout":     "Wait this duration for the receiver's response, from 1s to 5m (default 10s), in seconds",
	} {
		if texts[key] != want {
			t.Errorf("%s is %q, expected %q", key, texts[key], want)
		}
	}
	newActionFixture(t).get("/ui/projects/shop/webhooks/new").has("Also send tag.push for restored tags")
}

func TestWebhookFormOfThePreviousReleaseIsSaved(t *testing.T) {
	d := newActionFixture(t)
	seedWebhook(d, "shop", "responded with 400")
	const url = "/ui/projects/shop/webhooks/edit?name=shop/seed"
	d.submit(d.get(url).form("save-webhook", "format", "harbor",
		"tags", "a, b", "except_tags", "c", "timeout", "90", "all_pushes", "on")).has("was saved")
	released := fingerprint("1970-01-01 00:00:00 +0000 UTC  shop/** [] harbor [a b] [c] 1m30s true")
	d.submit(d.get(url).form("save-webhook", seenField, released)).has("was saved")
}

func TestNewWebhookOptionChangesTheFingerprintOnlyIfSet(t *testing.T) {
	h := &adminv1.Webhook{}
	fields := optionFields(option.Webhook(h.GetOptions()))
	before := webhookFingerprint(h, fields)
	for value, want := range map[string]bool{"": false, "on": true} {
		after := webhookFingerprint(h, append(fields, formField{Name: "later", Value: value}))
		if changed := after != before; changed != want {
			t.Errorf("value %q: changed is %t, expected %t", value, changed, want)
		}
	}
}
