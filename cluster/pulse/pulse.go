package pulse

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// patienceMost bounds what a busy machine is granted, in timeouts.
const patienceMost = 5

// Config is what a Pulse needs.
type Config struct {
	// Timeout is Raft's for heartbeats, elections and its lease, all alike; the first two are a millisecond longer at the start.
	Timeout time.Duration
	// Raft answers the one that runs now, nil while there is none.
	Raft func() *raft.Raft
	// Reload changes what Raft allows to be changed while it runs. Another caller's changes are not lost.
	Reload func(*raft.Raft, func(*raft.ReloadableConfig)) error
	// Gone says whether a node's process has ended, as far as its machine tells. It may take seconds.
	Gone func(ctx context.Context, id string) bool
	// Stands is why this node should not lead now; nil: it may.
	Stands func() error
}

// Pulse is the patience of one node. It outlives its Rafts. Safe for concurrent use.
type Pulse struct {
	cfg   Config
	began time.Time
	calls sync.WaitGroup // heartbeats under way
	// led is the last term in which this node has sent heartbeats.
	led atomic.Uint64
	// over is the transport of the Raft that runs.
	over atomic.Pointer[Transport]
	// wake has Run look again.
	wake chan struct{}

	mu sync.Mutex // guards what follows
	// leader is who was heard last, in which term, at heard.
	leader string
	term   uint64
	heard  time.Time
	// silent are the silences that a leader ended itself, in its term.
	silent silences
	// spells are all silences between two heartbeats that came here, whoever ended them.
	spells silences
	// late is when an answer of a follower was last late, or did not come.
	late time.Time
	// yielded: another voter has lost patience since. Its word counts where this node hears nothing either.
	yielded bool
	// probing: it is being asked whether the leader's process has ended.
	probing bool
	// self is this node's id, asking how many pre-votes it waits for. lets until: it lets another one win.
	self   string
	asking int
	lets   time.Time
	// stood is when this node stood last, again the term for which it stood of its own accord after it had led the one before.
	stood candidacy
	again uint64
}

// New answers a pulse without a Raft: see Over and Run.
func New(cfg Config) *Pulse {
	return &Pulse{cfg: cfg, began: time.Now(), wake: make(chan struct{}, 1)}
}

// Wait ends once no heartbeat is under way. Call it when the transport under them is detached.
func (p *Pulse) Wait() { p.calls.Wait() }

// hear notes a heartbeat of a leader.
func (p *Pulse) hear(leader string, term uint64) {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.heard.IsZero() {
		p.spells.add(now, now.Sub(p.heard))
	}
	if p.leader == leader && p.term == term {
		p.silent.add(now, now.Sub(p.heard))
	}
	p.leader, p.term, p.heard, p.yielded = leader, term, now, false
}

// leads says whether this node leads a term still, as far as it knows.
func (p *Pulse) leads(term uint64) bool {
	r := p.cfg.Raft()
	return r == nil || r.State() == raft.Leader && r.CurrentTerm() == term
}

// answered notes that a follower of this node was heard: while it leads, nobody is silent.
func (p *Pulse) answered(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leader, p.heard = p.self, now
}

// election is how long one may last: longer where silences are long, or where some have failed, or nobody might ever win.
func (p *Pulse) election() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	since := p.began
	if !p.heard.IsZero() {
		since = p.heard
	}
	return max(min(now.Sub(since)/4, 2*p.cfg.Timeout), bearable(p.silent.longest(now), p.cfg.Timeout))
}

// Before is the leader that was heard last; empty: none yet.
func (p *Pulse) Before() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leader
}

// Silence is the longest between two heartbeats that came here in the last minute or two, whoever ended it; 0 without any.
func (p *Pulse) Silence() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.spells.longest(time.Now())
}

// borne is the longest silence that a leader has ended itself, lately.
func (p *Pulse) borne() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.silent.longest(time.Now())
}

// patience is for how long silence is borne now.
func (p *Pulse) patience() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.yielded {
		return p.cfg.Timeout
	}
	return bearable(p.silent.longest(time.Now()), p.cfg.Timeout)
}

// yieldTime is how long Raft may take to see that its leader is silent.
const yieldTime = 50 * time.Millisecond

// yield is called when another voter asks for this node's vote. Who has more patience does not keep the others waiting: a leader
// that has been silent for the timeout is given up.
func (p *Pulse) yield(ctx context.Context, asked *raft.RequestPreVoteRequest) {
	r := p.cfg.Raft()
	if r == nil {
		return
	}
	if r.State() == raft.Follower && time.Since(r.LastContact()) >= p.cfg.Timeout+margin {
		p.giveUp(ctx, r)
	}
	if r.State() != raft.Candidate {
		return // Raft refuses, since it has a leader
	}
	index, term, err := lastEntry(r)
	if err == nil && (asked.LastLogTerm > term || asked.LastLogTerm == term && asked.LastLogIndex >= index) {
		p.let(string(asked.ID)) // one that lacks entries cannot win
	}
}

