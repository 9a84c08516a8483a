package notify

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// The delay after a failure doubles from minRetryDelay to maxRetryDelay.
	minRetryDelay, maxRetryDelay = 100 * time.Millisecond, 30 * time.Second
	// probeRounds is how many times a receiver must accept a probe and then fail on an event before it is dead-lettered
	// (NOTIFY-2).
	probeRounds = 3
	// Config.Patience is divided by rejectedDivisor if the status code rejects the event, and multiplied by
	// weakProbeFactor if a successful probe would not prove that the receiver works.
	rejectedDivisor, weakProbeFactor = 10, 24
)

// sender delivers the events of one webhook, one request at a time. It has a goroutine only while there is work.
type sender struct {
	n *Notifier
	identity

	// Owned by the term's goroutine: the progress last stored and when, a re-encrypted target that has yet to be stored,
	// and Webhook.updated at the last poll.
	stored   *metav1.WebhookProgress
	storedAt time.Time
	sealed   []byte
	updated  uint64
	// wake ends the delay before a retry when the webhook is updated.
	wake chan struct{}

	// Owned by run: the number of consecutive failures, and the last time at which an outage was the likely cause.
	failures     int64
	suspectSince time.Time
	round        retryRound

	mu       sync.Mutex // guards the fields below
	busy     bool
	cursor   meta.EventCursor
	progress *metav1.WebhookProgress
	// unreported counts the events that the cursor has passed since progress was last stored.
	unreported int
	// results are the recent deliveries of this term, and unstored are those that have yet to be stored.
	results, unstored []*metav1.Delivery
}

// delivery is the next work of a sender, planned from one view.
type delivery struct {
	*hook
	search
	message, probe payload.Message
	// deadLetter is set if the event is a dead-lettered one. followUp, if not nil, must be sent after it, as
	// followUpMessage.
	deadLetter      *metav1.SetAside
	followUp        *metav1.Notice
	followUpMessage payload.Message
}

func newSender(n *Notifier, v *meta.View, row *metav1.Webhook) (c *sender, err error) {
	c = &sender{n: n, identity: identityOf(row), stored: cmp.Or(row.GetProgress(), &metav1.WebhookProgress{}), storedAt: time.Now()}
	c.updated, c.wake = row.GetUpdated(), make(chan struct{}, 1)
	c.progress, c.suspectSince = proto.CloneOf(c.stored), time.Unix(0, c.stored.GetFailing())
	c.cursor, err = v.Webhooks().Cursor(c.name)
	return c, err
}

func (c *sender) locked(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

// run delivers events until none are left, or until the webhook or the metadata store is unusable. In that case the term
// reports the problem and calls run again.
func (c *sender) run(ctx context.Context) {
	defer c.locked(func() { c.busy = false })
	for more := true; more && ctx.Err() == nil; {
		var e delivery
		// Use a linearizable read, so that a deposed leader stops sending and does not repeat old events after its
		// successor has sent newer ones.
		err := c.n.view(ctx, meta.Read{}, func(v *meta.View) error { return c.plan(v, &e) })
		if err != nil || e.hook == nil {
			return
		}
		wait := c.reserveTurn(e)
		switch {
		case wait > 0: // plan again afterwards, because the webhook may be paused or changed by then
			more = c.sleep(ctx, wait)
		case e.deadLetter != nil:
			more = c.resend(ctx, e) == nil
		case e.notice != nil:
			more = c.deliver(ctx, e)
		default:
			c.advanceCursor(e.search, nil)
			c.round.recordIdle(min(maxRetryDelay, c.n.cfg.Patience))
			more = !e.end
		}
	}
}

// reserveTurn records the age of the next event, and returns how long it must wait for the receiver (NOTIFY-8).
func (c *sender) reserveTurn(e delivery) time.Duration {
	if e.notice == nil {
		return 0
	}
	if e.deadLetter == nil {
		c.locked(func() { c.progress.Waiting = e.notice.GetEvent().GetWallTime() })
	}
	return c.n.pacer.reserve(e.hook, 0)
}

func (c *sender) plan(v *meta.View, e *delivery) error {
	row, err := v.Webhooks().Named(c.name)
	if err != nil || v.Stale() || identityOf(row) != c.identity {
		return err
	}
	if e.hook, err = c.n.open(v, row); err != nil {
		return err
	}
	var probe *metav1.Notice
	c.locked(func() {
		e.cursor, e.catchUp, probe = c.cursor, proto.CloneOf(c.progress.GetCatchUp()), c.progress.GetAccepted()
	})
	if row.GetAgain() > 0 {
		err = c.planResend(v, e)
	}
	if err == nil && e.deadLetter == nil {
		err = e.next(v, e.hook)
	}
	if e.notice != nil {
		e.message, e.probe = c.n.message(v, e.hook, e.notice), c.n.message(v, e.hook, cmp.Or(probe, testNotice()))
		e.message.Resent = e.deadLetter != nil
	}
	return err
}

// advanceCursor moves the cursor to the end of a search. accepted is the event that the receiver accepted, or nil.
func (c *sender) advanceCursor(result search, accepted *metav1.Notice) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.progress
	c.cursor, p.CatchUp, c.unreported = result.cursor, result.catchUp, c.unreported+result.read
	if result.trimmed {
		c.n.cfg.Log.Warn("events were trimmed before a webhook delivered them: "+
			"it sends the current digests of their tags, and no deletions", "webhook", c.name)
	}
	if accepted != nil {
		recordAccepted(p, accepted)
	}
	if result.notice != nil || result.end {
		c.failures, p.Failure, p.Failing = 0, "", 0
	}
	if result.end { // otherwise more events may be waiting
		p.Waiting = 0
	}
}

