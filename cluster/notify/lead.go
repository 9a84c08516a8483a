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
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// A cursor that has only skipped events is stored after reportAfter events, or after reportInterval if there were
	// fewer. Trimming of the event log waits for the stored cursor, but needs no more frequent updates.
	reportAfter, reportInterval = 5000, time.Hour
	// maxSteps limits the progress updates in one proposal. One poll reads at most tailPages pages of tailPageSize events
	// for all webhooks.
	maxSteps, tailPages, tailPageSize = 100, 20, 1000
)

// term is the leader job's state during one term. It reads new events once, and starts only the senders that they
// concern.
type term struct {
	*Notifier
	senders map[identity]*sender
	running sync.WaitGroup
	// polledIndex and polledAt are the log index and the time of the last poll.
	polledIndex uint64
	polledAt    time.Time
}

// identity distinguishes a webhook from an earlier webhook with the same name.
type identity struct {
	name    string
	created uint64
}

func identityOf(row *metav1.Webhook) identity {
	return identity{row.GetName(), row.GetCreated().GetIndex()}
}

// eventSummary summarizes the events between two polls.
type eventSummary struct {
	from, to meta.EventCursor
	events   int
	// repositories holds the repositories with content events, by project. The key "" has all of them.
	repositories map[string]map[string]bool
	// complete is false if some of the events were not read.
	complete bool
}

func (s eventSummary) add(repository string) {
	for _, project := range []string{"", policy.CommonProject(repository)} {
		if s.repositories[project] == nil {
			s.repositories[project] = map[string]bool{}
		}
		s.repositories[project][repository] = true
	}
}

func (s eventSummary) touches(row *metav1.Webhook) bool {
	for name := range s.repositories[policy.CommonProject(row.GetRepositories())] {
		if covers(row, name) {
			return true
		}
	}
	return false
}

// Lead is the leader job that delivers change events. It runs until ctx is done. Calls must not overlap.
func (n *Notifier) Lead(ctx context.Context) error {
	n.leading.Store(true)
	defer n.leading.Store(false)
	t := &term{Notifier: n}
	defer t.running.Wait()
	health.Watch(ctx, n.checkWebhooks)
	for warned := false; ; {
		err := errors.Join(n.view(ctx, meta.Read{Local: true}, func(v *meta.View) error { return t.poll(ctx, v) }), t.report(ctx))
		if err != nil && !warned && ctx.Err() == nil {
			n.cfg.Log.Warn("webhooks cannot access the cluster's state; retrying", "error", err)
		}
		warned = err != nil
		pause := scaled(pollInterval, len(t.senders))
		if len(t.senders)+len(n.cfg.Endpoints) == 0 {
			pause = idleInterval
		}
		health.Done(ctx, err, time.Now().Add(pause))
		if !pace.Wait(ctx, pause) {
			return nil
		}
	}
}

func (t *term) poll(ctx context.Context, v *meta.View) error {
	if v.Index() == t.polledIndex && time.Since(t.polledAt) < idleInterval { // secrets and users can change without a log entry
		return nil
	}
	rows, err := v.Webhooks().All()
	if err != nil {
		return err
	}
	next, from := make(map[identity]*sender, len(rows)), meta.EndOf(t.polledIndex)
	if len(t.senders) == 0 {
		from = meta.EndOf(v.Index())
	}
	for _, row := range rows {
		id := identityOf(row)
		next[id] = t.senders[id]
		if next[id] == nil {
			if next[id], err = newSender(t.Notifier, v, row); err != nil {
				return err
			}
			if cursor := next[id].cursor; len(t.senders) == 0 && cursor.Compare(from) < 0 { // otherwise each sender would read these events
				from = cursor
			}
		}
	}
	recent, err := summarizeEvents(v, from)
	if err != nil {
		return err
	}
	t.senders, t.polledIndex, t.polledAt = next, v.Index(), time.Now() // the sender of a deleted webhook stops by itself
	for _, row := range rows {
		c := next[identityOf(row)]
		if err = cmp.Or(err, c.reseal(row)); c.activate(v, row, recent) {
			t.running.Go(func() { c.run(ctx) })
		}
	}
	return err
}

