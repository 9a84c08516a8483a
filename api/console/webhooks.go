package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (c *Console) routeWebhooks() {
	c.projectTab("webhooks", c.webhookList)
	c.projectTab("webhooks/new", func(v *visit, at place) (*page, error) { return c.webhookForm(v, at, nil), nil })
	c.projectTab("webhooks/view", withEntry(webhookKind, c.findWebhook, c.webhookDetails))
	c.projectTab("webhooks/edit", withEntry(webhookKind, c.findWebhook, c.webhookForm))
	c.projectTab("webhooks/remove", withEntry(webhookKind, c.findWebhook, c.webhookRemoval))
}

// withEntry returns a builder for a page about the webhook, mirror or remote that the parameter "name" selects. An entry of
// another project counts as missing.
func withEntry[T any](
	kind metav1.ObjectKind, find func(v *visit, at place, name string) ([]T, error), build func(*visit, place, T) *page,
) pageBuilder {
	return func(v *visit, at place) (*page, error) {
		name := v.query("name")
		if name == "" || !strings.HasPrefix(name, at.fullName("")) {
			return v.gone(at.URL, name)
		}
		found, err := find(v, at, name)
		if notFound(err) || (err == nil && len(found) == 0) {
			return v.gone(at.URL, name)
		}
		if err != nil {
			return nil, err
		}
		return build(v, at, found[0]).about(kind, name), nil
	}
}

// fullName returns PROJECT/NAME for a name that is entered in a project's tab.
func (at place) fullName(name string) string {
	if at.Project == nil {
		return name
	}
	return at.Name() + "/" + at.shortName(name)
}

// shortName omits the project from a name in that project's tab.
func (at place) shortName(name string) string { return strings.TrimPrefix(name, at.Name()+"/") }

// feedState shows the state of a webhook or mirror with its reason.
func feedState(state, reason string) element {
	lines := stacked{badge(new(clusterPage).StateTone(state), tr("cluster.feed_state."+state)), muted(english(reason))}
	if state == "stopped" {
		lines = append(lines, muted(tr("offboard.restart")))
	}
	return lines
}

// button returns a form without fields, for an operation that changes no setting.
func button(id, key string, do func() error) *inputForm {
	return &inputForm{ID: id, Key: key, Do: do, Operation: true}
}

func (c *Console) findWebhook(v *visit, _ place, name string) ([]*adminv1.Webhook, error) {
	res, err := invoke(v, c.api.Webhook.ListWebhooks, &adminv1.ListWebhooksRequest{Name: name})
	return res.GetWebhooks(), err
}

func (c *Console) webhookList(v *visit, at place) (*page, error) {
	res, err := invoke(v, c.api.Webhook.ListWebhooks, &adminv1.ListWebhooksRequest{Project: at.Name()})
	if err != nil {
		return nil, err
	}
	list := &table{Key: "tab.webhooks", Empty: "hooks.none", Columns: []column{
		{Key: "act.name"},
		{Key: "act.state", Text: true},
		{Key: "hooks.receiver", Text: true, Wide: true},
		{Key: "hooks.actions", Text: true, Wide: true},
		{Key: "cluster.webhooks.delivered", Wide: true},
		{Key: "cluster.webhooks.aside", Number: true, Wide: true},
	}}
	for _, h := range res.GetWebhooks() {
		name, view := at.shortName(h.GetName()), at.link("view", "name", h.GetName())
		list.addObject(objectRef{webhookKind, h.GetName()}, name, []element{
			anchor(view, plain(name)),
			feedState(h.GetState(), h.GetReason()),
			code(h.GetReceiver()),
			stacked(each(h.GetActions(), actionName)),
			ago(h.GetDelivered()),
			number(h.GetSetAside()),
		},
			action{Key: "hooks.test", Href: view, Post: "test-webhook"},
			action{Key: "frame.button.edit", Href: at.link("edit", "name", h.GetName())},
			action{Key: "frame.button.remove", Href: at.link("remove", "name", h.GetName())})
	}
	return &page{
		Help: tr("hooks.intro"), Body: []element{list},
		Actions: []action{{Key: "hooks.new", ID: "new-webhook", Icon: "plus", Primary: true, Href: at.link("new"), Hidden: at.readOnly()}},
	}, nil
}

