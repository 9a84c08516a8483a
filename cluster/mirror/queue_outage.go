package mirror

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
)

// outage is the state of an error that affects the whole mirror.
type outage struct {
	// While down is set, no attempt starts. text describes the cause.
	down bool
	text string
	// probeAt is when the remote is pinged next, unless a ping is in progress. backoffs counts consecutive failures.
	probeAt  time.Time
	probing  bool
	backoffs int
	// earliest is the time to which an event may bring the ping forward.
	earliest time.Time
	// asked is the log index of the last request for a run that brought the ping forward.
	asked uint64
	// limitedAt is when the remote's rate limit last stopped the mirror, or was to end.
	limitedAt time.Time
}

// hasten brings the next ping forward, so that a new event does not wait for the backoff if the remote is back.
func (o *outage) hasten() {
	if o.earliest.Before(o.probeAt) {
		o.probeAt = o.earliest
	}
}

// suspend starts or prolongs an outage. Attempts that have begun continue, because their requests may still succeed.
func (q *queue) suspend(cause error) {
	o, now := &q.outage, time.Now()
	if !o.down || !o.probeAt.After(now) { // not another report of the same failure
		o.probeAt, o.earliest = now.Add(outageBackoff.Delay(o.backoffs)), now.Add(2*outageBackoff.Initial)
		o.backoffs++
		q.m.failures.Add(1)
	}
	o.down, o.text = true, errorText(cause)
	if errors.Is(cause, remote.ErrLimited) {
		o.probeAt = now.Add(max(remote.RetryAfter(cause), o.probeAt.Sub(now)))
		o.limitedAt = o.probeAt
	}
	if !errors.Is(cause, remote.ErrUnavailable) { // frequent logins with a wrong password could lock the account
		o.earliest = o.probeAt
	}
	for _, e := range q.entries {
		if a := e.running; a != nil && !a.begun.Load() {
			a.interrupt()
		}
	}
}

// probe pings the remote if that is due, and ends the outage if it responds.
func (q *queue) probe(ctx context.Context, now time.Time) {
	if q.outage.probing || now.Before(q.outage.probeAt) || !q.connect(ctx) {
		return
	}
	q.outage.probing = true
	p := q.pair
	q.inBackground(ctx, func() func() {
		err := p.ping(ctx)
		return func() {
			q.outage.probing = false
			if err != nil {
				q.suspend(err)
			} else {
				q.outage.down = false
			}
		}
	})
}

// updateFailure sets the failure that the status shows. A ping does not show that a rate limit has ended or that the catalog
// can be listed, so those failures last until the work that they stopped has been repeated.
func (q *queue) updateFailure() {
	lasts := q.outage.down || (q.run != nil && q.run.failed)
	for _, e := range q.entries {
		lasts = lasts || e.limited
	}
	if !lasts {
		q.outage.text = ""
	}
	q.state.Failure = cmp.Or(q.outage.text, q.quotas.failure())
	switch {
	case q.state.GetFailure() == "":
		q.state.Failing = 0
	case q.state.GetFailing() == 0:
		q.state.Failing = time.Now().UnixNano()
		q.m.cfg.Log.Warn("a replication rule failed; retrying", "mirror", q.row.GetName(), "error", q.state.GetFailure())
	}
}
