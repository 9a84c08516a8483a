package check

import (
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/anishathalye/porcupine"
)

// This file models a lock with fencing tokens (CLUSTER-4) and the register that it protects. The register rejects a write
// whose token is lower than one that it has already seen.
//
// A lock expires by the cluster's clock, which clients cannot observe but which never runs faster than real time. A lock
// requested at time t with a TTL of d is therefore held until at least t+d, and longer if the cluster had no leader for a
// while. The model checks only the period in which a lock is certainly still held.

// lockSlack is the drift allowed between the recorder's clock and the leader's during the life of a lock.
const lockSlack = 50 * time.Millisecond

const never = time.Duration(math.MaxInt64)

// lockState is the state of one lock and its register. It is compared by value.
type lockState struct {
	held  bool
	token uint64        // the holder's token; 0 if the response to the grant was lost
	until time.Duration // the earliest time at which the lock can expire
	last  uint64        // the highest token granted so far
	// guardToken and guardValue are the register's contents.
	guardToken uint64
	guardValue string
}

func lockModel([]string) porcupine.Model {
	return porcupine.Model{
		Init:              func() any { return lockState{} },
		Step:              func(state, input, _ any) (bool, any) { return state.(lockState).step(input.(*Operation)) },
		DescribeOperation: func(input, _ any) string { return input.(*Operation).brief() },
		DescribeState: func(state any) string {
			s := state.(lockState)
			holder := "free"
			if s.held {
				holder = fmt.Sprintf("held by %d until %v at least", s.token, s.until)
			}
			return fmt.Sprintf("%s; register %q of %d", holder, s.guardValue, s.guardToken)
		},
	}
}

func (s lockState) step(o *Operation) (bool, lockState) {
	switch o.Kind {
	case LockAcquire:
		return s.acquire(o)
	case LockRenew:
		return s.renew(o)
	case LockRelease:
		return s.release(o)
	case GuardWrite:
		return s.write(o)
	case GuardRead:
		return o.Output == s.guardValue && o.Token == s.guardToken, s
	}
	return false, s
}

// isCertainlyHeld reports whether the lock is held and cannot have expired by the end of o.
func (s lockState) isCertainlyHeld(o *Operation) bool {
	return s.held && s.until-lockSlack > o.end()
}

func (s lockState) acquire(o *Operation) (bool, lockState) {
	if o.Outcome == Refused {
		// An acquire that shares a log entry with a grant and its release is rejected although the lock is free. It is
		// concurrent with the release, so it can be ordered before it.
		return s.held, s
	}
	if s.isCertainlyHeld(o) {
		return o.Outcome == Unknown, s
	}
	if o.Outcome == Done {
		if o.Token <= s.last {
			return false, s
		}
		s.last = o.Token
	}
	s.held, s.token, s.until = true, o.Token, o.Call+o.TTL
	return true, s
}

func (s lockState) renew(o *Operation) (bool, lockState) {
	holds := s.held && s.token == o.Token
	switch {
	case o.Outcome == Refused:
		return !holds || !s.isCertainlyHeld(o), s
	case !holds:
		return o.Outcome == Unknown, s
	}
	s.until = o.Call + o.TTL
	return true, s
}

func (s lockState) release(o *Operation) (bool, lockState) {
	holds := s.held && (s.token == o.Token || o.Token == 0)
	switch {
	case o.Outcome == Refused:
		return !holds || !s.isCertainlyHeld(o), s
	case !holds:
		return o.Outcome == Unknown, s
	}
	s.held, s.token, s.until = false, 0, 0
	return true, s
}

func (s lockState) write(o *Operation) (bool, lockState) {
	if o.Outcome == Refused {
		return s.guardToken > o.Token, s // never true of the holder's token, which is the highest
	}
	if s.guardToken > o.Token || o.Token > s.last {
		return o.Outcome == Unknown, s
	}
	s.guardToken, s.guardValue = o.Token, o.Input
	return true, s
}

func constrainsLocks(o *Operation) bool {
	switch o.Kind {
	case LockAcquire, LockRenew, LockRelease, GuardWrite:
		return o.Outcome != Refused || o.Status == http.StatusConflict
	case GuardRead:
		return o.Outcome == Done
	}
	return false
}

func lockPartitions(ops []*Operation) []*partition {
	parts := map[string]*partition{}
	var out []*partition
	for _, o := range ops {
		p := parts[o.Key]
		if p == nil {
			p = &partition{model: "locks", name: o.Key, keys: []string{o.Key}, build: lockModel, bound: boundLocks}
			parts[o.Key] = p
			out = append(out, p)
		}
		p.ops = append(p.ops, o)
	}
	return out
}
