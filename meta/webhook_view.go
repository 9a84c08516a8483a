package meta

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Webhooks reads webhooks and their progress. It is valid until its View is closed.
type Webhooks struct{ v *View }

// Webhooks returns the webhooks of the view.
func (v *View) Webhooks() Webhooks { return Webhooks{v} }

// Possible returns KIND_UNSUPPORTED until the cluster version supports webhooks.
func (h Webhooks) Possible() error { return needsVersion(version7, h.v.system) }

// SupportsOptions returns KIND_UNSUPPORTED until the cluster version supports options and updates of webhooks.
func (h Webhooks) SupportsOptions() error { return needsVersion(version10, h.v.system) }

// SupportsFormat returns KIND_UNSUPPORTED until every node knows a payload format. An older leader would send CloudEvents instead.
func (h Webhooks) SupportsFormat(format string) error {
	if format == "slack" || format == "teams" {
		return needsVersion(version10, h.v.system)
	}
	return h.Possible()
}

// All returns all webhooks, sorted by name.
func (h Webhooks) All() ([]*metav1.Webhook, error) { return h.v.webhooksUnder(""), h.v.err }

// In returns the webhooks of a project, or all webhooks if project is empty, sorted by name.
func (h Webhooks) In(project string) ([]*metav1.Webhook, error) {
	return h.v.webhooksUnder(namePrefix(project)), h.v.err
}

// Resolve returns the full name of the caller's webhook that a name selects, which may lack its project.
func (h Webhooks) Resolve(rights policy.Rights, name string) (string, error) {
	return h.v.resolveName(webhookKind, rights, name, func(full string) bool { _, err := h.Own(rights, full); return err == nil })
}

// Named returns a webhook, or nil if it does not exist.
func (h Webhooks) Named(name string) (*metav1.Webhook, error) { return h.v.webhook(name), h.v.err }

// Own returns a webhook if the caller administers its repositories, and otherwise KIND_UNKNOWN.
func (h Webhooks) Own(rights policy.Rights, name string) (*metav1.Webhook, error) {
	return h.v.ownWebhook(rights, name)
}

// Updatable is like Own, but also rejects an endpoint from the configuration file.
func (h Webhooks) Updatable(rights policy.Rights, name string) (*metav1.Webhook, error) {
	return h.v.updatableWebhook(rights, name)
}

// Cursor returns the position of the last event that a webhook has processed.
func (h Webhooks) Cursor(name string) (EventCursor, error) {
	row := &metav1.Cursor{}
	h.v.read(webhookCursor(name), row)
	return positionOf(row), h.v.err
}

// SetAside returns the dead-lettered notifications of a webhook, in log order.
func (h Webhooks) SetAside(name string) ([]*metav1.SetAside, error) {
	position := func(s *metav1.SetAside) EventCursor {
		id, _, _ := strings.Cut(s.GetNotice().GetId(), "-") // the ID of a catch-up notification starts with its tag's revision
		at, _ := ParseEventID(id)
		return at
	}
	all := h.v.deadLetters(name)
	slices.SortStableFunc(all, func(a, b *metav1.SetAside) int { return position(a).Compare(position(b)) })
	return all, h.v.err
}

// Paused reports whether a webhook is paused because the cluster is (View.Paused). A webhook that an admin created after
// a restore or a recovery is meant for this cluster, and is paused only if the cluster is outdated.
func (h Webhooks) Paused(w *metav1.Webhook) bool {
	fork := max(h.v.system.GetRestored().GetIndex(), h.v.system.GetRecovered().GetIndex())
	inherited := w.GetCreated().GetIndex() <= fork || strings.HasPrefix(w.GetName(), ConfiguredWebhook)
	outdated, _ := h.v.Outdated()
	return outdated != "" || (inherited && paused(h.v.system))
}

// Rights returns the current permissions of a webhook's creator. It returns an error if the creator could no longer log
// in or create the webhook.
func (h Webhooks) Rights(w *metav1.Webhook) (policy.Rights, error) {
	return h.v.Access().creatorRights(w.GetMaker(), w.GetRepositories())
}