func (c *Console) webhookDetails(v *visit, at place, h *adminv1.Webhook) *page {
	name, here := h.GetName(), at.link("view", "name", h.GetName())
	test := button("test-webhook", "hooks.test.send", func() error {
		res, err := invoke(v, c.api.Webhook.TestWebhook, &adminv1.TestWebhookRequest{Name: name})
		switch {
		case err != nil:
			return err
		case !res.GetAccepted():
			return v.redirectWith(here, notice{Tone: bad, Key: "hooks.test.failed", Args: []string{res.GetOutcome()}})
		}
		return v.done(here, "hooks.test.done", res.GetOutcome())
	})
	retry := button("retry-events", "hooks.retry.all", func() error {
		res, err := invoke(v, c.api.Webhook.ResendEvents, &adminv1.ResendEventsRequest{Name: name, Ids: strings.Fields(v.query("event"))})
		if err != nil {
			return err
		}
		return v.done(here, "hooks.retry.done", strconv.Itoa(int(res.GetEvents())))
	})
	return &page{
		Title: at.shortName(name),
		Actions: []action{
			{Key: "frame.button.edit", Href: at.link("edit", "name", name)},
			{Key: "frame.button.remove", Href: at.link("remove", "name", name)},
		},
		Body: []element{
			section{Title: tr("hooks.settings"), Body: []element{facts{
				{"act.state", feedState(h.GetState(), h.GetReason())}, {"hooks.receiver", code(h.GetReceiver())},
				{"hooks.actions", stacked(each(h.GetActions(), eventName))}, {"hooks.repositories", code(h.GetRepositories())},
				{"hooks.option.tags", code(h.GetOptions().GetTags()...)},
				{"hooks.option.except_tags", code(h.GetOptions().GetExceptTags()...)},
				{"hooks.format", code(h.GetFormat())}, {"hooks.maker", plain(h.GetMaker())},
			}, test}},
			when(len(h.GetEvents()) > 0, section{
				Title: tr("cluster.webhooks.aside"),
				Help:  tr("hooks.aside"),
				Body:  []element{deadLetterTable(at, h), retry},
			}),
			section{Title: tr("hooks.deliveries"), Help: tr("hooks.deliveries.intro"), Body: []element{deliveryTable(h)}},
		},
	}
}

// eventName shows the name of an event together with the identifier that a receiver gets.
func eventName(action string) element { return group{actionName(action), muted(code(action))} }

func eventTable(key string) *table {
	return &table{Key: key, Empty: "hooks.deliveries.none", Columns: []column{
		{Key: "hooks.event"}, {Key: "hooks.image", Text: true}, {Key: "hooks.time", Wide: true}, {Key: "hooks.result", Text: true},
	}}
}

func imageOfEvent(repository, tag string) string { return strings.TrimSuffix(repository+":"+tag, ":") }

func deliveryTable(h *adminv1.Webhook) *table {
	list := eventTable("hooks.deliveries")
	for _, d := range h.GetDeliveries() {
		result := badge(good, tr("hooks.delivered"))
		if !d.GetAccepted() {
			result = badge(bad, tr("hooks.failed"))
		}
		list.add(
			d.GetId(),
			[]element{
				actionName(d.GetAction()),
				plain(imageOfEvent(d.GetRepository(), d.GetTag())),
				ago(d.GetTime()),
				group{result, english(d.GetOutcome())},
			},
		)
	}
	return list
}

func deadLetterTable(at place, h *adminv1.Webhook) *table {
	list := eventTable("cluster.webhooks.aside")
	for _, e := range h.GetEvents() {
		image := imageOfEvent(e.GetRepository(), e.GetTag())
		list.add(
			image,
			[]element{
				actionName(e.GetAction()),
				plain(image),
				ago(e.GetTime()),
				group{when(e.GetAgain(), badge(info, tr("hooks.retrying"))), english(e.GetReason())},
			},
			action{
				Key:    "hooks.retry",
				Post:   "retry-events",
				Href:   at.link("view", "name", h.GetName(), "event", e.GetId()),
				Hidden: e.GetAgain(),
			},
		)
	}
	return list
}

// webhookForm edits a webhook, or creates one if old is nil. The URL is a secret too, because it often contains a token.
func (c *Console) webhookForm(v *visit, at place, old *adminv1.Webhook) *page {
	actions := append(meta.ContentActions(), meta.ScanCompleteAction, "manifest.pull", "blob.pull")
	if at.Project == nil {
		actions = append(actions, meta.AnomalyAction)
	}
	slices.Sort(actions)
	slices.Reverse(actions) // tag.push first
	f := &inputForm{ID: "save-webhook", Key: "frame.button.save", Cancel: at.URL, Do: func() error { return c.saveWebhook(v, at, old) }}
	f.More = optionFields(option.Webhook(old.GetOptions()))
	f.Fields = formFields{
		{Name: "url", Key: "hooks.url", Kind: secretField, Required: old == nil},
		{Name: "secret", Key: "hooks.secret", Kind: secretField},
		{Name: "header", Key: "hooks.header", Kind: secretField},
		{
			Name:    "format",
			Key:     "hooks.format",
			Kind:    selectField,
			Choices: []string{"cloudevents", "harbor", "distribution", "slack", "teams"},
			Value:   old.GetFormat(),
		},
		{Name: "repositories", Key: "hooks.repositories", Value: cmp.Or(old.GetRepositories(), at.Pattern()), Required: true},
		{
			Name:      "actions",
			Key:       "hooks.actions",
			Kind:      checksField,
			Choices:   actions,
			ChoiceKey: actionKey,
			Value:     cmp.Or(strings.Join(old.GetActions(), " "), "tag.push"),
		},
	}
	if old == nil {
		f.Fields = slices.Insert(f.Fields, 0, formField{Name: "name", Key: "hooks.name", Required: true})
		return &page{Title: v.text("hooks.new"), Help: tr("hooks.permissions"), Body: []element{f}}
	}
	f.Fields = slices.Insert(f.Fields, 3,
		formField{Name: "no_secret", Key: "hooks.no_secret", Kind: checkField},
		formField{Name: "no_header", Key: "hooks.no_header", Kind: checkField})
	f.Seen = webhookFingerprint(old, f.More)
	return &page{
		Title: v.text("hooks.edit", at.shortName(old.GetName())), Help: tr("hooks.permissions"),
		Body: []element{note(info, tr("hooks.edit.secrets", code(old.GetReceiver()))), f},
	}
}

