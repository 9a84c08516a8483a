package pulse

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/pace"
)

const (
	// maxInflightHeartbeats limits the unanswered heartbeats to one peer.
	maxInflightHeartbeats = 2
	// A response is late after Timeout/lateDivisor. The peer's history then decides whether to keep waiting.
	lateDivisor = 8
	// Heartbeats to a peer are sent every Timeout/intervalDivisor, unless fast heartbeats are on.
	intervalDivisor = 2
)

type heartbeatResult struct {
	response raft.AppendEntriesResponse
	err      error
}

// heartbeater sends a leader's heartbeats to one peer during one term. It is safe for concurrent use.
type heartbeater struct {
	pulse *Pulse
	term  uint64
	// nonvoter is true while the peer has no vote. It can then neither start an election nor end the leader's lease, so it does not
	// get or cause fast heartbeats.
	nonvoter atomic.Bool
	// failed is signaled when a heartbeat fails.
	failed chan struct{}

	mu sync.Mutex // guards the fields below
	// inflight counts the unanswered heartbeats.
	inflight int
	// sent is when the latest heartbeat was sent.
	sent time.Time
	// pausedUntil suspends heartbeats after one has timed out. A leader that can send but not receive would otherwise
	// prevent the election of a working leader.
	pausedUntil time.Time
	// lastContact is when the latest response arrived, or zero if there was none.
	lastContact time.Time
	gaps        gapTracker
	// last is the result of the latest heartbeat. completed is closed when the next one ends.
	last heartbeatResult
	// response is the latest response. Initially it is a success, because the peer is assumed to be a follower.
	response  raft.AppendEntriesResponse
	completed chan struct{}
}

func newHeartbeater(p *Pulse, term uint64) *heartbeater {
	return &heartbeater{
		pulse:     p,
		term:      term,
		failed:    make(chan struct{}, 1),
		completed: make(chan struct{}),
		response:  raft.AppendEntriesResponse{Term: term, Success: true},
	}
}

// isFast reports whether the peer gets fast heartbeats.
func (h *heartbeater) isFast() bool { return !h.nonvoter.Load() && h.pulse.fastHeartbeats() }

// waitUntilDue blocks until the next heartbeat is due or done is closed. Heartbeats are aligned to multiples of the
// interval, so that the leader wakes once for all peers; waking is most of a heartbeat's cost. An overdue heartbeat is
// sent immediately.
func (h *heartbeater) waitUntilDue(done <-chan struct{}) {
	if h.isFast() {
		return
	}
	every := h.pulse.cfg.Timeout / intervalDivisor
	h.mu.Lock()
	left := every - h.sent.Sub(h.sent.Truncate(every)) - time.Since(h.sent) // a clock change cannot lengthen the wait
	h.mu.Unlock()
	due := time.NewTimer(left)
	defer due.Stop()
	select {
	case <-due.C:
	case <-done:
	}
}

// heartbeat calls send, but replaces a rejection with errDeposed once the term is over. Raft would pass the rejection to
// a pending VerifyLeader and step down, even in a later term.
func (h *heartbeater) heartbeat(call func() (raft.AppendEntriesResponse, error)) (raft.AppendEntriesResponse, error) {
	response, err := h.send(call)
	if err == nil && !response.Success && !h.pulse.isLeader(h.term) {
		return raft.AppendEntriesResponse{}, errDeposed
	}
	return response, err
}

// send sends a heartbeat, unless too many are in flight. It succeeds if any heartbeat is answered in time, or if the peer
// has been this slow before. In the latter case it repeats the previous response. Raft's VerifyLeader cannot tell that
// from a new response, so reads must never rely on it.
func (h *heartbeater) send(call func() (raft.AppendEntriesResponse, error)) (raft.AppendEntriesResponse, error) {
	now := time.Now()
	h.mu.Lock()
	if now.Before(h.pausedUntil) {
		defer h.mu.Unlock()
		return h.last.response, h.last.err
	}
	completed := h.completed
	if h.inflight < maxInflightHeartbeats {
		h.inflight, h.sent = h.inflight+1, now
		h.pulse.calls.Go(func() {
			response, err := call()
			h.recordResult(now, response, err)
		})
	}
	h.mu.Unlock()

	late := time.NewTimer(h.pulse.cfg.Timeout / lateDivisor)
	defer late.Stop()
	select {
	case <-completed:
	case <-late.C:
		h.requestFastHeartbeats(window)
		if h.delayTolerated() {
			h.mu.Lock()
			defer h.mu.Unlock()
			return h.response, nil
		}
		<-completed // every call has a deadline
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last.response, h.last.err
}

func (h *heartbeater) recordResult(began time.Time, response raft.AppendEntriesResponse, err error) {
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inflight--
	h.last = heartbeatResult{response, err}
	if err != nil {
		pace.Signal(h.failed)
		// An immediate failure, as during a restart, does not predict delays after the peer has returned.
		h.requestFastHeartbeats(maxTimeoutFactor * h.pulse.cfg.Timeout)
		if now.Sub(began) >= h.pulse.cfg.Timeout {
			h.pausedUntil = now.Add(h.pulse.cfg.Timeout)
		}
	} else {
		if !h.lastContact.IsZero() && h.pulse.isLeader(h.term) { // otherwise the gap spans a change of leadership
			h.gaps.add(now, now.Sub(h.lastContact))
			h.pulse.recordResponse(now)
		}
		h.lastContact, h.pausedUntil, h.response = now, time.Time{}, response
	}
	close(h.completed)
	h.completed = make(chan struct{})
}

// requestFastHeartbeats enables fast heartbeats for up to d if the peer is a voter.
func (h *heartbeater) requestFastHeartbeats(d time.Duration) {
	if !h.nonvoter.Load() {
		h.pulse.enableFastHeartbeats(d)
	}
}

// recentlyResponded reports whether the peer responded within 70% of the timeout. A healthy peer responds at least that
// often.
func (h *heartbeater) recentlyResponded() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Since(h.lastContact) < h.pulse.cfg.Timeout*7/10
}

// delayTolerated reports whether the time since the peer's last response is within its adaptive timeout.
func (h *heartbeater) delayTolerated() bool {
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	silent := now.Sub(h.lastContact)
	return !h.lastContact.IsZero() && silent < adaptiveTimeout(h.gaps.longest(now), h.pulse.cfg.Timeout)
}