// creatorRights returns the current permissions of the creator of a webhook or mirror, who must still administer the
// repositories.
func (a Access) creatorRights(m *metav1.WebhookMaker, repositories string) (policy.Rights, error) {
	id := identityOf(&metav1.Actor{
		Subject: m.GetSubject(),
		Source:  m.GetSource(),
		Issued:  m.GetAccount(),
		Trust:   m.GetTrust(),
		Address: m.GetAddress(),
	})
	_, err := a.Rights(id)
	if m.GetGone() {
		err = unauthenticated("%s was removed", id.Subject)
	}
	if err := cmp.Or(err, a.checkExternalLogin(&id), a.checkSignOn(m)); err != nil {
		return a.rules.For(policy.Identity{Subject: policy.Anonymous}, nil), err
	}
	rights := a.rules.For(id, m.GetLimit())
	return rights, fromPolicyError(rights, rights.Judge(policy.Access{Repository: repositories, Verb: policy.Administer}, ""))
}

// Sealed returns all values in the state that are encrypted with a cluster secret.
func (v *View) Sealed() (values [][]byte, err error) {
	for _, w := range v.webhooksUnder("") {
		if len(w.GetSealed()) > 0 {
			values = append(values, w.GetSealed())
		}
	}
	all, _ := v.Remotes() // the error is kept in rows.err
	for _, r := range all {
		values = append(values, sealedValues(r)...)
	}
	if sealed := v.acme().GetSealed(); len(sealed) > 0 {
		values = append(values, sealed)
	}
	values = append(values, v.Access().sealedCredentials()...)
	return values, v.err
}

func (r *rows) webhook(name string) *metav1.Webhook {
	if row := (&metav1.Webhook{}); r.read(nameKey(nil, rangeWebhook, name), row) {
		return row
	}
	return nil
}

func (r *rows) ownWebhook(rights policy.Rights, name string) (*metav1.Webhook, error) {
	if w := r.webhook(name); r.err != nil || (w != nil && rights.Allows(policy.Administer, w.GetRepositories())) {
		return w, r.err
	}
	return nil, unknown(metav1.Noun_NOUN_WEBHOOK, "webhook %.80q: not found in your projects: see `pontoon webhook list`", name)
}

func (r *rows) updatableWebhook(rights policy.Rights, name string) (*metav1.Webhook, error) {
	w, err := r.ownWebhook(rights, name)
	if err == nil && strings.HasPrefix(name, ConfiguredWebhook) {
		return nil, invalid(metav1.Noun_NOUN_WEBHOOK,
			"webhook %s: is defined in the configuration file: change notifications.endpoints on every node", name)
	}
	return w, err
}

// hasWebhookFor reports whether a webhook subscribes to an action in a repository. It runs during pushes, so it does not decode the
// webhooks of other projects or actions.
func (r *rows) hasWebhookFor(repository, action string) (found bool) {
	project, _, _ := strings.Cut(repository, "/")
	own, configured, wanted := keysUnder(rangeWebhook, project), []byte(ConfiguredWebhook), []byte(action)
	r.scan(prefixKey(nil, rangeWebhook), nil, func(k, value []byte) bool {
		mayCover := bytes.IndexByte(k, '/') < 0 || bytes.HasPrefix(k, own) || bytes.HasPrefix(k[1:], configured)
		if mayCover && bytes.Contains(value, wanted) {
			w := &metav1.Webhook{}
			found = r.decode(k, value, w) && slices.Contains(w.GetActions(), action) &&
				policy.Covers([]string{w.GetRepositories()}, repository)
		}
		return !found
	})
	return found
}

func (r *rows) webhooksUnder(prefix string) (all []*metav1.Webhook) {
	r.scan(append(prefixKey(nil, rangeWebhook), prefix...), nil, func(k, value []byte) bool {
		all = append(all, &metav1.Webhook{})
		return r.decode(k, value, all[len(all)-1])
	})
	return all
}

func (r *rows) deadLetters(name string) (all []*metav1.SetAside) {
	r.scan(nameKey(nil, rangeDeadLetter, name), nil, func(k, value []byte) bool {
		all = append(all, &metav1.SetAside{})
		return r.decode(k, value, all[len(all)-1])
	})
	return all
}
