// Package notify delivers repository events to webhooks.
//
// A webhook is a row in the metadata store with a cursor into the event log. An admin creates it, or a node registers it
// for an endpoint in its configuration. The leader delivers changes ([Notifier.Lead]), and each node reports the pulls
// that it has served ([Notifier.Run]). A notice is an event that is prepared for delivery.
//
// # Guarantees
//
//   - NOTIFY-1: Each change is delivered at least once, in log order and with a stable ID, or it is dead-lettered (set
//     aside).
//   - NOTIFY-2: An event is dead-lettered only if the receiver repeatedly fails on it while accepting another event, the
//     probe, between the attempts. Even then it is retried until the status code rejects the event itself, or the
//     receiver accepts a new event with the same action. An outage therefore loses no event. A chat gets no probes, because
//     people would read them. Its event is dead-lettered only if the status code keeps rejecting the event itself.
//   - NOTIFY-3: If events were trimmed before delivery, the receiver gets the current digest of each tag that they
//     changed.
//   - NOTIFY-4: The permissions of the webhook's creator are checked for every event.
//   - NOTIFY-5: No receiver delays another, unless maxRequests requests are in progress. All cursors and recent
//     deliveries are stored together once a second, and rarely if nothing was sent.
//   - NOTIFY-6: URLs, secrets, headers and the receiver's response text never reach a log, an error, an unencrypted row
//     or another origin. An update that changes the origin must replace them.
//   - NOTIFY-7: A webhook that subscribes to tag pushes, but not to deletions or manifests, receives only new images
//     unless it opts out: no restores of deleted tags, and no tags of signatures, attestations or referrers.
//   - NOTIFY-8: A chat gets events no faster than its rate limit allows. A node sends it none before the time in a Retry-After
//     header that this node or the leader has received for a change, or that this node has received for a pull.
//
// # Non-guarantees
//
//   - A new leader repeats the deliveries that its predecessor had not yet recorded.
//   - Pull events are attempted once, and are dropped when their queue is full or their webhook is updated.
//   - An update applies to the events that are still pending. It does not replay events that were skipped.
package notify

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// pollInterval applies on a leader that has webhooks, and idleInterval everywhere else.
	pollInterval, idleInterval = time.Second, 5 * time.Second
	// ledgerTimeout limits a proposal or a linearizable read.
	ledgerTimeout = 5 * time.Second
	// webhooksPerPoll is the number of webhooks for which a node waits one more interval between polls. maxRequests limits the
	// requests in progress on a node.
	webhooksPerPoll, maxRequests = 2000, 2000
)

// scaled lengthens an interval with the number of webhooks, so that polling takes a bounded share of a node's time.
func scaled(interval time.Duration, webhooks int) time.Duration {
	return interval * time.Duration(1+webhooks/webhooksPerPoll)
}

// Endpoint is a webhook from the configuration file: an entry of distribution's notifications.endpoints.
type Endpoint struct {
	Name, URL string
	Headers   map[string][]string
	// Timeout limits a request. After Threshold consecutive failures, Backoff is the delay between attempts.
	Timeout, Backoff time.Duration
	Threshold        int64
	// IgnoreActions and IgnoreMediaTypes filter events by distribution's names for actions and media types.
	IgnoreActions, IgnoreMediaTypes []string
	// References includes the descriptors that a manifest references. RelativeURLs omits the scheme and host from the
	// target URL.
	References, RelativeURLs bool
}

// Keys encrypts and decrypts stored secrets with the cluster secret. Package cluster/trust implements it.
type Keys interface {
	Seal(purpose string, plain []byte) ([]byte, error)
	Unseal(purpose string, sealed []byte) (plain []byte, stale bool, err error)
}

// Config configures a Notifier. All fields except Endpoints, Proxy and Host are required.
type Config struct {
	Ledger meta.Ledger
	Keys   Keys
	Log    *slog.Logger
	NodeID string
	// Endpoints come from the configuration file. They are trusted, and bypass the egress filter of Dialer.
	Endpoints []Endpoint
	Dialer    *egress.Dialer
	// Proxy selects the HTTP proxy of webhooks with the option http_proxy, as in http.Transport.
	Proxy func(*http.Request) (*url.URL, error)
	// Patience is how long an event must keep failing before it is considered for dead-lettering.
	Patience time.Duration
	// Host is the registry URL that clients use. If it is empty, messages use the host of the client's request, or else
	// the URL that Own returns.
	Host string
	Own  func() string
	// HasUser reports whether the htpasswd file contains a user. The metadata store does not know these users.
	HasUser func(name string) bool
	// Sources returns the configured identity providers. If it is nil, creators from all providers are accepted.
	Sources func() []string
}

