package auth

import (
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxWaiting limits the waiting logins in one lane, per core.
const maxWaiting = 128

// verifyQueue schedules slow password checks by priority, on at most half of the cores (AUTH-4).
type verifyQueue struct {
	// gates are semaphores. A login acquires its own lane's gate and then each one down to laneNormal, whose slots stand
	// for the cores. However many logins wait in one lane, only one gate's capacity of them competes in a higher-priority
	// lane.
	gates, waiting [numLanes]chan struct{}
	wait           time.Duration
	singleCore     bool // there is only one core
	// cheapMatches omits the cooldown after a correct secret. The cache limits those checks, and a sleep can take far longer than one.
	cheapMatches bool
}

func newVerifyQueue(cores int, wait time.Duration) *verifyQueue {
	q := &verifyQueue{wait: wait, singleCore: cores == 1}
	for in := range numLanes {
		q.gates[in], q.waiting[in] = make(chan struct{}, max(1, cores/2)), make(chan struct{}, cores*maxWaiting)
	}
	return q
}

// run waits for a slot, calls compare and returns its result. It returns KIND_UNAVAILABLE if the queue is full or the
// wait times out.
func (q *verifyQueue) run(in lane, compare func() bool) (match bool, err error) {
	select {
	case q.waiting[in] <- struct{}{}:
		defer func() { <-q.waiting[in] }()
	default:
		return false, busyError()
	}
	timer := time.NewTimer(q.wait)
	defer timer.Stop()
	var took time.Duration
	for gate := in; gate >= laneNormal; gate-- {
		select {
		case q.gates[gate] <- struct{}{}:
			defer func() {
				time.Sleep(q.cooldown(gate, took, match))
				<-q.gates[gate]
			}()
		case <-timer.C:
			return false, busyError()
		}
	}
	began := time.Now()
	match = compare()
	took = time.Since(began)
	return match, nil
}

// cooldown returns how long a slot stays occupied after a check. On a single core it is as long as the check, so that
// hashing uses at most half of the CPU time. After a wrong guess in laneReserve it is nine times as long, unless that
// would delay a correct password for too long.
func (q *verifyQueue) cooldown(gate lane, took time.Duration, match bool) time.Duration {
	switch {
	case match && q.cheapMatches:
	case gate == laneNormal && q.singleCore:
		return took
	case gate == laneReserve && !match:
		return min(9*took, q.wait/5)
	}
	return 0
}

func busyError() error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_UNSPECIFIED, "too many logins at once, try again")
}
