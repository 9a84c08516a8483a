package pulse

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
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
	return &heartbeater{pulse: p, term: term, completed: make(chan struct{}), response: raft.AppendEntriesResponse{Term: term, Success: true}}
}

// waitUntilDue blocks until the next heartbeat is due or done is closed. Heartbeats are aligned to multiples of the
// interval, so that the leader wakes once for all peers; waking is most of a heartbeat's cost. An overdue heartbeat is
// sent immediately.
func (b *heartbeater) waitUntilDue(done <-chan struct{}) {
	if b.pulse.fastHeartbeats() {
		return
	}
	every := b.pulse.cfg.Timeout / intervalDivisor
	b.mu.Lock()
	left := every - b.sent.Sub(b.sent.Truncate(every)) - time.Since(b.sent) // a clock change cannot lengthen the wait
	b.mu.Unlock()
	due := time.NewTimer(left)
	defer due.Stop()
	select {
	case <-due.C:
	case <-done:
	}
}

// heartbeat calls send, but replaces a rejection with errDeposed once the term is over. Raft would pass the rejection to
// a pending VerifyLeader and step down, even in a later term.
func (b *heartbeater) heartbeat(call func() (raft.AppendEntriesResponse, error)) (raft.AppendEntriesResponse, error) {
	response, err := b.send(call)
	if err == nil && !response.Success && !b.pulse.isLeader(b.term) {
		return raft.AppendEntriesResponse{}, errDeposed
	}
	return response, err
}

// send sends a heartbeat, unless too many are in flight. It succeeds if any heartbeat is answered in time, or if the peer
// has been this slow before. In the latter case it repeats the previous response. Raft's VerifyLeader cannot tell that
// from a new response, so reads must never rely on it.
func (b *heartbeater) send(call func() (raft.AppendEntriesResponse, error)) (raft.AppendEntriesResponse, error) {
	now := time.Now()
	b.mu.Lock()
	if now.Before(b.pausedUntil) {
		defer b.mu.Unlock()
		return b.last.response, b.last.err
	}
	completed := b.completed
	if b.inflight < maxInflightHeartbeats {
		b.inflight, b.sent = b.inflight+1, now
		b.pulse.calls.Go(func() {
			response, err := call()
			b.recordResult(now, response, err)
		})
	}
	b.mu.Unlock()

	late := time.NewTimer(b.pulse.cfg.Timeout / lateDivisor)
	defer late.Stop()
	select {
	case <-completed:
	case <-late.C:
		b.pulse.enableFastHeartbeats(now)
		if b.delayTolerated() {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.response, nil
		}
		<-completed // every call has a deadline
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last.response, b.last.err
}

func (b *heartbeater) recordResult(began time.Time, response raft.AppendEntriesResponse, err error) {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inflight--
	b.last = heartbeatResult{response, err}
	if err != nil {
		b.pulse.enableFastHeartbeats(now)
		if now.Sub(began) >= b.pulse.cfg.Timeout {
			b.pausedUntil = now.Add(b.pulse.cfg.Timeout)
		}
	} else {
		if !b.lastContact.IsZero() && b.pulse.isLeader(b.term) { // otherwise the gap spans a change of leadership
			b.gaps.add(now, now.Sub(b.lastContact))
			b.pulse.recordResponse(now)
		}
		b.lastContact, b.pausedUntil, b.response = now, time.Time{}, response
	}
	close(b.completed)
	b.completed = make(chan struct{})
}

// recentlyResponded reports whether the peer responded within 70% of the timeout. A healthy peer responds at least that
// often.
func (b *heartbeater) recentlyResponded() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Since(b.lastContact) < b.pulse.cfg.Timeout*7/10
}

// delayTolerated reports whether the time since the peer's last response is within its adaptive timeout.
func (b *heartbeater) delayTolerated() bool {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	silent := now.Sub(b.lastContact)
	return !b.lastContact.IsZero() && silent < adaptiveTimeout(b.gaps.longest(now), b.pulse.cfg.Timeout)
}
