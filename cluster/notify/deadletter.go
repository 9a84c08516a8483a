package notify

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A probe repeats an old event, so its success does not prove that the receiver works. A dead-lettered event is therefore
// still retried (NOTIFY-2):
//
//	dead-lettered ──► retrying ── the status rejects it, or it fails just after a new event with its action was accepted ──► parked
//	                   │ ▲                                                                                                     │
//	delivered ◄────────┘ └───────────────────────────────────────── ResendNotices ─────────────────────────────────────────────┘

// retryRound tracks one round of retries of dead-lettered events. A new leader starts a new round, which only costs extra
// requests.
type retryRound struct {
	// failed maps the ID of each event that has failed in this round to its action. last is the time of the latest
	// failure.
	failed map[string]string
	last   time.Time
	// acceptedAction is the action of the new event that the receiver has just accepted.
	acceptedAction string
}

// recordDelivery must be called after each attempt to deliver a new event. A failure resets the round, so that the
// dead-lettered events are sent before the next attempt and stay in order.
func (r *retryRound) recordDelivery(n *metav1.Notice, o outcome) {
	if !o.accepted {
		*r = retryRound{}
		return
	}
	r.acceptedAction = n.GetAction()
	maps.DeleteFunc(r.failed, func(_, action string) bool { return action == r.acceptedAction })
}

// recordIdle must be called when there is no new event. It starts a new round once pause has passed since the last
// failure.
func (r *retryRound) recordIdle(pause time.Duration) {
	r.acceptedAction = ""
	if time.Since(r.last) >= pause {
		r.failed = nil
	}
}

// recordFailure records a failed retry and reports whether the event should be retried again.
func (r *retryRound) recordFailure(n *metav1.Notice, o outcome) (again bool) {
	if o.rejectsEvent() || (r.acceptedAction == n.GetAction() && !o.isThrottled()) {
		return false
	}
	if r.failed == nil {
		r.failed = map[string]string{}
	}
	r.failed[n.GetId()], r.last = n.GetAction(), time.Now()
	return true
}

func (c *sender) deadLetter(ctx context.Context, e delivery, o outcome) error {
	row := &metav1.SetAside{Notice: e.notice, Reason: o.summary, Again: !o.rejectsEvent()}
	s := &metav1.WebhookStep{Name: c.name, Created: c.created, Cursor: cursorOf(e.cursor), SetAside: row}
	c.locked(func() {
		s.Progress = &metav1.WebhookProgress{Accepted: c.progress.GetAccepted(), Delivered: c.progress.GetDelivered(), CatchUp: e.catchUp}
	})
	return c.n.advance(ctx, s)
}

// planResend selects the oldest dead-lettered event that is due for a retry. If the event's tag has moved since, it also
// prepares a follow-up with the current digest.
func (c *sender) planResend(v *meta.View, e *delivery) error {
	all, err := v.Webhooks().SetAside(c.name)
	i := slices.IndexFunc(all, func(s *metav1.SetAside) bool {
		return s.GetAgain() && c.round.failed[s.GetNotice().GetId()] == "" &&
			e.rights.Allows(policy.Pull, s.GetNotice().GetEvent().GetRepository()) // NOTIFY-4
	})
	if err != nil || i < 0 {
		return err
	}
	e.deadLetter, e.notice = all[i], all[i].GetNotice()
	old := e.notice.GetEvent()
	repository := v.Access().Resolve(old.GetRepository())
	tag, err := v.Tag(repository, old.GetTag())
	switch {
	case old.GetTag() == "", meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN:
		return nil
	case err != nil, bytes.Equal(tag.GetDigest(), old.GetAfter()):
		return err
	case e.catchUp == nil && tag.GetRevision() > e.cursor.Index: // the event of that tag update has yet to be delivered
		return nil
	}
	e.followUp, err = e.catchUpNotice(v, repository, meta.TagItem{Name: old.GetTag(), Tag: tag}, old.GetAfter())
	if e.followUp != nil {
		e.followUp.Id += "-" + e.notice.GetId() // otherwise the receiver might drop it as a duplicate
		e.followUpMessage = c.n.message(v, e.hook, e.followUp)
	}
	return err
}

// resend retries a dead-lettered event once. The event stays dead-lettered unless the receiver accepts both it and its
// follow-up.
func (c *sender) resend(ctx context.Context, e delivery) error {
	o, accepted := c.n.send(ctx, e.hook, e.message), (*metav1.Notice)(nil)
	if o.accepted {
		accepted = e.notice
	}
	if o.accepted && e.followUp != nil {
		for wait := c.n.pacer.reserve(e.hook, 0); wait > 0 && ctx.Err() == nil; wait = c.n.pacer.reserve(e.hook, 0) {
			c.sleep(ctx, wait)
		}
		o = c.n.send(ctx, e.hook, e.followUpMessage)
		if o.accepted {
			accepted = e.followUp
		} else {
			c.round.acceptedAction = "" // the receiver now has an outdated digest, so one failure must not end the retries
		}
	}
	if ctx.Err() == nil {
		c.recordResult(e.notice, o)
	}
	s := &metav1.WebhookStep{Name: c.name, Created: c.created}
	if accepted != nil {
		c.locked(func() {
			recordAccepted(c.progress, accepted)
			s.Cursor, s.Progress = cursorOf(c.cursor), proto.CloneOf(c.progress)
		})
	}
	if o.accepted {
		s.Resent = e.notice.GetId()
	} else {
		s.SetAside = &metav1.SetAside{Notice: e.notice, Reason: o.summary, Again: c.round.recordFailure(e.notice, o)}
	}
	if ctx.Err() != nil || proto.Equal(s.GetSetAside(), e.deadLetter) {
		return ctx.Err()
	}
	return c.n.advance(ctx, s)
}
