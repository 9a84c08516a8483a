// Package tracker tells agents from which peer to download a layer. It keeps its state in memory.
//
// The agents of a layer form two trees, one for each stripe. An agent relays one stripe to two children and is a leaf in the
// other tree, so it sends as much as it receives. A thousand agents that start together are about ten levels deep.
//
// # Guarantees
//
//   - An agent that needs a source always gets one. The last resort is the registry.
//   - An assigned peer is connected to the registry or to a complete copy, and does not depend on the agent that it serves.
//   - A peer that has failed, has sent a corrupt chunk or is much slower than the others gets no new children. The children
//     of a corrupt or slow peer are moved.
//   - Each announcement contains the agent's whole state, so a new tracker rebuilds the trees within one interval.
//   - An agent that renews its complete copies is not offered after it has left, or has not renewed them for 15 seconds.
//
// # Non-guarantees
//
//   - Reports are not verified. An enrolled agent that lies can send other agents to the registry.
//   - Older agents do not renew their copies. They are offered for HolderLifetime, and a new tracker does not know them.
//   - A slow peer is recognized only if the layer has at least five agents, and most of them are faster.
package tracker

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

const (
	// HolderLifetime is how long an agent is offered as a source after it has completed a layer.
	HolderLifetime = time.Hour
	// maxMembers limits the sum of the members of all swarms, and thereby memory to about 100 MiB.
	maxMembers = 200_000
	// fullHolderLifetime replaces HolderLifetime at that limit, so that old copies do not exclude new downloads.
	fullHolderLifetime = time.Minute

	// New members are placed together, so that those that relay a stripe come before the leaves. One at a time, they would form a
	// chain. A batch ends when no member has joined for batchQuiet, or after batchLimit.
	batchQuiet = 50 * time.Millisecond
	batchLimit = 300 * time.Millisecond
)

// Errors of Tracker.Track.
var (
	ErrFull    = errors.New("the tracker has reached its limit of agents and layers")
	ErrInvalid = errors.New("the announcement is incomplete")
)

// Tracker holds the swarms of any number of layers. The zero value is ready to use, and it is safe for concurrent use.
type Tracker struct {
	mu      sync.Mutex // guards the fields below and all swarms
	swarms  map[grant.Layer]*swarm
	members int
	swept   time.Time
}

// Track records an agent's progress and returns its new sources. For an agent that starts a layer, it blocks for up to 300 ms.
func (t *Tracker) Track(ctx context.Context, req *agentv1.TrackRequest) (*agentv1.AnnounceResponse, error) {
	if req.GetAgent().GetId() == "" || req.GetSize() <= 0 || len(req.GetProgress().GetStripes()) != grant.Stripes {
		return nil, ErrInvalid
	}
	s, m, err := t.record(req)
	if err != nil {
		return nil, err
	}
	for {
		res, wait := t.respond(s, m)
		if res != nil {
			return res, nil
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (t *Tracker) record(req *agentv1.TrackRequest) (*swarm, *member, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if since := now.Sub(t.swept); since > time.Minute || (since > time.Second && t.members >= maxMembers) {
		t.sweep(now)
	}
	layer := grant.Layer{Digest: req.GetDigest(), Size: req.GetSize()}
	s := t.swarms[layer]
	if t.members >= maxMembers && (s == nil || s.byID[req.GetAgent().GetId()] == nil) {
		return nil, nil, ErrFull
	}
	if s == nil {
		if t.swarms == nil {
			t.swarms = map[grant.Layer]*swarm{}
		}
		s = &swarm{layer: layer, byID: map[string]*member{}}
		t.swarms[layer] = s
	}
	before := len(s.members)
	m := s.record(req.GetAgent(), req.GetProgress(), now, t.members < maxMembers)
	t.members += len(s.members) - before
	return s, m, nil
}

// respond returns the response for m, or the time to wait for the end of its batch.
func (t *Tracker) respond(s *swarm, m *member) (*agentv1.AnnounceResponse, time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if m.waiting {
		if wait := min(s.lastJoin.Add(batchQuiet).Sub(now), s.batchStart.Add(batchLimit).Sub(now)); wait > 0 {
			return nil, wait
		}
		s.placeBatch(now)
	}
	return s.response(m, now), 0
}

// sweep removes expired members and empty swarms.
func (t *Tracker) sweep(now time.Time) {
	full := t.members >= maxMembers
	t.swept, t.members = now, 0
	maps.DeleteFunc(t.swarms, func(_ grant.Layer, s *swarm) bool {
		s.remove(func(m *member) bool { return full && m.isComplete() && now.Sub(m.seen) > fullHolderLifetime })
		s.review(now)
		t.members += len(s.members)
		return len(s.members) == 0
	})
}

// Members returns the number of tracked agents, counting an agent once for each layer.
func (t *Tracker) Members() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweep(time.Now())
	return t.members
}
