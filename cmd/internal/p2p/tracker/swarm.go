package tracker

import (
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

// swarm holds the agents that download or have one layer.
type swarm struct {
	layer grant.Layer
	// members is in the order of joining.
	members []*member
	byID    map[string]*member
	// fromRegistry counts the members that download each stripe from the registry.
	fromRegistry [grant.Stripes]int

	// batch holds the new members that wait for their sources.
	batch                []*member
	batchStart, lastJoin time.Time
	// holdUntil is the time until which the latest uncached downloads keep their first chunks.
	holdUntil time.Time

	// reviewed is when expired members were last removed and the fields below were computed.
	reviewed     time.Time
	active, slow int
	medianSpeed  int64
}

// member is one agent's download or copy of the layer.
type member struct {
	id string
	// agent is nil if the member is known only as the source of another member.
	agent        *agentv1.Agent
	joined, seen time.Time
	feeds        [grant.Stripes]feed
	children     []*feed
	// renewed is when the agent last confirmed its complete copy. It is zero if it never has.
	renewed time.Time
	// relays is the stripe that the member relays by preference.
	relays int
	// waiting is true while the member is in swarm.batch.
	waiting bool
	// An uncached member accepts children until holdUntil, and while keepsStart is true.
	uncached, keepsStart bool
	holdUntil            time.Time

	// A member that is failed, corrupt or slow gets no new children. It is silent from a reported failure to its next announcement.
	failed, corrupt, slow, silent bool
	// accused is the parent that was marked as slow because of this member's report.
	accused *member
}

// feed is a member's download of one stripe.
type feed struct {
	member *member
	// The source is parent, or the registry, or missing.
	parent   *member
	registry bool
	// assigned is true if the member has yet to be informed of the source.
	assigned bool
	next     int64
	complete bool
	speed    int64
	// slowReports counts consecutive reports of a low speed from the current source.
	slowReports int
}

func (m *member) isComplete() bool { return m.feeds[0].complete && m.feeds[1].complete }

// record applies an announcement, and assigns sources unless the member has to wait for a batch. If mayGrow is false, unknown
// sources are not added as members.
func (s *swarm) record(agent *agentv1.Agent, p *agentv1.Progress, now time.Time, mayGrow bool) *member {
	if now.Sub(s.reviewed) >= time.Second {
		s.review(now)
	}
	m := s.byID[agent.GetId()]
	if m != nil && m.isComplete() && p.GetStripes()[0].GetNext() < s.layer.Chunks() { // the agent downloads the layer again
		s.remove(func(other *member) bool { return other == m })
	}
	m = s.member(agent.GetId(), now)
	isNew := m.agent == nil
	m.agent, m.seen, m.silent, m.uncached = agent, now, false, p.GetUncached()
	m.keepsStart = p.GetKeepsStart()
	if p.GetLeaving() {
		s.remove(func(other *member) bool { return other == m })
		return m
	}
	starting := isNew
	for stripe, report := range p.GetStripes() {
		s.recordStripe(m, stripe, report, now, mayGrow)
		starting = starting && report.GetSource() == "" && report.GetNext() < grant.Stripes
	}
	if starting {
		s.join(m, now)
	}
	if m.waiting {
		return m
	}
	s.checkSpeed(m, p.GetStripes())
	for stripe := range m.feeds {
		if f := &m.feeds[stripe]; f.needsSource() {
			s.place(m, stripe, now)
		}
	}
	return m
}

// member returns the member with the given ID, and adds it if necessary.
func (s *swarm) member(id string, now time.Time) *member {
	m := s.byID[id]
	if m == nil {
		m = &member{id: id, joined: now, seen: now, relays: len(s.members) % grant.Stripes}
		for stripe := range m.feeds {
			m.feeds[stripe].member = m
		}
		s.members, s.byID[id] = append(s.members, m), m
	}
	return m
}

func (s *swarm) recordStripe(m *member, stripe int, report *agentv1.Stripe, now time.Time, mayGrow bool) {
	f := &m.feeds[stripe]
	f.next, f.complete, f.assigned = report.GetNext(), report.GetNext() >= s.layer.Chunks(), false
	if report.GetSpeed() > 0 {
		f.speed = report.GetSpeed()
	}
	if peer := s.byID[report.GetFailed()]; peer != nil {
		peer.failed, peer.silent, peer.corrupt = true, true, peer.corrupt || report.GetCorrupt()
	}
	var parent *member
	source := report.GetSource()
	if !f.complete && source != m.id && (s.byID[source] != nil || (mayGrow && grant.IsAgentID(source))) {
		parent = s.member(source, now)
	}
	s.connect(f, stripe, parent, source == grant.Registry && !f.complete)
}

// connect sets the source of f.
func (s *swarm) connect(f *feed, stripe int, parent *member, registry bool) {
	if f.parent == parent && f.registry == registry {
		return
	}
	if f.parent != nil {
		f.parent.children = slices.DeleteFunc(f.parent.children, func(child *feed) bool { return child == f })
	}
	if parent != nil {
		parent.children = append(parent.children, f)
	}
	if f.registry {
		s.fromRegistry[stripe]--
	}
	if registry {
		s.fromRegistry[stripe]++
	}
	f.parent, f.registry, f.slowReports = parent, registry, 0
}

// needsSource reports whether f has no source or must leave its parent. An uncached parent waits for its children, so a slow
// child would delay the whole tree.
func (f *feed) needsSource() bool {
	if f.parent == nil {
		return !f.complete && !f.registry
	}
	return f.parent.corrupt || f.parent.slow || (f.parent.uncached && f.member.slow)
}

// join adds a member that starts the layer to the batch.
func (s *swarm) join(m *member, now time.Time) {
	if len(s.batch) == 0 {
		s.batchStart = now
	}
	s.batch, s.lastJoin, m.waiting = append(s.batch, m), now, true
	if m.uncached {
		if s.holdUntil.Sub(now) < connectTime+batchLimit {
			s.holdUntil = now.Add(holdTime(s.layer.Size))
		}
		m.holdUntil = s.holdUntil
	}
}

// holdTime returns how long uncached downloads wait for other hosts: 3 seconds and one for each 16 GiB, but at most 10.
func holdTime(size int64) time.Duration { return time.Duration(min(3+size>>34, 10)) * time.Second }

// interval returns the time between announcements. It limits a swarm to 500 a second.
func (s *swarm) interval() time.Duration {
	return max(time.Second, time.Duration(s.active)*2*time.Millisecond)
}

func (s *swarm) response(m *member, now time.Time) *agentv1.AnnounceResponse {
	res := &agentv1.AnnounceResponse{IntervalMillis: s.interval().Milliseconds(), HoldMillis: max(0, m.holdUntil.Sub(now).Milliseconds())}
	for stripe := range m.feeds {
		if f := &m.feeds[stripe]; f.assigned {
			a := &agentv1.Assignment{Stripe: int32(stripe)}
			if f.parent != nil {
				depth, _ := s.depth(f.parent, stripe, m)
				a.Peer, a.Depth = f.parent.agent, int32(depth+1)
			}
			res.Assignments = append(res.Assignments, a)
		}
	}
	return res
}

// review removes the members that have stopped announcing, and updates the swarm's statistics.
func (s *swarm) review(now time.Time) {
	timeout := 5 * s.interval()
	s.remove(func(m *member) bool { return m.isExpired(now, timeout) })
	s.reviewed, s.active, s.slow = now, 0, 0
	for _, m := range s.members {
		if !m.isComplete() {
			s.active++
			if m.slow {
				s.slow++
			}
		}
	}
	s.updateMedianSpeed()
}

// remove deletes members. Their children keep their connections, and report them if they fail.
func (s *swarm) remove(selected func(*member) bool) {
	s.members = slices.DeleteFunc(s.members, func(m *member) bool {
		if !selected(m) {
			return false
		}
		for stripe := range m.feeds {
			s.connect(&m.feeds[stripe], stripe, nil, false)
			m.feeds[stripe].complete, m.feeds[stripe].assigned = false, false
		}
		m.waiting = false
		delete(s.byID, m.id)
		return true
	})
	s.batch = slices.DeleteFunc(s.batch, func(m *member) bool { return !m.waiting })
}
