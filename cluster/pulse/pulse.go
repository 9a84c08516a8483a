package pulse

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// maxTimeoutFactor limits the adaptive timeout, as a multiple of Config.Timeout.
const maxTimeoutFactor = 5

// Config configures a Pulse.
type Config struct {
	// Timeout is Raft's heartbeat, election and leader lease timeout. The first two must initially be one millisecond
	// longer.
	Timeout time.Duration
	// Raft returns the running raft.Raft, or nil if there is none.
	Raft func() *raft.Raft
	// Reload changes Raft's reloadable configuration without losing the concurrent changes of other callers.
	Reload func(*raft.Raft, func(*raft.ReloadableConfig)) error
	// Gone reports whether a node's host indicates that the node's process has exited. It may take seconds.
	Gone func(ctx context.Context, id string) bool
	// Stands returns an error if this node should not be the leader now.
	Stands func() error
	// Log lets an idle leader send fewer empty appends to non-voters. It is optional.
	Log Log
}

// Pulse adapts the timeouts of one node. It outlives the node's raft.Raft instances and is safe for concurrent use.
type Pulse struct {
	cfg   Config
	began time.Time
	calls sync.WaitGroup // RPCs in flight
	// ledTerm is the latest term in which this node sent heartbeats.
	ledTerm atomic.Uint64
	// transport belongs to the running raft.Raft.
	transport atomic.Pointer[Transport]
	// wake makes Run adjust the timeouts.
	wake chan struct{}

	mu sync.Mutex // guards the fields below
	// leader and term identify the latest leader, and lastContact is the time of its latest heartbeat.
	leader      string
	term        uint64
	lastContact time.Time
	// leaderGaps tracks the gaps between heartbeats from the same leader in the same term.
	leaderGaps gapTracker
	// allGaps tracks all gaps between heartbeats, including those that span a leader change.
	allGaps gapTracker
	// fastUntil is when fast heartbeats end.
	fastUntil time.Time
	// leaderSuspected disables the adaptive timeout until the next heartbeat. It is set if the leader's process has
	// exited, or if both another voter and this node have timed out.
	leaderSuspected bool
	// probing is true during a call of Config.Gone.
	probing bool
	// self is this node's ID. pendingPreVotes counts its pre-vote requests in flight. It defers to another candidate
	// until deferUntil.
	self            string
	pendingPreVotes int
	deferUntil      time.Time
	// candidacy is this node's latest candidacy. reelectionTerm is the latest term in which campaignAgain started an
	// election.
	candidacy      candidacy
	reelectionTerm uint64
}

// New returns a Pulse. Use Over to attach it to a raft.Raft, and call Run.
func New(cfg Config) *Pulse {
	return &Pulse{cfg: cfg, began: time.Now(), wake: make(chan struct{}, 1)}
}

// Wait blocks until no heartbeat is in flight. Call it after the underlying transport has been detached.
func (p *Pulse) Wait() { p.calls.Wait() }

// recordHeartbeat records a heartbeat from a leader.
func (p *Pulse) recordHeartbeat(leader string, term uint64) {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.lastContact.IsZero() {
		p.allGaps.add(now, now.Sub(p.lastContact))
	}
	if p.leader == leader && p.term == term {
		p.leaderGaps.add(now, now.Sub(p.lastContact))
	}
	p.leader, p.term, p.lastContact, p.leaderSuspected = leader, term, now, false
}

// isLeader reports whether this node is still the leader of term, as far as it knows.
func (p *Pulse) isLeader(term uint64) bool {
	r := p.cfg.Raft()
	return r == nil || (r.State() == raft.Leader && r.CurrentTerm() == term)
}

// recordResponse records a follower's response, so that time spent as the leader does not count as a gap.
func (p *Pulse) recordResponse(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leader, p.lastContact = p.self, now
}

// electionTimeout returns the current election timeout. It grows with the gaps between heartbeats and with the time
// without a leader, because otherwise no election might ever succeed.
func (p *Pulse) electionTimeout() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	since := p.began
	if !p.lastContact.IsZero() {
		since = p.lastContact
	}
	return max(min(now.Sub(since)/4, 2*p.cfg.Timeout), adaptiveTimeout(p.leaderGaps.longest(now), p.cfg.Timeout))
}

// Before returns the ID of the latest known leader, or "" if there has been none.
func (p *Pulse) Before() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leader
}

// Silence returns the longest gap between received heartbeats in the last one to two minutes, including leader changes,
// or 0 if there was none.
func (p *Pulse) Silence() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.allGaps.longest(time.Now())
}

// longestLeaderGap returns the longest recent gap between heartbeats from the same leader.
func (p *Pulse) longestLeaderGap() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leaderGaps.longest(time.Now())
}

// followerTimeout returns how long this node currently waits for a heartbeat.
func (p *Pulse) followerTimeout() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leaderSuspected {
		return p.cfg.Timeout
	}
	return adaptiveTimeout(p.leaderGaps.longest(time.Now()), p.cfg.Timeout)
}

// expireWait is how long to wait for Raft to notice that its leader has timed out.
const expireWait = 50 * time.Millisecond

// onPreVote runs before Raft handles a pre-vote request. If the leader has been silent for Config.Timeout, this node
// gives up on it, so that a longer adaptive timeout here does not delay the other voters.
func (p *Pulse) onPreVote(ctx context.Context, req *raft.RequestPreVoteRequest) {
	r := p.cfg.Raft()
	if r == nil {
		return
	}
	if r.State() == raft.Follower && time.Since(r.LastContact()) >= p.cfg.Timeout+contactMargin {
		p.expireLeader(ctx, r)
	}
	if r.State() != raft.Candidate {
		return // Raft denies the request, because it has a leader
	}
	index, term, err := lastEntry(r)
	if err == nil && (req.LastLogTerm > term || (req.LastLogTerm == term && req.LastLogIndex >= index)) {
		p.deferTo(string(req.ID)) // only an up-to-date candidate can win
	}
}

