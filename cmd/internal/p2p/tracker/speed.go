package tracker

import (
	"slices"

	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

// One slow member soon delays the whole swarm, so progress does not show which member is slow. Agents therefore report their
// speed while a chunk is arriving, which depends only on the two ends of the connection.
const (
	// slowFactor is how many times slower than the median a connection must be, in slowReports consecutive reports.
	slowFactor  = 4
	slowReports = 2
	// At most one member in slowShare is marked as slow, because the others must send their share.
	slowShare = 8
	// minSamples is the number of members from which the median is meaningful.
	minSamples = 5
)

// updateMedianSpeed computes the median of the members' slower stripes. The faster stripe may have been read from a full buffer.
func (s *swarm) updateMedianSpeed() {
	var speeds []int64
	for _, m := range s.members {
		if speed := min(m.feeds[0].speed, m.feeds[1].speed); speed > 0 {
			speeds = append(speeds, speed)
		}
	}
	s.medianSpeed = 0
	slices.Sort(speeds)
	if len(speeds) >= minSamples {
		s.medianSpeed = speeds[len(speeds)/2]
	}
}

func (s *swarm) isSlow(speed int64) bool { return speed < s.medianSpeed/slowFactor }

// checkSpeed marks m or its parent as slow if a connection between them is slow.
func (s *swarm) checkSpeed(m *member, reports []*agentv1.Stripe) {
	for stripe, report := range reports {
		f := &m.feeds[stripe]
		switch {
		case report.GetSpeed() <= 0 || report.GetSource() == "":
		case report.GetSaturated() && s.isSlow(report.GetSpeed()):
			f.slowReports++
		default:
			f.slowReports = 0
		}
	}
	for stripe := range m.feeds {
		f := &m.feeds[stripe]
		slowParent := f.parent != nil && f.parent.slow
		if f.slowReports < slowReports || m.slow || slowParent || s.slow > s.active/slowShare {
			continue
		}
		s.slow++
		if s.isParentSlow(f, &m.feeds[1-stripe]) {
			f.parent.slow, m.accused = true, f.parent
			continue
		}
		m.slow = true
		if m.accused != nil && len(m.accused.children) == 0 {
			m.accused.slow = false // no other member has reported on it
		}
	}
}

// isParentSlow reports whether the parent is the likely cause of the slow feed f. other is the member's second feed.
func (s *swarm) isParentSlow(f, other *feed) bool {
	if f.parent == nil || f.member.accused != nil || (other.slowReports > 0 && other.parent != f.parent) {
		return false
	}
	return !slices.ContainsFunc(f.parent.children, func(sibling *feed) bool { return sibling.speed > 0 && !s.isSlow(sibling.speed) })
}
