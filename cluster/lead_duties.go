package cluster

import (
	"context"
	"log/slog"
	"time"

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
// last entry, and what is judged by it (renewals within the grace, G8; what has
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
	c.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: "system:node", Method: "system"}, NodeId: node}
	return c
}

const (
	tidyEvery = 10 * time.Second
	// tidyStep bounds what one command of a duty touches, so that others need not wait, and tidyPages the pages that
	// one pass reads.
	tidyStep  = 1000
	tidyPages = 32
)

// tidier lets what has expired by the cluster's clock go, in bounded steps. It
// only suggests: Apply decides each again. One per term.
type tidier struct {
	id     string
	cfg    *Config
	ledger meta.Ledger
	// upload is where the scan of uploads goes on.
	upload string
	// counted events are those up to event; trimmed ones are taken off.
	event   meta.EventCursor
	counted int64
}

func (t *tidier) run(ctx context.Context, _ Leadership) error {
	*t = tidier{id: t.id, cfg: t.cfg, ledger: t.ledger}
	return every(ctx, t.cfg.brisk(tidyEvery), func(ctx context.Context) error {
		if _, err := t.propose(ctx, t.locks); err != nil {
			return err
		}
		if _, err := t.propose(ctx, t.uploads); err != nil {
			return err
		}
		result, err := t.propose(ctx, t.events)
		t.counted -= result.GetCount().GetRows()
		return err
	})
}

// propose proposes what next finds, if anything.
func (t *tidier) propose(ctx context.Context, next func(*meta.View) (*metav1.Command, error)) (*metav1.Result, error) {
	var c *metav1.Command
	err := t.ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		c, err = next(v)
		return err
	})
	if err != nil || c == nil {
		return nil, err
	}
	c.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: "system:tidy", Method: "system"}, NodeId: t.id}
	return t.ledger.Propose(ctx, c)
}

func (t *tidier) locks(v *meta.View) (*metav1.Command, error) {
	names, err := v.ExpiredLocks(tidyStep)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	return &metav1.Command{Kind: &metav1.Command_ExpireLocks{ExpireLocks: &metav1.ExpireLocks{Names: names}}}, nil
}

// uploads goes through all uploads, some pages a pass, and from the start again after the last.
func (t *tidier) uploads(v *meta.View) (*metav1.Command, error) {
	var ids []string
	for range tidyPages {
		rows, more, err := v.Uploads(t.upload, tidyStep)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			t.upload = row.ID
			if row.GetExpires() <= v.ClusterTime() {
				ids = append(ids, row.ID)
			}
			if len(ids) == tidyStep {
				return expireUploads(ids), nil
			}
		}
		if !more {
			t.upload = ""
			break
		}
	}
	return expireUploads(ids), nil
}

func expireUploads(ids []string) *metav1.Command {
	if len(ids) == 0 {
		return nil
	}
	return &metav1.Command{Kind: &metav1.Command_ExpireUploads{ExpireUploads: &metav1.ExpireUploads{Ids: ids}}}
}

// followerPatience is by how much events may be too old while a follower has yet to see them. They may be twice too many.
const followerPatience = 7 * 24 * time.Hour

// events finds the oldest that are too many or too old.
func (t *tidier) events(v *meta.View) (*metav1.Command, error) {
	system, err := v.System()
	if err != nil {
		return nil, err
	}
	if err := t.count(v); err != nil {
		return nil, err
	}
	oldest, _, err := v.Events(meta.EventCursor{}, tidyStep)
	if err != nil {
		return nil, err
	}
	slowest, err := v.Followers().Slowest()
	if err != nil {
		return nil, err
	}
	trim := &metav1.TrimEvents{}
	for _, e := range oldest {
		count, age := system.GetSettings().GetEventCount(), system.GetSettings().GetEventAge()
		if e.Compare(slowest) > 0 {
			count, age = 2*count, age+int64(followerPatience)
		}
		if t.counted-int64(trim.Limit) <= count && e.GetClusterTime()+age > v.ClusterTime() {
			break
		}
		trim.Before, trim.Limit = e.Index+1, trim.Limit+1
	}
	if trim.Limit == 0 {
		return nil, nil
	}
	return &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: trim}}, nil
}

// count goes on counting where the last pass ended.
func (t *tidier) count(v *meta.View) error {
	for range tidyPages {
		rows, more, err := v.Events(t.event, tidyStep)
		if err != nil {
			return err
		}
		t.counted += int64(len(rows))
		if len(rows) > 0 {
			t.event = rows[len(rows)-1].EventCursor
		}
		if !more {
			break
		}
	}
	return nil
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
		if err := b.removal.strike(ctx, id, &metav1.Envelope{Actor: &metav1.Actor{Name: "system:book", Method: "system"}}); err != nil {
			return err
		}
		b.log.Info("the address book forgets a node that is no member", "id", id, "name", m.GetName())
	}
	b.ghosts = seen
	return nil
}