// webhookFingerprint returns the fingerprint of a webhook's form. During an upgrade, a form can be opened on one release and saved
// on another. The first four options therefore keep their released format, and a later option is included only if it is set.
func webhookFingerprint(h *adminv1.Webhook, options formFields) string {
	const originalOptions = 4
	o := h.GetOptions()
	seen := fingerprint(h.GetCreated().AsTime(), h.GetReceiver(), h.GetRepositories(), h.GetActions(), h.GetFormat(),
		o.GetTags(), o.GetExceptTags(), o.GetTimeout().AsDuration(), o.GetAllPushes())
	for _, f := range options[originalOptions:] {
		if f.Value != "" {
			seen = fingerprint(seen, f.Name, f.Value)
		}
	}
	return seen
}

func (c *Console) saveWebhook(v *visit, at place, old *adminv1.Webhook) error {
	options := &adminv1.WebhookOptions{}
	err := parseOptionFields(v, option.Webhook(options))
	if err := cmp.Or(err, c.expandProjects(v, v.r.PostForm, "repositories")); err != nil {
		return err
	}
	req := &adminv1.CreateWebhookRequest{
		Name:         cmp.Or(old.GetName(), at.fullName(v.form("name"))),
		Repositories: cmp.Or(v.form("repositories"), at.Pattern()),
		Actions:      v.formList("actions"),
		Format:       v.form("format"),
		Target:       &adminv1.WebhookTarget{Url: v.form("url"), Secret: v.form("secret")},
		Options:      options,
	}
	if header := v.form("header"); header != "" {
		req.Target.Headers = []string{header}
	}
	switch {
	case len(req.GetActions()) == 0:
		err = badRequest("hooks.bad.actions")
	case old == nil:
		_, err = invoke(v, c.api.Webhook.CreateWebhook, req)
	default:
		_, err = invoke(v, c.api.WebhookUpdate.UpdateWebhook, webhookUpdate(v, req))
	}
	if err != nil {
		return err
	}
	return v.done(at.link("view", "name", req.GetName()), "hooks.saved", req.GetName())
}

// webhookUpdate returns the request that applies a form to an existing webhook. Empty secret fields keep the stored values.
func webhookUpdate(v *visit, form *adminv1.CreateWebhookRequest) *adminv1.UpdateWebhookRequest {
	req := &adminv1.UpdateWebhookRequest{
		Name:         form.GetName(),
		Repositories: form.GetRepositories(),
		Actions:      form.GetActions(),
		Format:       form.GetFormat(),
		Target:       form.GetTarget(),
		Options:      form.GetOptions(),
		Fields:       append([]string{"repositories", "actions", "format"}, option.WebhookNames()...),
	}
	inputs := [][2]string{
		{"url", v.form("url")},
		{"secret", v.form("secret") + v.form("no_secret")},
		{"headers", v.form("header") + v.form("no_header")},
	}
	for _, f := range inputs {
		if f[1] != "" {
			req.Fields = append(req.Fields, f[0])
		}
	}
	return req
}

// formNumber parses a numberField. An empty field is 0.
func formNumber(v *visit, name string, limit float64) (float64, error) {
	n, err := strconv.ParseFloat(cmp.Or(v.form(name), "0"), 64)
	if err != nil || !(n >= 0 && n <= limit) { // also NaN
		return 0, badRequest("hooks.bad.number", v.form(name), strconv.FormatFloat(limit, 'f', -1, 64))
	}
	return n, nil
}

func (c *Console) webhookRemoval(v *visit, at place, h *adminv1.Webhook) *page {
	return confirmation(v.text("hooks.remove", at.shortName(h.GetName())), &inputForm{
		ID: "remove", Key: "frame.button.remove", Cancel: at.URL, Seen: fingerprint(h.GetCreated().AsTime()),
		Do: func() error {
			if _, err := invoke(v, c.api.Webhook.RemoveWebhook, &adminv1.RemoveWebhookRequest{Name: h.GetName()}); err != nil {
				return err
			}
			return v.done(at.URL, "hooks.removed", h.GetName())
		},
	}, paragraph(tr("hooks.remove.effect")))
}
