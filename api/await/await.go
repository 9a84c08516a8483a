// Package await lets a tag update or a pull wait for a signature verification or vulnerability scan that a policy
// requires. As a result, `cosign sign && crane tag` works without a retry loop.
//
// If a command is rejected with KIND_PENDING, the waiter requests the missing verifications and scans. It then polls the
// node's local state with a dry run of the command, and proposes the command again when the dry run passes.
//
// # Guarantees
//
//   - A wait ends after [Longest], and early enough before its context's deadline that the command can still be proposed.
//   - A waiter holds a slot in a [Room] and the memory of its request, but no lock or View. If no slot is free, the caller
//     gets KIND_PENDING immediately.
//   - Requests for verifications and scans are stored in the replicated state, so they survive a change of leader.
//   - Polling writes nothing to the Raft log. A command is proposed at most three times, and a verification or scan that
//     has already been requested is not requested again.
//
// # Non-guarantees
//
//   - The package neither verifies nor scans, and a successful dry run is not final. The state machine evaluates the
//     policies when it applies the command.
package await

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// Longest is the maximum time that a tag update waits.
	Longest = 30 * time.Second
	// maxPullWait is the maximum time that a pull waits. containerd waits 30 seconds for a response header.
	maxPullWait = 20 * time.Second
	// Places is the maximum number of concurrent waiters in one Room.
	Places = 256
	// deadlineReserve is how long before the context's deadline a wait ends. At most half of the remaining time is
	// reserved.
	deadlineReserve = 5 * time.Second
	maxProposals    = 3
	// The poll interval doubles from minPoll to maxPoll. requestInterval is the minimum time between two requests for the
	// missing verifications and scans.
	minPoll, maxPoll, requestInterval = 25 * time.Millisecond, 400 * time.Millisecond, 2 * time.Second
)

// Room limits the number of requests that wait at the same time. Each API has its own. The zero value is ready for use,
// and it is safe for concurrent use.
type Room struct{ waiters atomic.Int32 }

// Proposer fills in a command's envelope and proposes the command.
type Proposer func(context.Context, *metav1.Command) (*metav1.Result, error)

// Propose calls propose. If the result is KIND_PENDING, it waits for the missing verifications and scans, and then
// proposes a copy of the command. The error is still KIND_PENDING if the wait times out or the Room is full.
func (r *Room) Propose(ctx context.Context, ledger meta.Ledger, c *metav1.Command, propose Proposer) (*metav1.Result, error) {
	result, err := propose(ctx, c)
	if !isPending(err) {
		return result, err
	}
	defer r.waiters.Add(-1)
	if r.waiters.Add(1) > Places {
		return nil, err
	}
	waitCtx, cancel := context.WithTimeout(ctx, waitTimeout(ctx))
	defer cancel()
	w := waiter{ledger: ledger}
	for i := 1; i < maxProposals && isPending(err); i++ {
		c = proto.CloneOf(c)
		if c.GetEnvelope() != nil {
			c.Envelope.Origin = nil // otherwise the retry would be deduplicated and get the first result
		}
		dryRun := func(v *meta.View) error {
			_, err := v.Try(c)
			return err
		}
		if err := w.wait(waitCtx, dryRun, err); err != nil {
			return nil, err
		}
		result, err = propose(ctx, c)
	}
	return result, err
}

// Until delays a pull that was denied with the KIND_PENDING error denial. It requests the missing scans and
// verifications, and calls check on this node's state until the result changes or the wait times out. It returns the last
// result of check, or denial if the Room is full.
func (r *Room) Until(ctx context.Context, ledger meta.Ledger, denial error, check func(*meta.View) error) error {
	defer r.waiters.Add(-1)
	if r.waiters.Add(1) > Places {
		return denial
	}
	waitCtx, cancel := context.WithTimeout(ctx, min(maxPullWait, waitTimeout(ctx)))
	defer cancel()
	return (&waiter{ledger: ledger}).wait(waitCtx, check, denial)
}

func isPending(err error) bool { return err != nil && meta.KindOf(err) == metav1.Kind_KIND_PENDING }

func waitTimeout(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return Longest
	}
	left := time.Until(deadline)
	return min(Longest, left-min(deadlineReserve, left/2))
}

// waiter holds the state of one waiting request.
type waiter struct {
	ledger      meta.Ledger
	requestedAt time.Time
}

// wait polls until check returns a result other than KIND_PENDING, and returns that result. If ctx is done first, it
// returns the last denial. It keeps waiting while the cluster has no leader.
func (w *waiter) wait(ctx context.Context, check func(*meta.View) error, denial error) error {
	for interval := minPoll; ; interval = min(2*interval, maxPoll) {
		var wanted []*metav1.Wanted
		err := w.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			var e *meta.Error
			if err = check(v); err != nil && !errors.As(err, &e) {
				return err
			}
			denial = err
			if !isPending(denial) {
				return nil
			}
			wanted, err = v.Unasked(e)
			return err
		})
		if err == nil && !isPending(denial) {
			return denial
		}
		w.request(ctx, wanted)
		select {
		case <-ctx.Done():
			return denial
		case <-time.After(interval):
		}
	}
}

func (w *waiter) request(ctx context.Context, wanted []*metav1.Wanted) {
	if len(wanted) == 0 || time.Since(w.requestedAt) < requestInterval {
		return
	}
	w.requestedAt = time.Now()
	_, _ = w.ledger.Propose(ctx, &metav1.Command{ // the next poll shows whether the request was stored
		Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "system:gates", Method: "system"}},
		Kind:     &metav1.Command_WantExaminations{WantExaminations: &metav1.WantExaminations{Wanted: wanted}},
	})
}

// Ledger wraps inner so that its Propose method waits like [Room.Propose], in a Room of its own.
func Ledger(inner meta.Ledger) meta.Ledger { return &waitingLedger{Ledger: inner} }

type waitingLedger struct {
	meta.Ledger
	room Room
}

func (l *waitingLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	return l.room.Propose(ctx, l.Ledger, c, l.Ledger.Propose)
}
