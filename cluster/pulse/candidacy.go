package pulse

import "time"

// Cause is the reason why a node became the leader.
type Cause string

const (
	// Start means that the node had seen no leader since it started.
	Start Cause = "start"
	// Silence means that the previous leader's heartbeats timed out.
	Silence Cause = "silence"
	// Late means that the node was the leader before, and had stepped down because a majority responded too slowly.
	Late Cause = "late"
	// HandedOver means that the previous leader transferred leadership.
	HandedOver Cause = "handover"
)

// Causes lists all causes.
var Causes = []Cause{Start, Silence, Late, HandedOver}

// A candidate defers to another candidate for Timeout/deferDivisor.
const deferDivisor = 4

// deferTo suspends this node's candidacy in favor of a candidate that started first, or that has a lower ID if both have
// started. Otherwise each would vote for itself, and the split vote would require another election.
func (p *Pulse) deferTo(other string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pendingPreVotes == 0 || other < p.self {
		p.deferUntil = time.Now().Add(p.cfg.Timeout / deferDivisor)
	}
}

// beginPreVote reports whether this node may request a pre-vote now, and if so counts the request.
func (p *Pulse) beginPreVote() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().Before(p.deferUntil) {
		return false
	}
	p.pendingPreVotes++
	return true
}

// endPreVote ends a request and reports whether the pre-vote counts as granted. It does not while this node defers to
// another candidate.
func (p *Pulse) endPreVote(granted bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pendingPreVotes--
	return granted && !time.Now().Before(p.deferUntil)
}

// candidacy describes the latest election in which this node requested votes.
type candidacy struct {
	term   uint64
	cause  Cause
	silent time.Duration
}

// Elected returns why this node won term. If the cause is Silence, it also returns how long the previous leader had been
// silent.
func (p *Pulse) Elected(term uint64) (Cause, time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.candidacy.term != term { // a sole voter sends no vote requests
		return Start, 0
	}
	return p.candidacy.cause, p.candidacy.silent
}

// recordCandidacy records why this node is requesting votes. It is called for each voter, but only the first call in a
// term counts.
func (p *Pulse) recordCandidacy(term uint64, transfer bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.candidacy.term == term {
		return
	}
	p.candidacy = candidacy{term: term, cause: Silence}
	switch {
	case transfer && p.reelectionTerm == term:
		p.candidacy.cause = Late
	case transfer:
		p.candidacy.cause = HandedOver
	case p.lastContact.IsZero():
		p.candidacy.cause = Start
	default:
		now := time.Now()
		p.candidacy.silent = now.Sub(p.lastContact)
		p.allGaps.add(now, p.candidacy.silent)
	}
}