func summarizeEvents(v *meta.View, from meta.EventCursor) (eventSummary, error) {
	recent := eventSummary{from: from, to: meta.EndOf(v.Index()), repositories: map[string]map[string]bool{}}
	cursor := recent.from
	if gap, err := job.SkipTrimmed(v, &cursor); err != nil || gap != nil {
		return recent, err
	}
	more, err := job.ReadEvents(v, &cursor, tailPageSize, tailPages, func(e meta.EventItem) bool {
		recent.events++
		if meta.WebhookAction(e.GetAction()) != "" {
			recent.add(e.GetRepository())
		}
		return true
	})
	recent.complete = err == nil && !more
	return recent, err
}

// report stores the progress of all senders in the metadata store (NOTIFY-5).
func (t *term) report(ctx context.Context) error {
	var steps []*metav1.WebhookStep
	for _, c := range t.senders {
		if s := c.pendingStep(); s != nil {
			steps = append(steps, s)
		}
	}
	for chunk := range slices.Chunk(steps, maxSteps) {
		if err := t.advance(ctx, chunk...); err != nil {
			return err
		}
		for _, s := range chunk {
			t.senders[identity{s.GetName(), s.GetCreated()}].markStored(s)
		}
	}
	return nil
}

// activate reports whether the caller must run the sender. If the sender is idle and none of the new events concern it,
// activate moves its cursor past them instead.
func (c *sender) activate(v *meta.View, row *metav1.Webhook, recent eventSummary) bool {
	_, targetErr := c.n.resolveTarget(row)
	_, rightsErr := c.n.rights(v, row)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.updated != row.GetUpdated() { // the probe and the failure belong to the previous receiver
		c.updated, c.progress.Accepted, c.progress.Failure, c.progress.Failing = row.GetUpdated(), nil, "", 0
		c.unreported = reportAfter // store the cursor, or the next leader would apply the new filters to skipped events
		pace.Signal(c.wake)
	}
	c.progress.Hindrance = ""
	if targetErr != nil { // its filters are unknown on this node, so any event counts as waiting
		next, _, _ := v.Events(c.cursor, 1) // summarizeEvents has already reported an unreadable state
		c.progress.Hindrance = targetErr.Error()
		if c.progress.GetWaiting() == 0 && len(next) > 0 {
			c.progress.Waiting = time.Now().UnixNano()
		}
	}
	switch {
	case c.busy, targetErr != nil, rightsErr != nil:
		return false
	case row.GetAgain() > 0, !recent.complete, c.cursor.Compare(recent.from) < 0, recent.touches(row),
		c.progress.GetWaiting() != 0, c.progress.GetCatchUp() != nil:
		c.busy = true
	case c.cursor.Compare(recent.to) < 0:
		c.cursor, c.unreported = recent.to, c.unreported+recent.events
	}
	return c.busy
}

// reseal re-encrypts a webhook's target after a rotation of the cluster secret, even if the webhook is stopped.
func (c *sender) reseal(row *metav1.Webhook) (err error) {
	c.sealed = nil
	if plain, stale, _ := c.n.cfg.Keys.Unseal(sealPurpose(row), row.GetSealed()); stale { // activate reports decryption errors
		c.sealed, err = c.n.cfg.Keys.Seal(sealPurpose(row), plain)
	}
	return err
}

// pendingStep returns the progress update to store, or nil if the stored progress is recent enough.
func (c *sender) pendingStep() *metav1.WebhookStep {
	c.mu.Lock()
	defer c.mu.Unlock()
	unchanged := c.sealed == nil && len(c.unstored) == 0 && proto.Equal(c.progress, c.stored)
	if unchanged && c.unreported < reportAfter && (c.unreported == 0 || time.Since(c.storedAt) < reportInterval) {
		return nil
	}
	return &metav1.WebhookStep{
		Name:       c.name,
		Created:    c.created,
		Cursor:     cursorOf(c.cursor),
		Progress:   proto.CloneOf(c.progress),
		Sealed:     c.sealed,
		Updated:    c.updated,
		Deliveries: slices.Clone(c.unstored),
	}
}

func (c *sender) markStored(s *metav1.WebhookStep) {
	c.stored, c.storedAt, c.sealed = s.GetProgress(), time.Now(), nil
	c.locked(func() {
		c.unreported = 0
		c.unstored = slices.DeleteFunc(c.unstored, func(d *metav1.Delivery) bool { return slices.Contains(s.GetDeliveries(), d) })
	})
}

func cursorOf(at meta.EventCursor) *metav1.Cursor { return &metav1.Cursor{Index: at.Index, N: at.N} }
