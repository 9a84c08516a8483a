// Package follow runs a function over the events of the ledger, in their order, from a durable cursor.
//
// A follower is a duty, whose cursor is a row of the ledger, or a loop on every node, which keeps its cursor in what it
// writes. It promises:
//
//	FOLLOW-1  Each event is handed over at least once and in order, or the batch says that it was missed. After an error, a crash
//	    or a change of leader, a duty gets again what it had not finished.
//	FOLLOW-2  The ledger knows each cursor, and trimming waits for it: until events are twice too many, or a week too old.
//	FOLLOW-3  It proposes nothing while nothing happens.
//
// It does not keep a deposed leader from finishing a batch that the next one is given too. Before the cluster has command
// version 5 a duty waits, and a node's loop runs without FOLLOW-2 and is not told what it missed.
package follow

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	batchSize = 1000
	// lookEvery is the pause of a follower that has caught up; it doubles up to retryMost while that fails.
	lookEvery, retryMost = time.Second, 8 * time.Second
	// A node tells the ledger of its cursor after so many events, or so long after fewer: trimming needs no more.
	tellAfter, tellEvery = 1000, time.Hour
	// proposeTime bounds the move of a cursor.
	proposeTime = 5 * time.Second
)

// Batch is what follows on a cursor.
type Batch struct {
	// Missed comes before the events; nil: nothing was.
	Missed *Missed
	Events []meta.EventItem
}

// Missed says that the events after one place, up to and with another, were trimmed before the follower saw them.
type Missed struct {
	After, Through meta.EventCursor
	// Until is the time of the last.
	Until time.Time
}

// Config describes a follower.
type Config struct {
	// Name, Ledger, Handle and Log are required. Calls of Handle never overlap; its error or panic has the batch repeated.
	Name   string
	Ledger meta.Ledger
	Handle func(context.Context, Batch) error
	Log    *slog.Logger
	// Node and Cursor make it a loop on every node, which needs no quorum. Cursor answers the last place that Handle has
	// made durable, so that it sees each event exactly once.
	Node   string
	Cursor func() meta.EventCursor
}

// Follower follows the events. A new one begins with the oldest. Safe for concurrent use.
type Follower struct {
	cfg Config
	// turn is held while a batch is read and handled.
	turn chan struct{}
	// untold counts the events since told, when the ledger last heard of a node's cursor.
	untold atomic.Int64
	told   time.Time
}

// New starts nothing.
func New(c Config) *Follower {
	return &Follower{cfg: c, turn: make(chan struct{}, 1), told: time.Now()}
}

// Run follows until ctx ends. A duty calls it for each term; calls must not overlap.
func (f *Follower) Run(ctx context.Context) error {
	for pause := lookEvery; ; {
		if err := f.CatchUp(ctx); err != nil && ctx.Err() == nil {
			if pause == lookEvery {
				f.cfg.Log.Warn("an event consumer failed; retrying", "follower", f.cfg.Name, "error", err)
			}
			pause = job.Backoff{Initial: lookEvery, Max: retryMost}.Next(pause)
		} else {
			pause = lookEvery
		}
		f.tell(ctx)
		if !pace.Wait(ctx, pause) {
			return nil
		}
	}
}

// CatchUp hands over all that this node's state has, and answers the first error.
func (f *Follower) CatchUp(ctx context.Context) error {
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		b, end, err := f.next(ctx)
		if err != nil || b.Missed == nil && len(b.Events) == 0 {
			return err
		}
		if err := f.handle(ctx, b); err != nil {
			return err
		}
		if f.untold.Add(int64(len(b.Events))); f.cfg.Node == "" {
			err = f.move(ctx, end)
		}
		if err != nil || len(b.Events) < batchSize {
			return err
		}
	}
	return context.Cause(ctx)
}

// next reads a batch and the place of its end. An old state has no event that a newer one would not have had.
func (f *Follower) next(ctx context.Context) (b Batch, end meta.EventCursor, err error) {
	if f.cfg.Node != "" {
		end = f.cfg.Cursor()
	}
	err = f.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		if f.cfg.Node == "" {
			if end, _, err = v.Followers().Cursor("", f.cfg.Name); err != nil || !v.Followers().Possible() {
				return err
			}
		}
		gap, err := job.SkipTrimmed(v, &end)
		if err != nil {
			return err
		}
		b.Missed = (*Missed)(gap)
		_, err = job.ReadEvents(v, &end, batchSize, 1, func(e meta.EventItem) bool {
			b.Events = append(b.Events, e)
			return true
		})
		return err
	})
	return b, end, err
}

func (f *Follower) handle(ctx context.Context, b Batch) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	if err := f.cfg.Handle(ctx, b); err != nil {
		return err
	}
	if m := b.Missed; m != nil && m.After != (meta.EventCursor{}) {
		f.cfg.Log.Warn("events were trimmed before an event consumer read them", "follower", f.cfg.Name, "after", m.After.Index, "through", m.Through.Index, "until", m.Until)
	}
	return nil
}

// tell makes the cursor's row, also for a follower that fails from the start, and moves that of a node now and then. Where the
// ledger does not answer, the next look tries again.
func (f *Follower) tell(ctx context.Context) {
	var at meta.EventCursor
	if f.cfg.Node != "" {
		at = f.cfg.Cursor()
	}
	due := false
	err := f.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		known, found, err := v.Followers().Cursor(f.cfg.Node, f.cfg.Name)
		old := f.untold.Load() >= tellAfter || time.Since(f.told) >= tellEvery
		due = v.Followers().Possible() && (!found || old && at.Compare(known) > 0)
		return err
	})
	if err == nil && due && f.move(ctx, at) == nil {
		f.untold.Store(0)
		f.told = time.Now()
	}
}

func (f *Follower) move(ctx context.Context, to meta.EventCursor) error {
	return f.propose(ctx, &metav1.MoveCursor{Index: to.Index, N: to.N})
}

// Forget removes the cursor of a follower that has ended for good. Call it after Run has returned.
func (f *Follower) Forget(ctx context.Context) error {
	return f.propose(ctx, &metav1.MoveCursor{Forget: true})
}

func (f *Follower) propose(ctx context.Context, c *metav1.MoveCursor) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTime)
	defer cancel()
	c.Name, c.NodeId = f.cfg.Name, f.cfg.Node
	_, err := job.Propose(ctx, f.cfg.Ledger, "system:follow", &metav1.Command{Kind: &metav1.Command_MoveCursor{MoveCursor: c}})
	return err
}
