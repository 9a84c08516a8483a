package admin

import (
	"cmp"
	"context"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// webhookComparer is the optional part of a Notifier that compares a spec with a stored webhook.
type webhookComparer interface {
	Notifier
	webhookUpdater
	NormalizeSpec(*adminv1.WebhookSpec) error
	Spec(row *metav1.Webhook, hash func(purpose string, secret []byte) string) *adminv1.WebhookSpec
	HasSecret(row *metav1.Webhook, field, value string) bool
}

func webhookObjects(c Config) objectFeature {
	notifier, ok := c.Notifier.(webhookComparer)
	if !ok || c.Fingerprint == nil {
		return objectFeature{}
	}
	k := webhookObjectKind{notifier, c.Fingerprint}
	return objectFeature{
		kinds: map[metav1.ObjectKind]objectKind{metav1.ObjectKind_OBJECT_KIND_WEBHOOK: k},
		stages: []objectStage{
			{orderSettings, k.write},
			deleteEach(orderRelease, metav1.ObjectKind_OBJECT_KIND_WEBHOOK, func(name string) *metav1.Command {
				return &metav1.Command{Kind: &metav1.Command_RemoveWebhook{RemoveWebhook: &metav1.RemoveWebhook{Name: name}}}
			}),
		},
	}
}

type webhookObjectKind struct {
	notifier    webhookComparer
	fingerprint func(purpose string, secret []byte) string
}

func (k webhookObjectKind) normalize(o *adminv1.Object) error {
	s := o.GetWebhook()
	if project, _ := splitObjectName(o.GetName()); s.GetRepositories() == "" {
		s.Repositories = policyScope(project)
		if policy.CheckPattern(s.GetRepositories()) != nil {
			return invalidField(metav1.Noun_NOUN_WEBHOOK, "name", "expected PROJECT/NAME or NAME")
		}
	}
	return cmp.Or(
		checkField("repositories", policy.CheckPattern, s.GetRepositories()), checkFeedName(o.GetName(), s.GetRepositories()),
		k.notifier.NormalizeSpec(s))
}

func (k webhookObjectKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	rows, err := v.Webhooks().In(first)
	if row, _ := v.Webhooks().Named(first); row != nil { // In has returned the error
		rows = append(rows, row)
	}
	for _, row := range rows {
		if !strings.HasPrefix(row.GetName(), meta.ConfiguredWebhook) {
			out = append(out, &adminv1.Object{
				Name: row.GetName(),
				Spec: &adminv1.Object_Webhook{Webhook: k.notifier.Spec(row, k.fingerprint)},
			})
		}
	}
	return out, err
}

func (webhookObjectKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	return feedScope(o.GetName(), o.GetWebhook().GetRepositories())
}

func (webhookObjectKind) uses(*meta.View, *adminv1.Object) []objectRef { return nil }

func (k webhookObjectKind) sameSecret(v *meta.View, name, field, value string) (bool, error) {
	row, err := v.Webhooks().Named(name)
	return err == nil && k.notifier.HasSecret(row, field, value), err
}

func (k webhookObjectKind) write(ctx context.Context, p *objectPlan) error {
	err := p.restartStopped(metav1.ObjectKind_OBJECT_KIND_WEBHOOK, func(c *objectChange, expired bool) (bool, error) {
		row, err := p.view.Webhooks().Named(c.name)
		// Without a supplied URL, the former creator may have chosen the receiver.
		return err == nil && supplied(c.want.GetWebhook().GetUrl()) != nil &&
			(expired || k.notifier.Describe(p.view.View, row).GetState() == "stopped"), err
	})
	changes, rows := p.upserts(metav1.ObjectKind_OBJECT_KIND_WEBHOOK), map[string]*metav1.Webhook{}
	for i := 0; i < len(changes) && err == nil; i++ {
		rows[changes[i].name], err = p.view.Webhooks().Named(changes[i].name)
		spec := changes[i].want.GetWebhook()
		if warning := meta.WebhookWarning(spec.GetRepositories(), spec.GetActions()); warning != "" {
			p.warn("webhook " + changes[i].name + ": " + warning)
		}
	}
	if err == nil {
		p.prepareAndRun(changes, func(c *objectChange) (*metav1.Command, error) {
			command, err := k.command(ctx, c, rows[c.name])
			if meta.KindOf(err) == metav1.Kind_KIND_INVALID { // the other fields have been validated
				err = invalid(metav1.Noun_NOUN_WEBHOOK, "%w", asField("url", err))
				if c.stored != nil { // if it is valid as a new webhook, only the stored secrets cannot be kept
					_, errIfNew := k.command(ctx, c, nil)
					err = conflictIf(errIfNew == nil, err)
				}
			}
			return command, err
		})
	}
	return err
}

// command returns the command that creates a webhook if old is nil, and otherwise changes it in place.
func (k webhookObjectKind) command(ctx context.Context, c *objectChange, old *metav1.Webhook) (*metav1.Command, error) {
	s := c.want.GetWebhook()
	target := &adminv1.WebhookTarget{
		Url:     s.GetUrl().GetValue(),
		Secret:  s.GetSecret().GetValue(),
		Headers: strings.FieldsFunc(s.GetHeaders().GetValue(), func(r rune) bool { return r == '\n' }),
	}
	options := &adminv1.WebhookOptions{}
	option.Copy(options, s, option.WebhookNames()...)
	if old == nil {
		row, err := k.notifier.Prepare(ctx, &adminv1.CreateWebhookRequest{
			Name:         c.name,
			Repositories: s.GetRepositories(),
			Actions:      s.GetActions(),
			Format:       s.GetFormat(),
			Target:       target,
			Options:      options,
		})
		return &metav1.Command{Kind: &metav1.Command_CreateWebhook{CreateWebhook: &metav1.CreateWebhook{Webhook: row}}}, err
	}
	req := &adminv1.UpdateWebhookRequest{
		Name: c.name, Repositories: s.GetRepositories(), Actions: s.GetActions(), Format: s.GetFormat(), Target: target, Options: options,
		Fields: append([]string{"repositories", "actions", "format"}, option.WebhookNames()...),
	}
	for field, secret := range map[string]*adminv1.ObjectSecret{"url": s.GetUrl(), "secret": s.GetSecret(), "headers": s.GetHeaders()} {
		if supplied(secret) != nil {
			req.Fields = append(req.Fields, field)
		}
	}
	row, err := k.notifier.PrepareUpdate(ctx, old, req)
	return &metav1.Command{Kind: &metav1.Command_UpdateWebhook{UpdateWebhook: &metav1.UpdateWebhook{Webhook: row}}}, err
}
