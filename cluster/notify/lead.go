package notify

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// A cursor that has only passed events is reported after so many, or so long after fewer: trimming needs no more.
	tellAfter, tellEvery = 5000, time.Hour
	// stepsAtOnce bounds a proposal, and tailPages the pages of tailPage events that one look reads for all webhooks.
	stepsAtOnce, tailPages, tailPage = 200, 20, 1000
)

// term is one leadership. It reads new events once, and wakes only the couriers that they concern.
type term struct {
	*Notifier
	couriers map[identity]*courier
	running  sync.WaitGroup
	// seen is the index of the last look, and looked its time.
	seen   uint64
	looked time.Time
}

// identity tells a webhook from an earlier one of its name.
type identity struct {
	name    string
	created uint64
}

func identityOf(row *metav1.Webhook) identity {
	return identity{row.GetName(), row.GetCreated().GetIndex()}
}

// tail is what has happened between two looks.
type tail struct {
	from, to     meta.EventCursor
	events       int
	repositories map[string]bool
	// whole is false if not all was read.
	whole bool
}

func (t tail) touches(row *metav1.Webhook) bool {
	for name := range t.repositories {
		if covers(row, name) {
			return true
		}
	}
	return false
}

// Lead delivers changes until ctx ends. It is a duty: calls must not overlap.
func (n *Notifier) Lead(ctx context.Context) error {
	n.leading.Store(true)
	defer n.leading.Store(false)
	t := &term{Notifier: n}
	defer t.running.Wait()
	for warned := false; ; {
		err := errors.Join(n.view(ctx, meta.Read{Local: true}, func(v *meta.View) error { return t.look(ctx, v) }), t.report(ctx))
		if err != nil && !warned && ctx.Err() == nil {
			n.cfg.Log.Warn("webhooks cannot access the cluster's state; retrying", "error", err)
		}
		warned = err != nil
		pause := lookEvery
		if len(t.couriers)+len(n.cfg.Endpoints) == 0 {
			pause = idleEvery
		}
		if !pace.Wait(ctx, pause) {
			return nil
		}
	}
}

func (t *term) look(ctx context.Context, v *meta.View) error {
	if v.Index() == t.seen && time.Since(t.looked) < idleEvery { // secrets and users change without an entry
		return nil
	}
	rows, err := v.Webhooks().All()
	news, unread := t.tail(v)
	if err := cmp.Or(err, unread); err != nil {
		return err
	}
	next := make(map[identity]*courier, len(rows))
	for _, row := range rows {
		id := identityOf(row)
		if next[id] = t.couriers[id]; next[id] == nil {
			if next[id], err = newCourier(t.Notifier, v, row); err != nil {
				return err
			}
		}
	}
	t.couriers, t.seen, t.looked = next, v.Index(), time.Now() // the courier of one that is gone finds that out itself
	for _, row := range rows {
		c := next[identityOf(row)]
		if err = cmp.Or(err, c.reseal(row)); c.rouse(v, row, news) {
			t.running.Go(func() { c.run(ctx) })
		}
	}
	return err
}

func (t *term) tail(v *meta.View) (tail, error) {
	news := tail{from: meta.EndOf(t.seen), to: meta.EndOf(v.Index()), repositories: map[string]bool{}}
	cursor := news.from
	if gap, err := job.SkipTrimmed(v, &cursor); err != nil || len(t.couriers) == 0 || gap != nil {
		return news, err
	}
	more, err := job.ReadEvents(v, &cursor, tailPage, tailPages, func(e meta.EventItem) bool {
		if news.events++; meta.ContentAction(e.GetAction()) != "" {
			news.repositories[e.GetRepository()] = true
		}
		return true
	})
	news.whole = err == nil && !more
	return news, err
}

// report tells the ledger what the couriers have done (NOTIFY-5).
func (t *term) report(ctx context.Context) error {
	var steps []*metav1.WebhookStep
	for _, c := range t.couriers {
		if s := c.due(); s != nil {
			steps = append(steps, s)
		}
	}
	for some := range slices.Chunk(steps, stepsAtOnce) {
		if err := t.advance(ctx, some...); err != nil {
			return err
		}
		for _, s := range some {
			t.couriers[identity{s.GetName(), s.GetCreated()}].reported(s)
		}
	}
	return nil
}

// rouse says whether the courier is to be run. One that rests and has no part in the news is moved past them.
func (c *courier) rouse(v *meta.View, row *metav1.Webhook, news tail) bool {
	_, hindrance := c.n.locate(row)
	_, halt := c.n.rights(v, row)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.progress.Hindrance = ""; hindrance != nil { // which events it asks for is not known here, so any of them counts as waiting
		next, _, _ := v.Events(c.at, 1) // the tail has told of a state that fails
		if c.progress.Hindrance = hindrance.Error(); c.progress.GetWaiting() == 0 && len(next) > 0 {
			c.progress.Waiting = time.Now().UnixNano()
		}
	}
	switch {
	case c.busy, hindrance != nil, halt != nil:
		return false
	case row.GetAgain() > 0, !news.whole, c.at.Compare(news.from) < 0, news.touches(row), c.progress.GetWaiting() != 0:
		c.busy = true
	case c.at.Compare(news.to) < 0:
		c.at, c.passed = news.to, c.passed+news.events
	}
	return c.busy
}

// reseal keeps a webhook through a rotation of the secret, also one that is stopped.
func (c *courier) reseal(row *metav1.Webhook) (err error) {
	c.sealed = nil
	if plain, stale, _ := c.n.cfg.Keys.Unseal(purpose(row), row.GetSealed()); stale { // rouse tells of one that does not open
		c.sealed, err = c.n.cfg.Keys.Seal(purpose(row), plain)
	}
	return err
}

// due answers what the ledger should be told; nil if it knows enough.
func (c *courier) due() *metav1.WebhookStep {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sealed == nil && proto.Equal(c.progress, c.told) && c.passed < tellAfter && (c.passed == 0 || time.Since(c.toldAt) < tellEvery) {
		return nil
	}
	return &metav1.WebhookStep{Name: c.name, Created: c.created, Cursor: cursorOf(c.at), Progress: proto.CloneOf(c.progress), Sealed: c.sealed}
}

func (c *courier) reported(s *metav1.WebhookStep) {
	c.told, c.toldAt, c.sealed = s.GetProgress(), time.Now(), nil
	c.locked(func() { c.passed = 0 })
}

func cursorOf(at meta.EventCursor) *metav1.Cursor { return &metav1.Cursor{Index: at.Index, N: at.N} }
