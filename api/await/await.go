// Package await lets the move of a tag wait for an examination that its gates miss, so that `cosign sign && crane tag` needs no
// loop around it.
//
//	propose ── KIND_PENDING ──► ask once ──► try it on this node's state ── would pass ──► propose again
//	                               ▲───────────── still pending ──┘
//
// It promises that
//
//  1. a wait ends after Longest, and so long before its context's deadline that the command can still be proposed;
//  2. a waiter holds nothing but its place in a Room, and who finds none is told to try again at once;
//  3. what is waited for is a row, so a new leader's examiners find it;
//  4. waiting writes nothing: a move is proposed three times at most, and what is asked for already is not asked for again.
//
// It examines nothing and judges nothing: Apply does, when the command comes again.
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
	// Longest is how long a move waits at most.
	Longest = 30 * time.Second
	// longestPull is how long a pull is held at most. containerd waits 30 s for a response header.
	longestPull = 20 * time.Second
	// Places is how many wait in one Room.
	Places = 256
	// reserve is what a wait leaves of a deadline, if that is not most of it.
	reserve   = 5 * time.Second
	proposals = 3
	// Between two looks at the state, and between two requests for an examination that has told nothing.
	firstLook, lastLook, askAgain = 25 * time.Millisecond, 400 * time.Millisecond, 2 * time.Second
)

// Room is where the moves of one door wait. The zero value is ready. Safe for concurrent use.
type Room struct{ taken atomic.Int32 }

// Proposer proposes a command, and fills in its envelope.
type Proposer func(context.Context, *metav1.Command) (*metav1.Result, error)

// Propose calls propose, and again with a copy of the command once an examination that was missing is there. It answers as that
// does: KIND_PENDING if the wait was in vain.
func (r *Room) Propose(ctx context.Context, ledger meta.Ledger, c *metav1.Command, propose Proposer) (*metav1.Result, error) {
	result, err := propose(ctx, c)
	if !pending(err) {
		return result, err
	}
	defer r.taken.Add(-1)
	if r.taken.Add(1) > Places {
		return nil, err
	}
	waiting, cancel := context.WithTimeout(ctx, patience(ctx))
	defer cancel()
	w := waiter{ledger: ledger}
	for i := 1; i < proposals && pending(err); i++ {
		c = proto.CloneOf(c)
		if c.GetEnvelope() != nil {
			c.Envelope.Origin = nil // or it would get the result of the first
		}
		try := func(v *meta.View) error {
			_, err := v.Try(c)
			return err
		}
		if err := w.wait(waiting, try, err); err != nil {
			return nil, err
		}
		result, err = propose(ctx, c)
	}
	return result, err
}

// Until holds a pull that was refused with KIND_PENDING. It requests the missing scans and verifications, and calls check on this
// node's state until that returns another result. It returns the last result of check, or refusal if the Room is full.
func (r *Room) Until(ctx context.Context, ledger meta.Ledger, refusal error, check func(*meta.View) error) error {
	defer r.taken.Add(-1)
	if r.taken.Add(1) > Places {
		return refusal
	}
	waiting, cancel := context.WithTimeout(ctx, min(longestPull, patience(ctx)))
	defer cancel()
	return (&waiter{ledger: ledger}).wait(waiting, check, refusal)
}

func pending(err error) bool { return err != nil && meta.KindOf(err) == metav1.Kind_KIND_PENDING }

func patience(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return Longest
	}
	left := time.Until(deadline)
	return min(Longest, left-min(reserve, left/2))
}

// waiter is one move that waits.
type waiter struct {
	ledger meta.Ledger
	asked  time.Time
}

// wait returns nil once check passes, and otherwise its last refusal. It keeps waiting while the cluster has no leader.
func (w *waiter) wait(ctx context.Context, check func(*meta.View) error, refusal error) error {
	for pause := firstLook; ; pause = min(2*pause, lastLook) {
		var wanted []*metav1.Wanted
		err := w.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			var e *meta.Error
			if err = check(v); err != nil && !errors.As(err, &e) {
				return err
			}
			if refusal = err; !pending(refusal) {
				return nil
			}
			wanted, err = v.Unasked(e)
			return err
		})
		if err == nil && !pending(refusal) {
			return refusal
		}
		w.ask(ctx, wanted)
		select {
		case <-ctx.Done():
			return refusal
		case <-time.After(pause):
		}
	}
}

func (w *waiter) ask(ctx context.Context, wanted []*metav1.Wanted) {
	if len(wanted) == 0 || time.Since(w.asked) < askAgain {
		return
	}
	w.asked = time.Now()
	_, _ = w.ledger.Propose(ctx, &metav1.Command{ // the next look shows whether it has arrived
		Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "system:gates", Method: "system"}},
		Kind:     &metav1.Command_WantExaminations{WantExaminations: &metav1.WantExaminations{Wanted: wanted}},
	})
}

// Ledger answers one whose moves wait, in a Room of their own.
func Ledger(below meta.Ledger) meta.Ledger { return &patient{Ledger: below} }

type patient struct {
	meta.Ledger
	room Room
}

func (p *patient) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	return p.room.Propose(ctx, p.Ledger, c, p.Ledger.Propose)
}
