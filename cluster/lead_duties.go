package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// tickMost is how old the clock of an idle cluster's views becomes at most.
	tickMost  = time.Minute
	tickLeast = 50 * time.Millisecond
)

// clockDuty keeps the cluster's clock going while nobody writes.
type clockDuty struct {
	id     string
	cfg    *Config
	state  *meta.State
	term   *leaderTerm
	ledger meta.Ledger
}

// run writes before the clock is too old: a view's clock is that of the
// last entry, and what is judged by it (renewals within the grace, GC-8; what has
// expired) must not be judged by one that stands still.
func (c *clockDuty) run(ctx context.Context, _ Leadership) error {
	longest := min(tickMost, max(tickLeast, time.Duration(c.cfg.Settings.GetGrace()/4)))
	return every(ctx, longest/4, func(ctx context.Context) error {
		now, _, err := c.term.stamp()
		if err != nil {
			return nil // deposed: ctx ends soon
		}
		v := c.state.View()
		behind := time.Duration(now - v.ClusterTime())
		v.Close()
		if behind < longest*5/8 { // the third look at it finds that, or, on a busy machine, the fourth
			return nil
		}
		// Trimming what lies before the first entry trims nothing.
		_, err = c.ledger.Propose(ctx, systemCommand(c.id, &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Limit: 1}}}))
		return err
	})
}

// every calls fn now and then until ctx ends or fn fails.
func every(ctx context.Context, d time.Duration, fn func(context.Context) error) error {
	for {
		if err := fn(ctx); err != nil {
			return err
		}
		if !pace.Wait(ctx, d) {
			return nil
		}
	}
}

// lookAgain waits for the next of the looks that are due that often; false when ctx ends first.
func (c *Config) lookAgain(ctx context.Context, every time.Duration) bool {
	return pace.Wait(ctx, c.brisk(every))
}

// systemCommand is a command of a node itself.
func systemCommand(node string, c *metav1.Command) *metav1.Command {
	c.Envelope = job.Envelope("system:node", node)
	return c
}

// bookkeeper is the duty that sweeps rows of nodes that are no members out of
// the address book: left by a removal that a crash cut in two, or by a node that was gone before it could join.
type bookkeeper struct {
	cfg     *Config
	log     *slog.Logger
	raft    *handle
	roster  *roster
	removal *removal
	// ghosts are rows without a member, since when.
	ghosts map[string]time.Time
}

const (
	bookEvery = 5 * time.Second
	// ghostFor is how long a row may be without a member: a join writes the row first.
	ghostFor = time.Minute
)

func (b *bookkeeper) run(ctx context.Context, _ Leadership) error {
	b.ghosts = map[string]time.Time{}
	return every(ctx, b.cfg.brisk(bookEvery), b.sweep)
}

func (b *bookkeeper) sweep(ctx context.Context) error {
	seen := map[string]time.Time{}
	for _, m := range b.roster.nodes() {
		id := m.GetId()
		if b.raft.configured(id) {
			continue
		}
		since, known := b.ghosts[id]
		if !known {
			since = time.Now()
		}
		if time.Since(since) < b.cfg.brisk(b.cfg.ghostFor) {
			seen[id] = since
			continue
		}
		if err := b.removal.strike(ctx, id, job.Envelope("system:book", "")); err != nil {
			return err
		}
		b.log.Info("removing a former member from the address book", "id", id, "name", m.GetName())
	}
	b.ghosts = seen
	return nil
}
