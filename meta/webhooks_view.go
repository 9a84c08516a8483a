package meta

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Webhooks reads what the state knows of them. It is valid as long as its View.
type Webhooks struct{ v *View }

// Webhooks answers that part of the View.
func (v *View) Webhooks() Webhooks { return Webhooks{v} }

// Possible refuses as KIND_UNSUPPORTED while the cluster's version has none.
func (h Webhooks) Possible() error { return needsVersion(versionOfElsewhere, h.v.system) }

// All answers them by name.
func (h Webhooks) All() ([]*metav1.Webhook, error) { return h.v.webhooksUnder(""), h.v.err }

// Named looks one up; nil if it is not there.
func (h Webhooks) Named(name string) (*metav1.Webhook, error) { return h.v.webhook(name), h.v.err }

// Own looks one up for an admin of its repositories. To others it is KIND_UNKNOWN.
func (h Webhooks) Own(rights policy.Rights, name string) (*metav1.Webhook, error) {
	return h.v.ownWebhook(rights, name)
}

// Cursor answers the last event that one is done with.
func (h Webhooks) Cursor(name string) (EventCursor, error) {
	row := &metav1.Cursor{}
	h.v.read(webhookCursor(name), row)
	return placeOf(row), h.v.err
}

// SetAside answers what one has set aside, in the order of the log.
func (h Webhooks) SetAside(name string) ([]*metav1.SetAside, error) {
	place := func(s *metav1.SetAside) EventCursor {
		id, _, _ := strings.Cut(s.GetNotice().GetId(), "-") // one of a catch-up begins with its tag's revision
		at, _ := ParseEventID(id)
		return at
	}
	all := h.v.setAside(name)
	slices.SortStableFunc(all, func(a, b *metav1.SetAside) int { return place(a).Compare(place(b)) })
	return all, h.v.err
}

// Paused says whether one waits for the end of View.Paused. What an admin has made since the restore is meant for this cluster.
func (h Webhooks) Paused(w *metav1.Webhook) bool {
	inherited := w.GetCreated().GetIndex() <= h.v.system.GetRestored().GetIndex() || strings.HasPrefix(w.GetName(), ConfiguredWebhook)
	return inherited && paused(h.v.system)
}

// Rights answers what the maker of one may do now. It refuses if they could no longer log in, or not make it again.
func (h Webhooks) Rights(w *metav1.Webhook) (policy.Rights, error) {
	return h.v.Access().ofMaker(w.GetMaker(), w.GetRepositories())
}

// ofMaker answers the rights of who has made a webhook or a mirror for these repositories.
func (a Access) ofMaker(m *metav1.WebhookMaker, repositories string) (policy.Rights, error) {
	id := identityOf(&metav1.Actor{Subject: m.GetSubject(), Source: m.GetSource(), Issued: m.GetAccount(), Trust: m.GetTrust(), Address: m.GetAddress()})
	_, err := a.Rights(id)
	if m.GetGone() {
		err = loginEnded("%s was removed", id.Subject)
	}
	if err := cmp.Or(err, a.vouch(&id)); err != nil {
		return a.rules.For(policy.Identity{Subject: policy.Anonymous}, nil), err
	}
	rights := a.rules.For(id, m.GetLimit())
	return rights, refused(rights, rights.Judge(policy.Access{Repository: repositories, Verb: policy.Administer}, ""))
}

// Sealed answers all values of the state that are sealed with a cluster secret.
func (v *View) Sealed() (values [][]byte, err error) {
	for _, w := range v.webhooksUnder("") {
		if len(w.GetSealed()) > 0 {
			values = append(values, w.GetSealed())
		}
	}
	all, _ := v.Remotes() // its error sticks
	for _, r := range all {
		if len(r.GetSealed()) > 0 {
			values = append(values, r.GetSealed())
		}
	}
	if sealed := v.acme().GetSealed(); len(sealed) > 0 {
		values = append(values, sealed)
	}
	return values, v.err
}

func (r *rows) webhook(name string) *metav1.Webhook {
	if row := (&metav1.Webhook{}); r.read(nameKey(nil, rangeWebhook, name), row) {
		return row
	}
	return nil
}

func (r *rows) ownWebhook(rights policy.Rights, name string) (*metav1.Webhook, error) {
	if w := r.webhook(name); r.err != nil || w != nil && rights.Allows(policy.Administer, w.GetRepositories()) {
		return w, r.err
	}
	return nil, unknown(metav1.Noun_NOUN_WEBHOOK, "webhook %.80q: not found in your projects: see `pontoon webhook list`", name)
}

func (r *rows) webhooksUnder(prefix string) (all []*metav1.Webhook) {
	r.scan(append(oneRow(nil, rangeWebhook), prefix...), nil, func(k, value []byte) bool {
		all = append(all, &metav1.Webhook{})
		return r.decode(k, value, all[len(all)-1])
	})
	return all
}

func (r *rows) setAside(name string) (all []*metav1.SetAside) {
	r.scan(nameKey(nil, rangeSetAside, name), nil, func(k, value []byte) bool {
		all = append(all, &metav1.SetAside{})
		return r.decode(k, value, all[len(all)-1])
	})
	return all
}
