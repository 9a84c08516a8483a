package notify

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxPulls limits the pull events that a node queues for one webhook. maxAllPulls is the approximate limit for all
// webhooks, of which each keeps room for minPulls.
const maxPulls, maxAllPulls, minPulls = 1000, 20_000, 20

// pullSubscriber is a webhook that subscribes to pull events. Only its problem changes.
type pullSubscriber struct {
	*hook
	queue   chan *metav1.Notice
	stop    context.CancelFunc
	problem atomic.Pointer[pullProblem]
}

// pullSubscribers holds the subscribers of a node, and indexes them by project. The key "" has the registry-wide ones.
type pullSubscribers struct {
	all       []*pullSubscriber
	byProject map[string][]*pullSubscriber
}

// updateSubscribers starts a pullSubscriber for each webhook that subscribes to pulls, and stops all others.
func (n *Notifier) updateSubscribers(ctx context.Context, senders *sync.WaitGroup, rows []*metav1.Webhook) {
	var next []*pullSubscriber
	old := map[string]*pullSubscriber{}
	for _, l := range n.subscribers.Load().all {
		old[l.row.GetName()] = l
	}
	for _, row := range rows {
		existing := old[row.GetName()]
		if existing != nil &&
			(isConfigured(row) || (identityOf(existing.row) == identityOf(row) && existing.row.GetUpdated() == row.GetUpdated())) {
			next = append(next, existing)
			delete(old, row.GetName())
		} else if h, err := n.resolveTarget(row); err == nil && h.subscribesToPulls() {
			subscriberCtx, stop := context.WithCancel(ctx)
			l := &pullSubscriber{hook: h, queue: make(chan *metav1.Notice, maxPulls), stop: stop}
			next = append(next, l)
			senders.Go(func() { n.deliverPulls(subscriberCtx, l) })
		}
	}
	byProject := map[string][]*pullSubscriber{}
	for _, l := range next {
		project := policy.CommonProject(l.row.GetRepositories())
		byProject[project] = append(byProject[project], l)
	}
	n.subscribers.Store(&pullSubscribers{next, byProject})
	for _, l := range old {
		l.stop()
	}
}

// WantsPulls reports whether any webhook subscribes to pull events.
func (n *Notifier) WantsPulls() bool { return len(n.subscribers.Load().all) > 0 }

// Pulled queues an event for a request that this node has served. action is manifest.pull, manifest.head, blob.pull or
// blob.head. Pulled takes ownership of e and never blocks.
func (n *Notifier) Pulled(action string, e *metav1.Event) {
	e.NodeId = n.cfg.NodeID
	notice, s := &metav1.Notice{Id: "pull-" + rand.Text(), Action: action, Event: e}, n.subscribers.Load()
	for _, l := range slices.Concat(s.byProject[""], s.byProject[policy.CommonProject(e.GetRepository())]) {
		if l.subscribes(action, e.GetMediaType()) && covers(l.row, e.GetRepository()) &&
			!l.enqueue(notice, max(maxAllPulls/len(s.all), minPulls)) {
			n.dropped.Add(1)
		}
	}
}

func (l *pullSubscriber) enqueue(notice *metav1.Notice, share int) bool {
	if len(l.queue) < share {
		select {
		case l.queue <- notice:
			return true
		default:
		}
	}
	return false
}

func (n *Notifier) deliverPulls(ctx context.Context, l *pullSubscriber) {
	for {
		select {
		case <-ctx.Done():
			return
		case notice := <-l.queue:
			delivered := n.deliverPull(ctx, l, notice)
			if !delivered {
				n.dropped.Add(1)
			}
		}
	}
}

// deliverPull waits for the webhook's turn, and makes one attempt to deliver a pull event.
func (n *Notifier) deliverPull(ctx context.Context, l *pullSubscriber, notice *metav1.Notice) bool {
	for ctx.Err() == nil {
		h, m := n.preparePull(ctx, l, notice)
		if h == nil {
			return false
		}
		late := time.Since(m.Time) >= lagThreshold && len(l.queue) > 0
		if late {
			l.problem.Store(&pullProblem{"receives pull events more slowly than they occur", time.Now()})
		}
		wait := pollInterval // while a chat fails on the leader, it may have requested a pause there
		if h.interval == 0 || h.row.GetProgress().GetFailure() == "" {
			wait = n.pacer.reserve(h, pullYield)
		}
		if wait > 0 {
			pace.Sleep(ctx, min(wait, lagThreshold))
			continue
		}
		o := n.send(ctx, h, m)
		if !o.accepted {
			l.problem.Store(&pullProblem{"loses pull events: " + o.summary, time.Now()})
			pace.Sleep(ctx, minRetryDelay)
		} else if !late {
			l.problem.Store(nil)
		}
		return o.accepted
	}
	return false
}

// preparePull returns the webhook and the message for a pull event. The hook is nil if the webhook was deleted or may not
// send it.
func (n *Notifier) preparePull(ctx context.Context, l *pullSubscriber, notice *metav1.Notice) (to *hook, m payload.Message) {
	_ = n.view(ctx, meta.Read{Local: true}, func(v *meta.View) error { // a failure counts as a dropped event
		row, err := v.Webhooks().Named(l.row.GetName())
		if isConfigured(l.row) {
			row = l.row // the endpoint may not be registered yet
		}
		if err != nil || identityOf(row) != identityOf(l.row) {
			return err
		}
		h, err := n.open(v, row)
		if e := notice.GetEvent(); err == nil && h.shouldDeliver(notice.GetAction(), e) {
			to, m = h, n.message(v, h, notice)
			// The event of a range request or redirect lacks the size.
			if blob, err := v.BlobLocation(meta.Digest(e.GetAfter())); err == nil {
				m.Size = blob.GetSize()
			}
		}
		return err
	})
	return to, m
}