func (p *Pulse) expireLeader(ctx context.Context, r *raft.Raft) {
	p.mu.Lock()
	p.leaderSuspected = true
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, expireWait)
	defer cancel()
	tick := time.NewTicker(expireWait / 20)
	defer tick.Stop()
	for p.setTimeouts(r, p.cfg.Timeout, p.cfg.Timeout); r.State() == raft.Follower; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// adaptiveTimeout returns twice the longest gap, limited to between one and maxTimeoutFactor times timeout.
func adaptiveTimeout(longest, timeout time.Duration) time.Duration {
	return min(max(2*longest, timeout), maxTimeoutFactor*timeout)
}

// Run adjusts Raft's timeouts, and triggers an election when the adaptive timeout expires, until ctx is canceled.
func (p *Pulse) Run(ctx context.Context) error {
	var watched *raft.Raft
	changes := make(chan raft.Observation, 1) // one pending change is enough
	observer := raft.NewObserver(changes, false, func(o *raft.Observation) bool { _, is := o.Data.(raft.RaftState); return is })
	defer func() {
		if watched != nil {
			watched.DeregisterObserver(observer)
		}
	}()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-changes:
		case <-p.wake:
		}
		if r := p.cfg.Raft(); r != watched { // installing a snapshot creates a new Raft
			if watched != nil {
				watched.DeregisterObserver(observer)
			}
			watched = r
			watched.RegisterObserver(observer)
		}
		timer.Reset(p.adjustTimeouts(ctx, watched))
	}
}

// leaderHeartbeatTenths is a leader's HeartbeatTimeout, in tenths of Config.Timeout. It is set only to space out
// heartbeats, for which Raft has no other setting: Raft pauses for 10% to 20% of HeartbeatTimeout between heartbeats to a
// peer. waitUntilDue waits for the rest of the interval.
const leaderHeartbeatTenths = 25

// enableFastHeartbeats makes a leader send heartbeats to voters at Raft's normal rate, for between d/2 and d.
func (p *Pulse) enableFastHeartbeats(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Until(p.fastUntil) <= d/2 {
		p.fastUntil = time.Now().Add(d)
		pace.Signal(p.wake)
	}
}

// fastHeartbeatsLeft returns how long fast heartbeats remain on. It is not positive if they are off.
func (p *Pulse) fastHeartbeatsLeft() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Until(p.fastUntil)
}

// fastHeartbeats reports whether fast heartbeats are on.
func (p *Pulse) fastHeartbeats() bool { return p.fastHeartbeatsLeft() > 0 }

// probeLeader checks in the background whether the leader's process has exited, and if so disables the adaptive timeout.
// It is called repeatedly while heartbeats are missing, because a slow process, such as one that is short of memory, may
// still exit.
func (p *Pulse) probeLeader(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	leader, lastContact := p.leader, p.lastContact
	if p.leaderSuspected || p.probing || leader == "" || leader == p.self {
		return
	}
	p.probing = true
	p.calls.Go(func() {
		gone := p.cfg.Gone(ctx, leader)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.probing = false
		if gone && p.lastContact.Equal(lastContact) {
			p.leaderSuspected = true
			pace.Signal(p.wake)
		}
	})
}

// contactMargin is how much later Raft may record the last contact than this package does.
const contactMargin = 2 * time.Millisecond

// adjustTimeouts sets Raft's timeouts for its current role, and triggers an election if the leader has timed out. It
// returns the delay until its next call.
func (p *Pulse) adjustTimeouts(ctx context.Context, r *raft.Raft) time.Duration {
	timeout, election := p.followerTimeout(), p.electionTimeout()
	switch r.State() {
	case raft.Follower:
	case raft.Leader:
		if left := p.fastHeartbeatsLeft(); left > 0 {
			p.setTimeouts(r, p.cfg.Timeout+time.Millisecond, election)
			return left
		}
		p.setTimeouts(r, p.cfg.Timeout*leaderHeartbeatTenths/10, election)
		return window
	default:
		p.becomeFollower(r)
		p.setTimeouts(r, p.cfg.Timeout+time.Millisecond, election)
		return p.cfg.Timeout
	}
	if p.steppedDownOnTimeout(r) {
		term := p.ledTerm.Swap(0) // try only once per term
		p.calls.Go(func() { p.campaignAgain(r, term) })
	}
	silent := time.Since(r.LastContact())
	if silent < timeout+contactMargin {
		p.setTimeouts(r, timeout+time.Millisecond, election)
		if silent < p.cfg.Timeout {
			return p.cfg.Timeout - silent
		}
		p.probeLeader(ctx)
		return min(timeout+contactMargin-silent, p.cfg.Timeout/2)
	}
	// When its timeout is shortened, Raft immediately checks the last contact and starts an election if that is too old.
	p.setTimeouts(r, p.cfg.Timeout, election)
	return p.cfg.Timeout
}

// setTimeouts sets Raft's timeouts. Raft requires that lease ≤ heartbeat ≤ election.
func (p *Pulse) setTimeouts(r *raft.Raft, heartbeat, election time.Duration) {
	election = max(heartbeat, election)
	if current := r.ReloadableConfig(); current.HeartbeatTimeout == heartbeat && current.ElectionTimeout == election {
		return
	}
	// Reload fails only for values that are out of range.
	_ = p.cfg.Reload(r, func(c *raft.ReloadableConfig) { c.HeartbeatTimeout, c.ElectionTimeout = heartbeat, election })
}
