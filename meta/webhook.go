package meta

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeWebhook    byte = 0x54 // name webhook -> Webhook
	rangeDeadLetter byte = 0x55 // name webhook, name id -> SetAside
	rangeDeliveries byte = 0xe3 // name webhook -> RecentDeliveries
)

// webhookFeature declares the commands, key ranges and events of webhooks.
var webhookFeature = feature{
	commands: []commandSpec{
		command(version7, mayCreateWebhook, withChange(webhooks.create)),
		command(version10, adminOfAny, withChange(webhooks.update)),
		command(version7, adminOfAny, withChange(webhooks.remove)),
		command(version7, adminOfAny, withChange(webhooks.resend)),
		command(version7, nodesOnly, withChange(webhooks.advance)),
		command(version7, adminOfAll, (*txn).resume),
	},
	ranges: []keyRange{
		{rangeWebhook, "webhook", restoreKeep},
		{rangeDeadLetter, "set aside", restoreKeep},
		{rangeDeliveries, "webhook deliveries", restoreKeep},
	},
	actions: actionNames{
		metav1.Action_ACTION_CREATE_WEBHOOK:  "webhook.create",
		metav1.Action_ACTION_UPDATE_WEBHOOK:  "webhook.update",
		metav1.Action_ACTION_REMOVE_WEBHOOK:  "webhook.remove",
		metav1.Action_ACTION_SET_ASIDE:       "webhook.setaside",
		metav1.Action_ACTION_RESEND_NOTICES:  "webhook.resend",
		metav1.Action_ACTION_DROP_NOTICES:    "webhook.drop",
		metav1.Action_ACTION_RESUME_WEBHOOKS: "cluster.resume",
	},
}

func mayCreateWebhook(t accounts, c *metav1.CreateWebhook) error {
	return t.may(policy.Administer, c.GetWebhook().GetRepositories())
}

const (
	// ConfiguredWebhook is the name prefix of webhooks that are defined in the configuration file.
	ConfiguredWebhook = "config:"
	// MaxSetAside limits the dead-lettered notifications of one webhook.
	MaxSetAside = 100
	// Limits of the webhooks that are registry-wide and in one project, and of the size of a webhook in bytes.
	maxWebhooks, maxProjectWebhooks, maxWebhookBytes = 1000, 20, 16 << 10
)

var webhookKind = namedKind{rangeWebhook, metav1.Noun_NOUN_WEBHOOK, "webhooks", maxProjectWebhooks, maxWebhooks}

// webhooks implements the commands for webhooks.
type webhooks struct{ tx *change }

func webhookCursor(name string) []byte { return cursorKey("", "webhook "+name) }

func deadLetterKey(name, id string) []byte { return addName(nameKey(nil, rangeDeadLetter, name), id) }

// check validates a new or updated webhook. A project may use only names with its own prefix, so that it cannot take or
// discover another project's names.
func (t webhooks) check(w *metav1.Webhook, isNew bool) error {
	if err := policy.CheckPattern(w.GetRepositories()); err != nil {
		return invalid(metav1.Noun_NOUN_WEBHOOK, "%v", err)
	}
	prefix := ""
	if project, _, _ := strings.Cut(w.GetRepositories(), "/"); project != policy.Everything {
		prefix = project + "/"
	}
	switch base, ok := strings.CutPrefix(w.GetName(), prefix); {
	case !ok || ParseTag(base) != nil:
		return invalid(metav1.Noun_NOUN_WEBHOOK,
			"name of a webhook for %s: got %.80q, expected %sNAME, of letters, digits, . _ and -", w.GetRepositories(), w.GetName(), prefix)
	case proto.Size(w) > maxWebhookBytes:
		return tooLarge(metav1.Noun_NOUN_WEBHOOK, "webhook: has more than %d bytes with its URL, secret and headers", maxWebhookBytes)
	}
	if isNew {
		if err := t.tx.checkRoom(webhookKind, w.GetName()); err != nil {
			return err
		}
	}
	if w.GetOptions().GetHttpProxy() && !t.tx.rights.Allows(policy.Administer, policy.Everything) {
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_WEBHOOK,
			"webhook %s: only an admin of ** can save a webhook that uses the HTTP proxy: ask one, or turn the option off",
			w.GetName()).See("http_proxy")
	}
	if strings.HasPrefix(t.tx.rights.Subject(), policy.KindForeign) {
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_WEBHOOK,
			"the permissions of a token server's token cannot be checked later: create the webhook as a user or robot")
	}
	return nil
}

