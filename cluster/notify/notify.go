// Package notify tells the receivers of webhooks what happens in repositories.
//
// A webhook is a row of the ledger with a cursor over its events. An admin has made it, or a node for an endpoint of its
// configuration. The leader delivers changes (Lead); each node tells of the pulls that it has answered (Run).
//
//	NOTIFY-1  Each change is delivered at least once, in the order of the log and with the same id, or it is set aside.
//	NOTIFY-2  It is set aside only if the receiver fails on it again and again, and takes another each time in between. Even then it is
//	    tried until its status blames it, or the receiver takes a new one of its action: an outage costs no event.
//	NOTIFY-3  For events that were trimmed, the receiver gets what the tags name that they changed.
//	NOTIFY-4  The rights of the maker are judged at each event.
//	NOTIFY-5  No receiver waits for another. All cursors move together once a second, and seldom where nothing was sent.
//	NOTIFY-6  URLs, secrets, headers and the words of a receiver reach no log, error, unsealed row or other origin.
//
// A new leader repeats what the last one had not reported. Pulls are tried once, and dropped when their queue is full.
package notify

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// lookEvery is the pace of a leader that has webhooks, idleEvery that of all else.
	lookEvery, idleEvery = time.Second, 5 * time.Second
	// ledgerTime bounds a proposal or a fresh view.
	ledgerTime = 5 * time.Second
)

// Endpoint is one of distribution's notifications.endpoints.
type Endpoint struct {
	Name, URL string
	Headers   map[string][]string
	// Timeout bounds a request. From Threshold failures in a row on, Backoff passes between two.
	Timeout, Backoff time.Duration
	Threshold        int64
	// IgnoreActions and IgnoreMediaTypes are in distribution's terms.
	IgnoreActions, IgnoreMediaTypes []string
	// References adds what a manifest names. RelativeURLs leaves the host out of its URL.
	References, RelativeURLs bool
}

// Keys are those of cluster/trust.
type Keys interface {
	Seal(purpose string, plain []byte) ([]byte, error)
	Unseal(purpose string, sealed []byte) (plain []byte, stale bool, err error)
}

// Config describes a Notifier. All fields are required but Endpoints and Host.
type Config struct {
	Ledger meta.Ledger
	Keys   Keys
	Log    *slog.Logger
	NodeID string
	// Endpoints are the operator's, and are reached without the Dialer.
	Endpoints []Endpoint
	Dialer    *egress.Dialer
	// Patience is for how long an event fails before it is suspected.
	Patience time.Duration
	// Host is the URL that clients use. Without it the host counts that a client has sent, and last the URL that Own answers.
	Host string
	Own  func() string
	// HasUser says whether the htpasswd file has a name, which the ledger does not know.
	HasUser func(name string) bool
}

// Notifier is safe for concurrent use.
type Notifier struct {
	cfg             Config
	began           time.Time
	guarded, direct *http.Client
	leading         atomic.Bool
	listeners       atomic.Pointer[[]*listener]
	// renewed has the Endpoint that Renew was last given, by the name of its row.
	renewed sync.Map
	// testing holds the names of the webhooks whose test is under way.
	testing                    sync.Map
	delivered, failed, dropped atomic.Uint64
}

// New starts nothing. An endpoint that the cluster does not know yet gets the events from now on.
func New(c Config) *Notifier {
	direct := c.Dialer.Transport()
	direct.DialContext, direct.Proxy = (&net.Dialer{Timeout: 30 * time.Second}).DialContext, http.ProxyFromEnvironment
	n := &Notifier{
		cfg: c, began: time.Now(),
		guarded: &http.Client{Transport: c.Dialer.Transport(), CheckRedirect: redirect},
		direct:  &http.Client{Transport: direct, CheckRedirect: redirect},
	}
	n.listeners.Store(new([]*listener))
	return n
}

// Renew takes the URLs and headers that the endpoints have now. All else about them stays as it was at the start.
func (n *Notifier) Renew(endpoints []Endpoint) {
	for _, e := range endpoints {
		n.renewed.Store(meta.ConfiguredWebhook+e.Name, e)
	}
}

// Run is each node's part, until ctx ends: it makes its endpoints known to the cluster, and tells of its pulls.
func (n *Notifier) Run(ctx context.Context) error {
	defer n.guarded.CloseIdleConnections()
	defer n.direct.CloseIdleConnections()
	var senders sync.WaitGroup
	defer senders.Wait()
	for since := n.began; ; {
		var rows []*metav1.Webhook
		looked, pause := time.Now(), idleEvery
		err := n.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) { rows, err = v.Webhooks().All(); return err })
		missing := n.missing(rows)
		n.listen(ctx, &senders, append(rows, missing...))
		for i := 0; err == nil && i < len(missing); i++ {
			err = n.register(ctx, missing[i], since)
		}
		if err == nil {
			since = looked
		} else if len(missing) > 0 { // no quorum or no version yet; Advice tells of it
			pause = lookEvery
		}
		if !pace.Wait(ctx, pause) {
			return nil
		}
	}
}

// missing answers rows for the endpoints that have none.
func (n *Notifier) missing(rows []*metav1.Webhook) (out []*metav1.Webhook) {
	for _, e := range n.cfg.Endpoints {
		name := meta.ConfiguredWebhook + e.Name
		if !slices.ContainsFunc(rows, func(w *metav1.Webhook) bool { return w.GetName() == name }) {
			out = append(out, &metav1.Webhook{Name: name, Repositories: policy.Everything, Format: payload.Distribution})
		}
	}
	return out
}

// register lets an endpoint begin at a time that has passed, since the node takes pushes before it gets here.
func (n *Notifier) register(ctx context.Context, row *metav1.Webhook, since time.Time) error {
	c := &metav1.CreateWebhook{Webhook: row}
	err := n.view(ctx, meta.Read{}, func(v *meta.View) error {
		trimmed, _, err := v.Followers().Trimmed()
		c.After = trimmed.Index
		for high := v.Index(); c.After < high && err == nil; {
			var next []meta.EventItem
			middle := (c.After + high) / 2
			if next, _, err = v.Events(meta.EndOf(middle), 1); len(next) > 0 && next[0].GetWallTime() < since.UnixNano() {
				c.After = middle + 1
			} else {
				high = middle
			}
		}
		return cmp.Or(err, v.Webhooks().Possible())
	})
	if err == nil {
		err = n.propose(ctx, &metav1.Command{Kind: &metav1.Command_CreateWebhook{CreateWebhook: c}})
	}
	if meta.KindOf(err) == metav1.Kind_KIND_CONFLICT { // another node was first
		return nil
	}
	return err
}

func (n *Notifier) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	return n.cfg.Ledger.View(ctx, read, fn)
}

func (n *Notifier) propose(ctx context.Context, c *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	_, err := job.Propose(ctx, n.cfg.Ledger, "system:webhooks", c)
	return err
}

func (n *Notifier) advance(ctx context.Context, steps ...*metav1.WebhookStep) error {
	return n.propose(ctx, &metav1.Command{Kind: &metav1.Command_AdvanceWebhooks{AdvanceWebhooks: &metav1.AdvanceWebhooks{Steps: steps}}})
}