// recordAccepted records a delivery and selects the next probe. It must be called for every event that the receiver
// accepts, because resending an older event as the probe could move a tag back at the receiver.
func recordAccepted(p *metav1.WebhookProgress, n *metav1.Notice) {
	p.Delivered = time.Now().UnixNano()
	if p.GetAccepted() == nil || isBlobEvent(p.GetAccepted()) || !isBlobEvent(n) {
		p.Accepted = n
	}
}

// isBlobEvent reports whether an event concerns a blob. Such events are poor probes: one precedes almost every push, and
// most receivers ignore them.
func isBlobEvent(n *metav1.Notice) bool { return strings.HasPrefix(n.GetAction(), "blob.") }

// deliver makes one attempt to deliver an event, and sleeps if it fails. It returns false if ctx is done.
func (c *sender) deliver(ctx context.Context, e delivery) bool {
	o, undeliverable := c.n.send(ctx, e.hook, e.message), false
	if !o.accepted && ctx.Err() == nil {
		c.recordFailure(e, o)
		if c.shouldProbe(e, o) && e.row.GetSetAside() < meta.MaxSetAside {
			o, undeliverable = c.probe(ctx, e, o)
		}
	}
	c.round.recordDelivery(e.notice, o)
	if ctx.Err() == nil {
		c.recordResult(e.notice, o)
	}
	switch {
	case o.accepted:
		c.advanceCursor(e.search, e.notice)
	case undeliverable && c.deadLetter(ctx, e, o) == nil: // otherwise it remains the next event to send
		c.n.cfg.Log.Warn("a webhook dead-lettered an event", "webhook", c.name, "event", e.notice.GetId(), "why", o.summary)
		c.advanceCursor(e.search, nil)
	case !isConfigured(e.row):
		return c.sleep(ctx, job.Backoff{Initial: minRetryDelay, Max: maxRetryDelay}.Delay(int(c.failures)))
	case c.failures < e.Threshold:
		return pace.Sleep(ctx, minRetryDelay)
	default:
		return pace.Sleep(ctx, e.Backoff)
	}
	return true
}

// sleep waits for a delay, or until the webhook is updated. It returns false if ctx is done.
func (c *sender) sleep(ctx context.Context, delay time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-c.wake:
		c.failures = 0
	case <-time.After(delay):
	}
	return ctx.Err() == nil
}

func (c *sender) recordFailure(e delivery, o outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.progress.Failure = o.summary
	if c.progress.GetFailing() == 0 {
		c.suspectSince = time.Now()
		c.progress.Failing = c.suspectSince.UnixNano()
	}
	c.failures++
	if c.failures == probeRounds { // isolated failures are not logged
		c.n.cfg.Log.Warn("a webhook delivery failed; retrying", "webhook", c.name, "event", e.notice.GetId(), "why", o.summary)
	}
}

// shouldProbe reports whether it is time to test if the event itself causes the failures. The status alone cannot prove
// that: receivers respond with 400 to a wrong secret, and with 500 to a body that they cannot parse.
func (c *sender) shouldProbe(e delivery, o outcome) bool {
	minWait := c.n.cfg.Patience
	switch {
	case o.isThrottled(), payload.IsChat(e.row.GetFormat()) && !o.rejectsEvent():
		c.suspectSince = time.Now()
		return false
	case o.rejectsEvent():
		minWait /= rejectedDivisor
	case e.probe.Action != e.message.Action, e.row.GetAgain() > 0:
		// A receiver whose database is down still accepts events that it ignores or recognizes as duplicates.
		minWait *= weakProbeFactor
	}
	return c.failures >= probeRounds && time.Since(c.suspectSince) >= minWait
}

// probe sends the probe and the failing event alternately, and reports whether only the event keeps failing (NOTIFY-2).
// The probe is the last event that the receiver accepted, preferably not a blob event. It therefore changes nothing at
// the receiver, and no newer event overtakes the failing one. A chat gets no probe, so its status code decides.
func (c *sender) probe(ctx context.Context, e delivery, first outcome) (o outcome, undeliverable bool) {
	c.suspectSince = time.Now()
	if payload.IsChat(e.row.GetFormat()) {
		return first, true
	}
	for range probeRounds {
		if !c.n.send(ctx, e.hook, e.probe).accepted {
			return first, false
		}
		o = c.n.send(ctx, e.hook, e.message)
		if o.status != first.status {
			return o, false
		}
	}
	return o, true
}