func (p *Pulse) giveUp(ctx context.Context, r *raft.Raft) {
	p.mu.Lock()
	p.yielded = true
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, yieldTime)
	defer cancel()
	tick := time.NewTicker(yieldTime / 20)
	defer tick.Stop()
	for p.reload(r, p.cfg.Timeout, p.cfg.Timeout); r.State() == raft.Follower; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// bearable is twice the longest silence that ended well, at least the timeout, and at most patienceMost of it.
func bearable(longest, timeout time.Duration) time.Duration {
	return min(max(2*longest, timeout), patienceMost*timeout)
}

// Run makes Raft look for its leader when patience ends, until ctx does.
func (p *Pulse) Run(ctx context.Context) error {
	var watched *raft.Raft
	changes := make(chan raft.Observation, 1) // more say no more than one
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
		if r := p.cfg.Raft(); r != watched { // an install has made it anew
			if watched != nil {
				watched.DeregisterObserver(observer)
			}
			watched = r
			watched.RegisterObserver(observer)
		}
		timer.Reset(p.look(ctx, watched))
	}
}

// restTenths of the timeout are ten times the least that Raft rests between two heartbeats to a peer; the most is twice that, and
// beats.rest waits out the difference. For this Raft has no setting but a tenth of the timeout, which a leader needs for nothing else.
const restTenths = 25

// hurry has a leader send heartbeats as often as Raft does: an answer was late, or did not come.
func (p *Pulse) hurry(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.late) >= window/2 {
		p.late = now
		p.lookAgain()
	}
}

// hurries says whether that was in the last minute.
func (p *Pulse) hurries() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.late) < window
}

// askWhetherGone ends patience with a leader whose process has ended. It is called again and again while the silence lasts: a process
// that is late, for want of memory perhaps, may end yet.
func (p *Pulse) askWhetherGone(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	leader, heard := p.leader, p.heard
	if p.yielded || p.probing || leader == "" || leader == p.self {
		return
	}
	p.probing = true
	p.calls.Go(func() {
		gone := p.cfg.Gone(ctx, leader)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.probing = false
		if gone && p.heard.Equal(heard) {
			p.yielded = true
			p.lookAgain()
		}
	})
}

// lookAgain wakes Run.
func (p *Pulse) lookAgain() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// margin is what Raft's own note of the last contact may be later than ours.
const margin = 2 * time.Millisecond

// look sets how long Raft waits for a heartbeat, ends a wait that is over, and answers when to look again.
func (p *Pulse) look(ctx context.Context, r *raft.Raft) time.Duration {
	patience, election := p.patience(), p.election()
	switch r.State() {
	case raft.Follower:
	case raft.Leader:
		heartbeat := p.cfg.Timeout + time.Millisecond
		if !p.hurries() {
			heartbeat = p.cfg.Timeout * restTenths / 10
		}
		p.reload(r, heartbeat, election)
		return window
	default:
		p.follow(r)
		p.reload(r, p.cfg.Timeout+time.Millisecond, election)
		return p.cfg.Timeout
	}
	if p.deposedBySilence(r) {
		term := p.led.Swap(0) // once, whatever comes of it
		p.calls.Go(func() { p.standAgain(r, term) })
	}
	silent := time.Since(r.LastContact())
	if silent < patience+margin {
		p.reload(r, patience+time.Millisecond, election)
		if silent < p.cfg.Timeout {
			return p.cfg.Timeout - silent
		}
		p.askWhetherGone(ctx)
		return min(patience+margin-silent, p.cfg.Timeout/2)
	}
	// Raft looks for its leader at once when its timeout gets shorter, and stands for election if it heard nothing for as long.
	p.reload(r, p.cfg.Timeout, election)
	return p.cfg.Timeout
}

// reload sets Raft's timeouts, of which none may be shorter than its lease, and no election than a heartbeat.
func (p *Pulse) reload(r *raft.Raft, heartbeat, election time.Duration) {
	election = max(heartbeat, election)
	if now := r.ReloadableConfig(); now.HeartbeatTimeout == heartbeat && now.ElectionTimeout == election {
		return
	}
	// It fails only for values out of bounds.
	_ = p.cfg.Reload(r, func(c *raft.ReloadableConfig) { c.HeartbeatTimeout, c.ElectionTimeout = heartbeat, election })
}