// Notifier delivers webhook events. It is safe for concurrent use.
type Notifier struct {
	cfg                       Config
	started                   time.Time
	filtered, proxied, direct *http.Client
	leading                   atomic.Bool
	subscribers               atomic.Pointer[pullSubscribers]
	pacer                     pacer
	// requests has an element for each request in progress.
	requests chan struct{}
	// renewed maps a webhook's name to the Endpoint last passed to Renew.
	renewed sync.Map
	// testing holds the names of the webhooks with a test in progress.
	testing                    sync.Map
	delivered, failed, dropped atomic.Uint64
}

// New returns a Notifier. It starts no goroutines. An endpoint that is not registered yet will receive the events from
// this moment on.
func New(c Config) *Notifier {
	direct := c.Dialer.Transport()
	direct.DialContext, direct.Proxy = outbound.Dial, http.ProxyFromEnvironment
	n := &Notifier{
		cfg: c, started: time.Now(), requests: make(chan struct{}, maxRequests), pacer: pacer{next: map[receiver]time.Time{}},
		filtered: &http.Client{Transport: c.Dialer.Transport(), CheckRedirect: checkRedirect},
		proxied:  &http.Client{Transport: c.Dialer.ProxyTransport(c.Proxy), CheckRedirect: checkRedirect},
		direct:   &http.Client{Transport: direct, CheckRedirect: checkRedirect},
	}
	n.subscribers.Store(&pullSubscribers{})
	return n
}

// Renew updates the URLs and headers of the configured endpoints. Their other settings keep the values from startup.
func (n *Notifier) Renew(endpoints []Endpoint) {
	for _, e := range endpoints {
		n.renewed.Store(meta.ConfiguredWebhook+e.Name, e)
	}
}

// Run registers this node's configured endpoints with the cluster and delivers its pull events, until ctx is done. Every
// node calls it.
func (n *Notifier) Run(ctx context.Context) error {
	defer n.filtered.CloseIdleConnections()
	defer n.proxied.CloseIdleConnections()
	defer n.direct.CloseIdleConnections()
	var senders sync.WaitGroup
	defer senders.Wait()
	health.Watch(ctx, n.checkPulls)
	for since := n.started; ; {
		n.pacer.prune()
		var rows []*metav1.Webhook
		polled, pause := time.Now(), idleInterval
		err := n.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) { rows, err = v.Webhooks().All(); return err })
		missing := n.unregistered(rows)
		n.updateSubscribers(ctx, &senders, append(rows, missing...))
		for i := 0; err == nil && i < len(missing); i++ {
			err = n.register(ctx, missing[i], since)
		}
		if err == nil {
			since = polled
		} else if len(missing) > 0 { // no quorum, or the cluster's command version is too old for webhooks; Advice reports the latter
			pause = pollInterval
		}
		if meta.KindOf(err) == metav1.Kind_KIND_UNSUPPORTED || len(missing) == 0 { // the health checks report an unreadable state
			err = nil
		}
		pause = scaled(pause, len(rows))
		health.Done(ctx, err, time.Now().Add(pause))
		if !pace.Wait(ctx, pause) {
			return nil
		}
	}
}

// unregistered returns new rows for the configured endpoints that have no row yet.
func (n *Notifier) unregistered(rows []*metav1.Webhook) (out []*metav1.Webhook) {
	for _, e := range n.cfg.Endpoints {
		name := meta.ConfiguredWebhook + e.Name
		if !slices.ContainsFunc(rows, func(w *metav1.Webhook) bool { return w.GetName() == name }) {
			out = append(out, &metav1.Webhook{Name: name, Repositories: policy.Everything, Format: payload.Distribution})
		}
	}
	return out
}

// register creates an endpoint's webhook with its cursor at the time since, because the node accepts pushes before it
// registers.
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
	if meta.KindOf(err) == metav1.Kind_KIND_CONFLICT { // another node registered it first
		return nil
	}
	return err
}

func (n *Notifier) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	return n.cfg.Ledger.View(ctx, read, fn)
}

func (n *Notifier) propose(ctx context.Context, c *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	_, err := job.Propose(ctx, n.cfg.Ledger, "system:webhooks", c)
	return err
}

func (n *Notifier) advance(ctx context.Context, steps ...*metav1.WebhookStep) error {
	return n.propose(ctx, &metav1.Command{Kind: &metav1.Command_AdvanceWebhooks{AdvanceWebhooks: &metav1.AdvanceWebhooks{Steps: steps}}})
}
