package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxClockLag is the longest time for which the cluster time of an idle cluster may stand still.
	maxClockLag = time.Minute
	minClockLag = 50 * time.Millisecond
)

// clockJob is the leader job that advances the cluster time while there are no writes.
type clockJob struct {
	id     string
	cfg    *Config
	state  *meta.State
	term   *leaderTerm
	ledger meta.Ledger
}

// run proposes a no-op before the cluster time lags too far. A view's time is that of the last entry, and expiry checks
// and renewals within the grace period (GC-8) need it to advance.
func (c *clockJob) run(ctx context.Context, _ Leadership) error {
	longest := min(maxClockLag, max(minClockLag, time.Duration(c.cfg.Settings.GetGrace()/4)))
	return every(ctx, longest/4, func(ctx context.Context) error {
		now, _, err := c.term.stamp()
		if err != nil || c.term.space.Low() != nil {
			return nil // this node accepts no writes
		}
		v := c.state.View()
		behind := time.Duration(now - v.ClusterTime())
		v.Close()
		if behind < longest*5/8 { // checks are longest/4 apart, so the third passes this, or the fourth on a busy machine
			return nil
		}
		// Trimming the events before index 0 is a no-op.
		trim := &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Limit: 1}}}
		_, err = c.ledger.Propose(ctx, systemCommand(c.id, trim))
		return err
	})
}

// every calls fn immediately and then at intervals of d, until ctx ends or fn fails. In a job, it reports each success.
func every(ctx context.Context, d time.Duration, fn func(context.Context) error) error {
	for {
		if err := fn(ctx); err != nil {
			return err
		}
		if !finishRound(ctx, nil, pace.Next(d)) {
			return nil
		}
	}
}

// finishRound reports the result of a job's round, and sleeps until the next. It returns false if ctx ends first.
func finishRound(ctx context.Context, err error, pause time.Duration) bool {
	health.Done(ctx, err, time.Now().Add(pause))
	return pace.Sleep(ctx, pause)
}

// waitInterval waits for the next tick of a scaled interval. It returns false if ctx ends first.
func (c *Config) waitInterval(ctx context.Context, interval time.Duration) bool {
	return pace.Wait(ctx, c.scaleInterval(interval))
}

// systemCommand sets the node itself as the actor of c and returns c.
func systemCommand(node string, c *metav1.Command) *metav1.Command {
	c.Envelope = job.Envelope("system:node", node)
	return c
}

// addressBookJob is the leader job that deletes address book rows without a member. A crash during a removal or an
// abandoned join leaves such rows.
type addressBookJob struct {
	cfg     *Config
	log     *slog.Logger
	raft    *raftHandle
	roster  *roster
	removal *removal
	// orphans maps each row without a member to the time when it was first seen.
	orphans map[string]time.Time
}

const (
	addressBookInterval = 5 * time.Second
	// orphanTimeout is how long a row may exist without a member. A join writes the row first.
	orphanTimeout = time.Minute
)

func (b *addressBookJob) run(ctx context.Context, _ Leadership) error {
	b.orphans = map[string]time.Time{}
	return every(ctx, b.cfg.scaleInterval(addressBookInterval), b.sweep)
}

func (b *addressBookJob) sweep(ctx context.Context) error {
	seen := map[string]time.Time{}
	for _, m := range b.roster.nodes() {
		id := m.GetId()
		if b.raft.isMember(id) {
			continue
		}
		since, known := b.orphans[id]
		if !known {
			since = time.Now()
		}
		if time.Since(since) < b.cfg.scaleInterval(b.cfg.orphanTimeout) {
			seen[id] = since
			continue
		}
		if err := b.removal.deleteRow(ctx, id, job.Envelope("system:book", "")); err != nil {
			return err
		}
		b.log.Info("removing a former member from the address book", "id", id, "name", m.GetName())
	}
	b.orphans = seen
	return nil
}