func (t webhooks) creator() *metav1.WebhookMaker {
	a := t.tx.env.GetActor()
	secret, _ := t.tx.access().Secret(a.GetSubject(), a.GetSecret()) // the error is kept in rows.err
	return &metav1.WebhookMaker{
		Subject: a.GetSubject(), Source: cmp.Or(a.GetSource(), secret.GetSource()), Trust: cmp.Or(a.GetTrust(), secret.GetTrust()),
		Account: t.tx.account(a.GetSubject()).GetCreated().GetIndex(), Address: a.GetAddress(), Limit: secret.GetLimit(),
	}
}

func (t webhooks) create(c *metav1.CreateWebhook) (*metav1.Result, error) {
	w, at := c.GetWebhook(), EventCursor{t.tx.index, t.tx.events}
	err := checkName(metav1.Noun_NOUN_WEBHOOK, "name of the webhook", w.GetName())
	if strings.HasPrefix(w.GetName(), ConfiguredWebhook) && t.tx.env.GetActor().GetMethod() == "system" {
		at = EndOf(min(c.GetAfter(), t.tx.index-1))
	} else if err == nil {
		err = t.check(w, true)
	}
	if err != nil {
		return nil, err
	}
	if t.tx.webhook(w.GetName()) != nil {
		return nil, conflict(metav1.Noun_NOUN_WEBHOOK, "webhook %s: already exists: delete it, or choose another name", w.GetName())
	}
	row := &metav1.Webhook{
		Name: w.GetName(), Repositories: w.GetRepositories(), Actions: w.GetActions(), Format: w.GetFormat(), Sealed: w.GetSealed(),
		Created: t.tx.stamp(), Maker: t.creator(),
	}
	if t.tx.system.GetVersion() >= version10 {
		row.Options = w.GetOptions()
	}
	t.save(row)
	t.tx.put(webhookCursor(row.GetName()), &metav1.Cursor{Index: at.Index, N: at.N})
	t.emitEvent(metav1.Action_ACTION_CREATE_WEBHOOK, row)
	return nil, nil
}

// update replaces a webhook's settings. The actor becomes the creator, because the webhook would otherwise deliver events
// to the actor's receiver with another user's permissions.
func (t webhooks) update(c *metav1.UpdateWebhook) (*metav1.Result, error) {
	next := c.GetWebhook()
	w, err := t.tx.updatableWebhook(t.tx.rights, next.GetName())
	if err != nil {
		return nil, err
	}
	err = cmp.Or(t.check(next, false), fromPolicyError(t.tx.rights, accounts(t).may(policy.Administer, next.GetRepositories())))
	if err != nil {
		return nil, err
	}
	if next.GetCreated().GetIndex() != w.GetCreated().GetIndex() || next.GetUpdated() != w.GetUpdated() || w.GetUpdated() == t.tx.index {
		return nil, conflict(metav1.Noun_NOUN_WEBHOOK, "webhook %s: was changed at the same time: try again", w.GetName())
	}
	w.Repositories = next.GetRepositories()
	w.Actions = next.GetActions()
	w.Format = next.GetFormat()
	w.Sealed = next.GetSealed()
	w.Options = next.GetOptions()
	previous := w.GetMaker()
	w.Maker, w.Updated = t.creator(), t.tx.index
	if next.GetMaker() != nil {
		t.tx.keepAuthor(previous, w.GetMaker())
	}
	if p := w.GetProgress(); p != nil { // these describe the previous receiver
		p.Accepted, p.Failure, p.Failing, p.Hindrance = nil, "", 0, ""
	}
	t.save(w)
	t.emitEvent(metav1.Action_ACTION_UPDATE_WEBHOOK, w)
	return nil, nil
}

func (t webhooks) save(w *metav1.Webhook) { t.tx.put(nameKey(nil, rangeWebhook, w.GetName()), w) }

func (t webhooks) emitEvent(action metav1.Action, w *metav1.Webhook) {
	t.tx.event(&metav1.Event{Action: action, Repository: w.GetRepositories(), Subject: w.GetName()})
}

func (t webhooks) remove(c *metav1.RemoveWebhook) (*metav1.Result, error) {
	w, err := t.tx.ownWebhook(t.tx.rights, c.GetName())
	if err != nil {
		return nil, err
	}
	t.drop(w)
	return nil, nil
}

