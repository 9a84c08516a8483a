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
	// The pause after a failure doubles between these.
	retryLeast, retryMost = 100 * time.Millisecond, 30 * time.Second
	// trials is how often a receiver must take another event and then fail on the suspected one (NOTIFY-2).
	trials = 3
	// The patience is divided by blamed for a status that blames the event, and multiplied by unsure where a witness says little.
	blamed, unsure = 10, 24
)

// courier delivers for one webhook, one request at a time. It has a goroutine while there is something to do.
type courier struct {
	n *Notifier
	identity

	// These are the term's: what the ledger has, since when, and what it is to get.
	told   *metav1.WebhookProgress
	toldAt time.Time
	sealed []byte

	// These are run's: the failures in a row, and since when nothing has spoken for an outage.
	failures int64
	doubted  time.Time
	round    round

	mu       sync.Mutex // guards all below
	busy     bool
	at       meta.EventCursor
	progress *metav1.WebhookProgress
	// passed counts the events since the last report.
	passed int
}

// errand is what one view says is to be done next.
type errand struct {
	*hook
	find
	message, witness payload.Message
	// aside is the row of a notice that is sent again. present, unless it is nil, must follow it, as sequel.
	aside   *metav1.SetAside
	present *metav1.Notice
	sequel  payload.Message
}

func newCourier(n *Notifier, v *meta.View, row *metav1.Webhook) (c *courier, err error) {
	c = &courier{n: n, identity: identityOf(row), told: cmp.Or(row.GetProgress(), &metav1.WebhookProgress{}), toldAt: time.Now()}
	c.progress, c.doubted = proto.CloneOf(c.told), time.Unix(0, c.told.GetFailing())
	c.at, err = v.Webhooks().Cursor(c.name)
	return c, err
}

func (c *courier) locked(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

// run returns when all is delivered, or when the webhook or the ledger cannot go on. The term tells of that, and runs it again.
func (c *courier) run(ctx context.Context) {
	defer c.locked(func() { c.busy = false })
	for more := true; more; {
		var e errand
		// A fresh view, so that a deposed leader does not go on behind the next one.
		switch err := c.n.view(ctx, meta.Read{}, func(v *meta.View) error { return c.plan(v, &e) }); {
		case err != nil, e.hook == nil:
			return
		case e.aside != nil:
			more = c.resend(ctx, e) == nil
		case e.notice != nil:
			more = c.deliver(ctx, e)
		default:
			c.pass(e.find, nil)
			c.round.rest(min(retryMost, c.n.cfg.Patience))
			more = !e.end
		}
	}
}

func (c *courier) plan(v *meta.View, e *errand) error {
	row, err := v.Webhooks().Named(c.name)
	if err != nil || v.Stale() || identityOf(row) != c.identity {
		return err
	}
	if e.hook, err = c.n.open(v, row); err != nil {
		return err
	}
	var witness *metav1.Notice
	c.locked(func() {
		e.at, e.walk, witness = c.at, proto.CloneOf(c.progress.GetCatchUp()), c.progress.GetAccepted()
	})
	if row.GetAgain() > 0 {
		err = c.planAgain(v, e)
	}
	if err == nil && e.aside == nil {
		err = e.next(v, e.hook)
	}
	if e.notice != nil {
		e.message, e.witness = c.n.message(v, e.hook, e.notice), c.n.message(v, e.hook, cmp.Or(witness, testNotice()))
		e.message.Resent = e.aside != nil
	}
	return err
}

// pass moves beyond what was found. accepted may be nil.
func (c *courier) pass(f find, accepted *metav1.Notice) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.progress
	c.at, p.CatchUp, c.passed = f.at, f.walk, c.passed+f.read
	if f.trimmed {
		c.n.cfg.Log.Warn("events were trimmed before a webhook delivered them: it sends the current digests of their tags, and no deletions", "webhook", c.name)
	}
	if accepted != nil {
		noteAccepted(p, accepted)
	}
	if f.notice != nil || f.end {
		c.failures, p.Waiting, p.Failure, p.Failing = 0, 0, "", 0
	}
}

// noteAccepted must hear of all that the receiver takes: an older witness could move a tag back.
func noteAccepted(p *metav1.WebhookProgress, n *metav1.Notice) {
	if p.Delivered = time.Now().UnixNano(); p.GetAccepted() == nil || ofBlob(p.GetAccepted()) || !ofBlob(n) {
		p.Accepted = n
	}
}

// ofBlob says whether a notice is a poor witness: one comes before nearly each push, and most receivers ignore it.
func ofBlob(n *metav1.Notice) bool { return strings.HasPrefix(n.GetAction(), "blob.") }

// deliver tries once, and pauses if that fails; false when ctx has ended.
func (c *courier) deliver(ctx context.Context, e errand) bool {
	c.locked(func() { c.progress.Waiting = e.notice.GetEvent().GetWallTime() })
	o, poisoned := c.n.send(ctx, e.hook, e.message), false
	if !o.accepted && ctx.Err() == nil {
		if c.fail(e, o); c.suspects(e, o) && e.row.GetSetAside() < meta.MaxSetAside {
			o, poisoned = c.try(ctx, e, o)
		}
	}
	c.round.after(e.notice, o)
	switch {
	case o.accepted:
		c.pass(e.find, e.notice)
	case poisoned && c.shelve(ctx, e, o) == nil: // else it stays the next to be sent
		c.n.cfg.Log.Warn("a webhook dead-lettered an event", "webhook", c.name, "event", e.notice.GetId(), "why", o.words)
		c.pass(e.find, nil)
	case !configured(e.row):
		return pace.Sleep(ctx, job.Backoff{Initial: retryLeast, Max: retryMost}.Delay(int(c.failures)))
	case c.failures < e.Threshold:
		return pace.Sleep(ctx, retryLeast)
	default:
		return pace.Sleep(ctx, e.Backoff)
	}
	return true
}

func (c *courier) fail(e errand, o outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.progress.Failure = o.words; c.progress.GetFailing() == 0 {
		c.doubted = time.Now()
		c.progress.Failing = c.doubted.UnixNano()
	}
	if c.failures++; c.failures == trials { // a single one is not worth a line
		c.n.cfg.Log.Warn("a webhook delivery failed; retrying", "webhook", c.name, "event", e.notice.GetId(), "why", o.words)
	}
}

// suspects says whether it is time to find out if the event is at fault. No status proves that: receivers answer 400 to a
// wrong secret, and 500 to what they cannot parse.
func (c *courier) suspects(e errand, o outcome) bool {
	patience := c.n.cfg.Patience
	switch {
	case o.asksForTime():
		c.doubted = time.Now()
		return false
	case o.blames():
		patience /= blamed
	case e.witness.Action != e.message.Action, e.row.GetAgain() > 0:
		// A receiver whose database is down still takes what it ignores, and what it knows as a repetition.
		patience *= unsure
	}
	return c.failures >= trials && time.Since(c.doubted) >= patience
}

// try sends the witness and the event in turns (NOTIFY-2). The witness is the last event that the receiver took, blobs aside, so it
// changes nothing there, and nothing overtakes the suspected one.
func (c *courier) try(ctx context.Context, e errand, first outcome) (o outcome, poisoned bool) {
	c.doubted = time.Now()
	for range trials {
		if !c.n.send(ctx, e.hook, e.witness).accepted {
			return first, false
		}
		if o = c.n.send(ctx, e.hook, e.message); o.status != first.status {
			return o, false
		}
	}
	return o, true
}
