package notify

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A witness is a repetition, and cannot prove that the receiver works. So a notice that is set aside is still tried (NOTIFY-2):
//
//	set aside ──► again ── the status blames it, or it fails just after a new one of its action was taken ──► at rest
//	               │ ▲                                                                                           │
//	delivered ◄────┘ └─────────────────────────────────── ResendNotices ─────────────────────────────────────────┘

// round paces those tries. A new leader begins a new one, which costs only requests.
type round struct {
	// failed has, by id, the actions of the notices that have had their turn; the last of them at last.
	failed map[string]string
	last   time.Time
	// proven is the action of the new event that the receiver has just taken.
	proven string
}

// after follows each try of a new event. If that has failed, all go before its next try, so that they keep their order.
func (r *round) after(n *metav1.Notice, o outcome) {
	if !o.accepted {
		*r = round{}
		return
	}
	r.proven = n.GetAction()
	maps.DeleteFunc(r.failed, func(_, action string) bool { return action == r.proven })
}

// rest is for when no new event was found.
func (r *round) rest(pause time.Duration) {
	if r.proven = ""; time.Since(r.last) >= pause {
		r.failed = nil
	}
}

// fail says whether the notice is to have another turn.
func (r *round) fail(n *metav1.Notice, o outcome) (again bool) {
	if o.blames() || r.proven == n.GetAction() && !o.asksForTime() {
		return false
	}
	if r.failed == nil {
		r.failed = map[string]string{}
	}
	r.failed[n.GetId()], r.last = n.GetAction(), time.Now()
	return true
}

func (c *courier) shelve(ctx context.Context, e errand, o outcome) error {
	aside := &metav1.SetAside{Notice: e.notice, Reason: o.words, Again: !o.blames()}
	s := &metav1.WebhookStep{Name: c.name, Created: c.created, Cursor: cursorOf(e.at), SetAside: aside}
	c.locked(func() {
		s.Progress = &metav1.WebhookProgress{Accepted: c.progress.GetAccepted(), Delivered: c.progress.GetDelivered(), CatchUp: e.walk}
	})
	return c.n.advance(ctx, s)
}

// planAgain finds the oldest whose turn it is, and what its tag names now if that is something else.
func (c *courier) planAgain(v *meta.View, e *errand) error {
	all, err := v.Webhooks().SetAside(c.name)
	i := slices.IndexFunc(all, func(s *metav1.SetAside) bool { return s.GetAgain() && c.round.failed[s.GetNotice().GetId()] == "" })
	if err != nil || i < 0 {
		return err
	}
	e.aside, e.notice = all[i], all[i].GetNotice()
	old := e.notice.GetEvent()
	tag, err := v.Tag(old.GetRepository(), old.GetTag())
	switch {
	case old.GetTag() == "", meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN:
		return nil
	case err != nil, bytes.Equal(tag.GetDigest(), old.GetAfter()):
		return err
	case e.walk == nil && tag.GetRevision() > e.at.Index: // its own event is still to come
		return nil
	}
	if e.present, err = e.ofTag(v, old.GetRepository(), meta.TagItem{Name: old.GetTag(), Tag: tag}); e.present != nil {
		e.present.Id += "-" + e.notice.GetId() // or the receiver might drop it as a repetition
		e.sequel = c.n.message(v, e.hook, e.present)
	}
	return err
}

// resend tries once what was set aside. It stays there unless the receiver takes it, and its sequel too.
func (c *courier) resend(ctx context.Context, e errand) error {
	o, taken := c.n.send(ctx, e.hook, e.message), (*metav1.Notice)(nil)
	if o.accepted {
		taken = e.notice
	}
	if o.accepted && e.present != nil {
		if o = c.n.send(ctx, e.hook, e.sequel); o.accepted {
			taken = e.present
		} else {
			c.round.proven = "" // the receiver has an old digest now: one failure must not leave it so
		}
	}
	s := &metav1.WebhookStep{Name: c.name, Created: c.created}
	if taken != nil {
		c.locked(func() {
			noteAccepted(c.progress, taken)
			s.Cursor, s.Progress = cursorOf(c.at), proto.CloneOf(c.progress)
		})
	}
	if o.accepted {
		s.Resent = e.notice.GetId()
	} else {
		s.SetAside = &metav1.SetAside{Notice: e.notice, Reason: o.words, Again: c.round.fail(e.notice, o)}
	}
	if ctx.Err() != nil || proto.Equal(s.GetSetAside(), e.aside) {
		return ctx.Err()
	}
	return c.n.advance(ctx, s)
}
