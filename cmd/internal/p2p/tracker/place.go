package tracker

import (
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

const (
	// capacity is the number of stripes that a member can send as fast as it receives the layer. It gets up to maxChildren if
	// the alternative is the registry.
	capacity, maxChildren = 2, 4
	// registryCopies is the number of members that get a stripe from the registry before peers in other zones are used.
	registryCopies = 3
	// connectTime is the time that a child needs to reach its parent.
	connectTime = time.Second
	// sameStart is the time within which members that have joined are assumed to have equal progress.
	sameStart = 2 * time.Second
)

// The classes of sources, from best to worst. If there is none of these, the source is the registry.
const (
	freeInZone = iota
	registryBelowLimit
	freeInOtherZone
	busyInZone
	busyInOtherZone
	noSource
)

// placeBatch assigns the sources of the waiting members: first for the stripe that each will relay, then for the other.
func (s *swarm) placeBatch(now time.Time) {
	surplus := map[string]int{} // for each zone, the members that relay stripe 0 minus those that relay stripe 1
	zones := map[string]bool{}
	for _, m := range s.members {
		zones[m.agent.GetZone()] = true
		if !m.waiting && !m.isComplete() {
			surplus[m.agent.GetZone()] += 1 - 2*m.relays
		}
	}
	// A node reads the layer only once if it sends both stripes to one member. That member has no capacity for other zones.
	getsBoth := func(m *member) bool { return m.feeds[m.relays].registry && len(zones) <= registryCopies }
	batch := s.batch
	s.batch = nil
	for _, m := range batch {
		m.relays = 0
		if surplus[m.agent.GetZone()] > 0 {
			m.relays = 1
		}
		surplus[m.agent.GetZone()] += 1 - 2*m.relays
		m.waiting = false
		s.place(m, m.relays, now)
		if getsBoth(m) {
			s.place(m, 1-m.relays, now)
		}
	}
	for _, m := range batch {
		if !getsBoth(m) {
			s.place(m, 1-m.relays, now)
		}
	}
}

// place assigns the best source of a stripe to m.
func (s *swarm) place(m *member, stripe int, now time.Time) {
	f := &m.feeds[stripe]
	if f.complete {
		return
	}
	s.connect(f, stripe, nil, false)
	var best *member
	bestRank := [3]int{noSource} // the class, whether the peer relays the other stripe by preference, and its depth
	if s.fromRegistry[stripe] < registryCopies {
		bestRank[0] = registryBelowLimit
	}
	for _, peer := range s.members {
		rank := [3]int{classOf(peer, m)}
		if rank[0] > bestRank[0] || rank[0] == noSource || !canServe(peer, m, stripe, now) {
			continue
		}
		if peer.relays != stripe && !peer.isComplete() {
			rank[1] = 1
		}
		var connected bool
		rank[2], connected = s.depth(peer, stripe, m)
		// Of equal complete copies, the latest is the least likely to have been lost by an eviction or a restart.
		order := slices.Compare(rank[:], bestRank[:])
		if connected && (order < 0 || (order == 0 && peer.isComplete() && best.isComplete())) {
			best, bestRank = peer, rank
		}
	}
	s.connect(f, stripe, best, best == nil)
	f.assigned = true
}

// classOf returns the class of peer as a source for m.
func classOf(peer, m *member) int {
	load := 0
	for _, child := range peer.children {
		if !child.member.slow && !child.member.silent { // these use little or no bandwidth
			load++
		}
	}
	inZone := peer.agent.GetZone() == m.agent.GetZone()
	switch {
	case load >= maxChildren:
		return noSource
	case load < capacity && inZone:
		return freeInZone
	case load < capacity:
		return freeInOtherZone
	case inZone:
		return busyInZone
	}
	return busyInOtherZone
}

// canServe reports whether peer is healthy, and has or will soon have the chunks of a stripe that m needs.
func canServe(peer, m *member, stripe int, now time.Time) bool {
	next := m.feeds[stripe].next
	switch {
	case peer.agent == nil || peer.failed || peer.corrupt || peer.slow:
		return false
	case peer.uncached:
		hasStart := peer.keepsStart || peer.holdUntil.Sub(now) >= connectTime
		return next < grant.Stripes && !m.slow && hasStart
	}
	return peer.feeds[stripe].next >= next || peer.joined.Sub(m.joined) <= sameStart
}

// depth returns the number of peers between peer and the registry or a complete copy. It returns false if there is no such
// path, or if the path includes m or a member whose children must move.
func (s *swarm) depth(peer *member, stripe int, m *member) (int, bool) {
	var visited *member // reports can form a cycle, which Brent's algorithm finds
	for depth := 0; peer != nil && peer != m && peer != visited && !peer.silent && !peer.corrupt && !peer.slow; depth++ {
		if depth&(depth-1) == 0 {
			visited = peer
		}
		f := &peer.feeds[stripe]
		if f.registry || f.complete {
			return depth, true
		}
		peer = f.parent
	}
	return 0, false
}
