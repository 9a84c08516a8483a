package auth

import (
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxWaiting bounds the logins of one lane that wait, for each core of the machine.
const maxWaiting = 128

// judge gives slow hashes half of the cores at most (AUTH-4).
type judge struct {
	// gates are passed from a login's own lane down to laneCalm, whose places are the cores. So however many wait in
	// one lane, only a gate's worth of them stands in the line of a better one.
	gates, waiting [lanes]chan struct{}
	wait           time.Duration
	single         bool // there is one core
}

func newJudge(cores int, wait time.Duration) *judge {
	j := &judge{wait: wait, single: cores == 1}
	for in := range lanes {
		j.gates[in], j.waiting[in] = make(chan struct{}, max(1, cores/2)), make(chan struct{}, cores*maxWaiting)
	}
	return j
}

// run calls compare when it is its turn and answers what that says, or refuses as KIND_UNAVAILABLE.
func (j *judge) run(in lane, compare func() bool) (match bool, err error) {
	select {
	case j.waiting[in] <- struct{}{}:
		defer func() { <-j.waiting[in] }()
	default:
		return false, busy()
	}
	timer := time.NewTimer(j.wait)
	defer timer.Stop()
	var took time.Duration
	for gate := in; gate >= laneCalm; gate-- {
		select {
		case j.gates[gate] <- struct{}{}:
			defer func() {
				time.Sleep(j.rest(gate, took, match))
				<-j.gates[gate]
			}()
		case <-timer.C:
			return false, busy()
		}
	}
	began := time.Now()
	match = compare()
	took = time.Since(began)
	return match, nil
}

// rest is how long a gate stays shut after a hash. Half of a single core is half of its time. Guesses in laneSpare get a tenth
// of the judge's time, unless that would keep a right password waiting too long behind them.
func (j *judge) rest(gate lane, took time.Duration, match bool) time.Duration {
	switch {
	case gate == laneCalm && j.single:
		return took
	case gate == laneSpare && !match:
		return min(9*took, j.wait/5)
	}
	return 0
}

func busy() error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_UNSPECIFIED, "too many logins at once, try again")
}
