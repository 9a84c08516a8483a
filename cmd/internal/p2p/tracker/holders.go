package tracker

import (
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

const (
	// RenewInterval is how often an agent renews its complete copies.
	RenewInterval = 10 * time.Second
	// holderLease is how long a copy is offered after its renewal. After the same time, an agent is listed as offline.
	holderLease = 15 * time.Second
)

// Renew extends or ends the leases of an agent's copies, and returns the layers that the agent must announce again.
func (t *Tracker) Renew(req *agentv1.RenewRequest) *agentv1.RenewResponse {
	t.mu.Lock()
	defer t.mu.Unlock()
	res, now := &agentv1.RenewResponse{}, time.Now()
	for _, held := range req.GetLayers() {
		var m *member
		s := t.swarms[grant.Layer{Digest: held.GetDigest(), Size: held.GetSize()}]
		if s != nil {
			m = s.byID[req.GetAgent().GetId()]
		}
		switch {
		case req.GetLeaving():
			if m != nil {
				s.remove(func(other *member) bool { return other == m })
				t.members--
			}
		case m != nil && m.isHolder():
			m.agent, m.renewed = req.GetAgent(), now
		case t.members < maxMembers/2: // the other half is reserved for downloads
			res.Unknown = append(res.Unknown, held)
		}
	}
	return res
}

// isHolder reports whether m has the whole layer in its cache.
func (m *member) isHolder() bool { return m.isComplete() && !m.uncached }

// isExpired reports whether m must be removed. timeout is the longest time between the announcements of a download.
func (m *member) isExpired(now time.Time, timeout time.Duration) bool {
	switch {
	case !m.isHolder():
		return now.Sub(m.seen) > timeout
	case m.renewed.IsZero():
		return now.Sub(m.seen) > HolderLifetime
	}
	return now.Sub(m.renewed) > holderLease
}