func (t webhooks) drop(w *metav1.Webhook) {
	if key := nameKey(nil, rangeDeliveries, w.GetName()); t.tx.has(key) {
		t.tx.del(key)
	}
	for _, s := range t.tx.deadLetters(w.GetName()) {
		t.tx.del(deadLetterKey(w.GetName(), s.GetNotice().GetId()))
	}
	t.tx.del(webhookCursor(w.GetName()))
	t.tx.del(nameKey(nil, rangeWebhook, w.GetName()))
	t.emitEvent(metav1.Action_ACTION_REMOVE_WEBHOOK, w)
}

func (t webhooks) resend(c *metav1.ResendNotices) (*metav1.Result, error) {
	w, err := t.tx.ownWebhook(t.tx.rights, c.GetName())
	if err := cmp.Or(err, checkLength("ids", len(c.GetIds()))); err != nil {
		return nil, err
	}
	for _, id := range c.GetIds() {
		if !t.tx.has(deadLetterKey(w.GetName(), id)) {
			return nil, unknown(metav1.Noun_NOUN_WEBHOOK, "webhook %s: has no dead-lettered event %.80q", w.GetName(), id)
		}
	}
	chosen := slices.DeleteFunc(t.tx.deadLetters(w.GetName()), func(s *metav1.SetAside) bool {
		return len(c.GetIds()) > 0 && !slices.Contains(c.GetIds(), s.GetNotice().GetId())
	})
	action := metav1.Action_ACTION_RESEND_NOTICES
	for _, s := range chosen {
		if key := deadLetterKey(w.GetName(), s.GetNotice().GetId()); c.GetDrop() {
			action = metav1.Action_ACTION_DROP_NOTICES
			t.tx.del(key)
		} else {
			s.Again = true
			t.tx.put(key, s)
		}
	}
	if len(chosen) > 0 {
		t.recount(w)
		t.save(w)
		t.emitEvent(action, w)
	}
	return countResult(int64(len(chosen)), false), nil
}

func (t webhooks) recount(w *metav1.Webhook) {
	w.SetAside, w.Again = 0, 0
	for _, s := range t.tx.deadLetters(w.GetName()) {
		w.SetAside++
		if s.GetAgain() {
			w.Again++
		}
	}
}

func (t webhooks) advance(c *metav1.AdvanceWebhooks) (*metav1.Result, error) {
	if err := checkLength("steps", len(c.GetSteps())); err != nil {
		return nil, err
	}
	for _, s := range c.GetSteps() {
		w, old := t.tx.webhook(s.GetName()), &metav1.Cursor{}
		if w == nil || w.GetCreated().GetIndex() != s.GetCreated() {
			continue
		}
		if err := t.updateDeadLetters(w, s); err != nil {
			return nil, err
		}
		t.recordDeliveries(w.GetName(), s.GetDeliveries())
		t.tx.read(webhookCursor(w.GetName()), old)
		if to := s.GetCursor(); to != nil && to.GetIndex() < t.tx.index && positionOf(to).Compare(positionOf(old)) >= 0 {
			t.tx.put(webhookCursor(w.GetName()), to)
			w.Progress = s.GetProgress()
		}
		if len(s.GetSealed()) > 0 && s.GetUpdated() == w.GetUpdated() {
			w.Sealed = s.GetSealed()
		}
		t.save(w)
	}
	return nil, nil
}

// updateDeadLetters adds, updates or deletes the dead-lettered notification that a step names.
func (t webhooks) updateDeadLetters(w *metav1.Webhook, s *metav1.WebhookStep) error {
	switch key := deadLetterKey(w.GetName(), s.GetSetAside().GetNotice().GetId()); {
	case s.GetResent() != "":
		t.tx.del(deadLetterKey(w.GetName(), s.GetResent()))
	case s.GetSetAside() == nil:
		return nil
	case t.tx.has(key):
		t.tx.put(key, s.GetSetAside())
	case w.GetSetAside() >= MaxSetAside:
		return tooLarge(metav1.Noun_NOUN_WEBHOOK, "webhook %s: has the maximum of %d dead-lettered events", w.GetName(), MaxSetAside)
	default:
		t.tx.put(key, s.GetSetAside())
		t.emitEvent(metav1.Action_ACTION_SET_ASIDE, w)
	}
	t.recount(w)
	return nil
}
