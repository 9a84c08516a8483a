// Package follow runs event consumers: it passes the events of the metadata store to a handler, in order, from a durable
// cursor.
//
// A consumer ([Follower]) is either a leader job, whose cursor is kept in the metadata store, or a loop on every node,
// which stores its cursor together with its own output.
//
// # Guarantees
//
//   - FOLLOW-1: Each event is delivered at least once and in order, or the batch reports it as missed. After an error, a
//     crash or a change of leader, a leader job receives its unfinished batch again.
//   - FOLLOW-2: Every cursor is recorded in the metadata store. Trimming keeps unread events until there are twice as
//     many events as configured, or they are a week older than the configured age.
//   - FOLLOW-3: A consumer proposes nothing while there are no new events.
//
// # Non-guarantees
//
//   - A deposed leader may finish a batch that the next leader also receives.
//   - Before the cluster reaches command version 5, a leader job waits, and a per-node loop runs without FOLLOW-2 and
//     without reports of missed events.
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
	// pollInterval is the delay between polls once the consumer has caught up. After errors it doubles up to
	// maxRetryDelay.
	pollInterval, maxRetryDelay = time.Second, 8 * time.Second
	// A per-node consumer publishes its cursor after publishAfter events, or after publishInterval if there were fewer.
	// Trimming of the event log waits for the published cursor, but needs no more frequent updates.
	publishAfter, publishInterval = 1000, time.Hour
	// proposeTimeout limits a cursor update.
	proposeTimeout = 5 * time.Second
)

// Batch holds the events that follow a consumer's cursor.
type Batch struct {
	// Missed describes trimmed events that precede Events. It is nil if none were missed.
	Missed *Missed
	Events []meta.EventItem
}

// Missed is a range of events that were trimmed before the consumer read them. It starts after After and includes
// Through.
type Missed struct {
	After, Through meta.EventCursor
	// Until is the time of the last trimmed event.
	Until time.Time
}

// Config configures a Follower.
type Config struct {
	// Name, Ledger, Handle and Log are required. Calls to Handle never overlap. If Handle fails or panics, the batch is
	// repeated.
	Name   string
	Ledger meta.Ledger
	Handle func(context.Context, Batch) error
	Log    *slog.Logger
	// Setting Node and Cursor makes the consumer a per-node loop, which needs no quorum. Cursor returns the last position
	// that Handle has stored durably, so that Handle processes each event exactly once.
	Node   string
	Cursor func() meta.EventCursor
}

// Follower is an event consumer. A consumer without a cursor starts at the oldest event. It is safe for concurrent use.
type Follower struct {
	cfg Config
	// batchLock is held while a batch is read and handled.
	batchLock chan struct{}
	// unpublished counts the events handled since publishedAt, when the cursor was last written to the metadata store.
	unpublished atomic.Int64
	publishedAt time.Time
}

// New returns a Follower. It starts no goroutines.
func New(c Config) *Follower {
	return &Follower{cfg: c, batchLock: make(chan struct{}, 1), publishedAt: time.Now()}
}

// Run consumes events until ctx is done. A leader job calls it once per term. Calls must not overlap.
func (f *Follower) Run(ctx context.Context) error {
	for pause := pollInterval; ; {
		if err := f.CatchUp(ctx); err != nil && ctx.Err() == nil {
			if pause == pollInterval {
				f.cfg.Log.Warn("an event consumer failed; retrying", "follower", f.cfg.Name, "error", err)
			}
			pause = job.Backoff{Initial: pollInterval, Max: maxRetryDelay}.Next(pause)
		} else {
			pause = pollInterval
		}
		f.publishCursor(ctx)
		if !pace.Wait(ctx, pause) {
			return nil
		}
	}
}

// CatchUp handles all unread events in this node's local state. It stops at the first error and returns it.
func (f *Follower) CatchUp(ctx context.Context) error {
	select {
	case f.batchLock <- struct{}{}:
		defer func() { <-f.batchLock }()
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		b, end, err := f.readBatch(ctx)
		if err != nil || (b.Missed == nil && len(b.Events) == 0) {
			return err
		}
		if err := f.handle(ctx, b); err != nil {
			return err
		}
		f.unpublished.Add(int64(len(b.Events)))
		if f.cfg.Node == "" {
			err = f.moveCursor(ctx, end)
		}
		if err != nil || len(b.Events) < batchSize {
			return err
		}
	}
	return context.Cause(ctx)
}

// readBatch returns the next batch and its end position. A local read is safe, because a stale state has only committed
// events.
func (f *Follower) readBatch(ctx context.Context) (b Batch, end meta.EventCursor, err error) {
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
		f.cfg.Log.Warn("events were trimmed before an event consumer read them",
			"follower", f.cfg.Name, "after", m.After.Index, "through", m.Through.Index, "until", m.Until)
	}
	return nil
}

// publishCursor creates the cursor's row, even for a consumer that has never succeeded, and occasionally updates the row
// of a per-node consumer. Errors are ignored, because the next poll retries.
func (f *Follower) publishCursor(ctx context.Context) {
	var at meta.EventCursor
	if f.cfg.Node != "" {
		at = f.cfg.Cursor()
	}
	due := false
	err := f.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		stored, found, err := v.Followers().Cursor(f.cfg.Node, f.cfg.Name)
		overdue := f.unpublished.Load() >= publishAfter || time.Since(f.publishedAt) >= publishInterval
		due = v.Followers().Possible() && (!found || (overdue && at.Compare(stored) > 0))
		return err
	})
	if err == nil && due && f.moveCursor(ctx, at) == nil {
		f.unpublished.Store(0)
		f.publishedAt = time.Now()
	}
}

func (f *Follower) moveCursor(ctx context.Context, to meta.EventCursor) error {
	return f.propose(ctx, &metav1.MoveCursor{Index: to.Index, N: to.N})
}

// Forget removes the cursor of a consumer that is no longer needed. Call it after Run has returned.
func (f *Follower) Forget(ctx context.Context) error {
	return f.propose(ctx, &metav1.MoveCursor{Forget: true})
}

func (f *Follower) propose(ctx context.Context, c *metav1.MoveCursor) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	c.Name, c.NodeId = f.cfg.Name, f.cfg.Node
	_, err := job.Propose(ctx, f.cfg.Ledger, "system:follow", &metav1.Command{Kind: &metav1.Command_MoveCursor{MoveCursor: c}})
	return err
}
