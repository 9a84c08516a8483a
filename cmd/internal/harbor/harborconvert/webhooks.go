package harborconvert

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// webhookActions maps Harbor's event types to actions.
var webhookActions = map[string]string{
	"PUSH_ARTIFACT": "tag.push", "PULL_ARTIFACT": "manifest.pull", "DELETE_ARTIFACT": "manifest.delete",
	"SCANNING_COMPLETED": "scan.complete",
}

// Secret is an environment variable that the files refer to.
type Secret struct {
	Variable string `json:"variable"`
	Value    string `json:"value"`
}

// Secrets reads the URLs and headers of all webhooks. It includes disabled webhooks, because the files are still applied after
// the switch has disabled them in Harbor.
func Secrets(ctx context.Context, client *harbor.Client) (secrets []Secret, err error) {
	r, err := newResult(ctx, client, time.Time{})
	if err != nil {
		return nil, err
	}
	err = harbor.ForEach(ctx, client, r.parts[1:], func(ctx context.Context, p *part) error {
		webhooks, err := p.Webhooks(ctx, p.project)
		for _, w := range webhooks {
			p.convertWebhook(w)
		}
		return err
	})
	for _, p := range r.parts {
		secrets = append(secrets, p.secrets...)
	}
	return secrets, err
}

// secret returns a reference to a variable. Its hint has the variable's name for writeFile.
func (p *part) secret(variable, value string) *adminv1.ObjectSecret {
	p.secrets = append(p.secrets, Secret{variable, value})
	return &adminv1.ObjectSecret{Hint: variable}
}

func (p *part) convertWebhooks(ctx context.Context) error {
	webhooks, err := p.Webhooks(ctx, p.project)
	var objects []*adminv1.Object
	for _, w := range webhooks {
		if !w.Enabled || !p.Settings.WebhooksEnabled.Value {
			p.note(disabled, "webhook "+p.qualify(w.Name))
			continue
		}
		objects = append(objects, p.convertWebhook(w)...)
	}
	p.settings = append(p.settings, p.withinLimit("webhook", maxProjectAutomations, objects)...)
	return err
}

// convertWebhook returns an object for each valid target, and records its secrets.
func (p *part) convertWebhook(w harbor.Webhook) (objects []*adminv1.Object) {
	actions := p.convertEvents(w)
	for i, target := range w.Targets {
		name := p.qualify(numbered(harbor.ObjectName(w.Name), i))
		if len(actions) == 0 || !validTarget(target) {
			p.note(invalidWebhook, name)
			continue
		}
		spec := p.convertTarget(name, fmt.Sprintf("HARBOR_WEBHOOK_%d_%d", w.ID, i+1), target)
		spec.Actions = actions
		objects = append(objects, &adminv1.Object{Name: name, Spec: &adminv1.Object_Webhook{Webhook: spec}})
	}
	return objects
}

// numbered names one of several objects that result from one of Harbor's. harbor.ObjectName never returns two underscores.
func numbered(name string, index int) string {
	if index == 0 {
		return name
	}
	return fmt.Sprintf("%s__%d", name, index+1)
}

func (p *part) convertEvents(w harbor.Webhook) (actions []string) {
	var lost []string
	for _, event := range w.Events {
		if action := webhookActions[event]; action != "" {
			actions = append(actions, action)
		} else {
			lost = append(lost, event)
		}
		if event == "SCANNING_COMPLETED" {
			p.note(scanEvents, p.qualify(w.Name))
		}
	}
	if len(lost) > 0 {
		p.note(lostEvents, p.qualify(w.Name)+": "+strings.Join(sortedSet(lost), ", "))
	}
	return sortedSet(actions)
}

func validTarget(t harbor.WebhookTarget) bool {
	u, err := url.Parse(t.Address)
	return err == nil && u.Hostname() != "" && (u.Scheme == "http" || u.Scheme == "https") &&
		(t.Type == "http" || t.Type == "slack") && httpguts.ValidHeaderFieldValue(t.AuthHeader)
}

// convertTarget treats every URL as a secret, because any part of it can be a token.
func (p *part) convertTarget(name, variable string, t harbor.WebhookTarget) *adminv1.WebhookSpec {
	spec := &adminv1.WebhookSpec{Repositories: policy.ProjectPattern(p.project.Name), Format: "harbor"}
	spec.Url = p.secret(variable+"_URL", t.Address)
	if strings.TrimSpace(t.AuthHeader) != "" {
		spec.Headers = p.secret(variable+"_HEADERS", "Authorization: "+t.AuthHeader)
	}
	switch {
	case t.Type == "slack":
		spec.Format = "slack"
	case t.Format == "CloudEvents":
		spec.Format = "cloudevents"
		p.note(cloudEvents, name)
	}
	if t.Insecure && strings.HasPrefix(t.Address, "https:") {
		p.note(verifiesTLS, "webhook "+name)
	}
	return spec
}
