package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

const (
	// announceTimeout allows a node to try a second tracker.
	announceTimeout = 5 * time.Second
	// After announceAttempts failed announcements, announceRetry apart, a stripe without a source uses the registry.
	announceAttempts = 3
	announceRetry    = 250 * time.Millisecond
)

var errMoved = errors.New("the tracker has assigned another source")

// stripe is the state that the download of a stripe shares with the announcements.
type stripe struct {
	// assigned is signaled when source is set.
	assigned chan struct{}

	mu sync.Mutex // guards the fields below
	// source is nil while the stripe needs one. interrupt ends the request to it, and may be nil.
	source    *source
	interrupt context.CancelCauseFunc
	// failed is the peer whose failure has yet to be reported.
	failed  string
	corrupt bool
	// bytes and arriving are the size of the chunks since the last announcement, and the time during which they arrived.
	bytes    int64
	arriving time.Duration
}

// source is a peer with the pass for it. If peer is nil, it is the registry.
type source struct {
	peer *agentv1.Agent
	pass string
}

func (s *stripe) locked(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// assign sets the source. Unless replace is true, it does so only if there is none.
func (s *stripe) assign(to *source, replace bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.source != nil && !replace {
		return
	}
	if s.interrupt != nil {
		s.interrupt(errMoved)
	}
	s.source, s.bytes, s.arriving = to, 0, 0
	pace.Signal(s.assigned)
}

// report returns the state of the stripe, and starts the next measurement. elapsed is the duration of the last one.
func (s *stripe) report(next int64, elapsed time.Duration) *agentv1.Stripe {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &agentv1.Stripe{Next: next, Failed: s.failed, Corrupt: s.corrupt, Saturated: s.arriving > elapsed/2}
	if s.source != nil {
		r.Source = grant.Registry
		if s.source.peer != nil {
			r.Source = s.source.peer.GetId()
		}
	}
	if s.bytes > 0 {
		r.Speed = int64(float64(s.bytes) / max(s.arriving, time.Microsecond).Seconds())
	}
	s.failed, s.corrupt, s.bytes, s.arriving = "", false, 0, 0
	return r
}

// announceUntilDone reports the progress at the tracker's interval and after each failure, and applies the assignments.
func (t *transfer) announceUntilDone(ctx context.Context) {
	for failures, last := 0, time.Now(); ctx.Err() == nil; {
		progress := t.progress(time.Since(last))
		last = time.Now()
		res, err := t.announce(ctx, progress)
		if err == nil {
			failures = 0
			t.apply(res)
			Sleep(ctx, max(time.Duration(res.GetIntervalMillis())*time.Millisecond, announceRetry), t.announceNow)
			continue
		}
		if ctx.Err() != nil {
			return
		}
		t.a.locked(func() { t.a.stats.TrackerFailures++ })
		failures++
		if failures < announceAttempts && time.Since(last) < announceTimeout {
			Sleep(ctx, announceRetry, nil)
			continue
		}
		if failures <= announceAttempts {
			t.a.cfg.Log.InfoContext(ctx, "the tracker is unavailable", "digest", t.layer.Digest, "error", err)
		}
		for i := range t.stripes {
			t.stripes[i].assign(&source{}, false)
		}
		Sleep(ctx, announceTimeout, t.announceNow)
	}
}

func (t *transfer) progress(elapsed time.Duration) *agentv1.Progress {
	p := &agentv1.Progress{Uncached: t.signatures == nil, KeepsStart: t.keepsStart()}
	for i := range t.stripes {
		p.Stripes = append(p.Stripes, t.stripes[i].report(t.window.nextOf(i), elapsed))
	}
	return p
}

func (t *transfer) announce(ctx context.Context, p *agentv1.Progress) (*agentv1.AnnounceResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	return t.a.swarm.Announce(ctx, &agentv1.AnnounceRequest{Ticket: t.ticket, Progress: p})
}

func (t *transfer) apply(res *agentv1.AnnounceResponse) {
	if hold := time.Duration(res.GetHoldMillis()) * time.Millisecond; hold > 0 {
		t.window.update(func() { t.window.holdUntil = time.Now().Add(hold) })
	}
	depth := -1
	for _, a := range res.GetAssignments() {
		if i := int(a.GetStripe()); i >= 0 && i < grant.Stripes {
			t.stripes[i].assign(&source{a.GetPeer(), res.GetPass()}, true)
			depth = max(depth, int(a.GetDepth()))
		}
	}
	if depth >= 0 {
		t.a.locked(func() { t.a.stats.Depth = depth })
	}
}

// announceEnd reports that the agent now holds the whole layer, or that it no longer relays it.
func (t *transfer) announceEnd(ctx context.Context, holds bool) {
	p := t.progress(0)
	p.Leaving = !holds
	if _, err := t.announce(ctx, p); err != nil && ctx.Err() == nil { // the tracker then removes the agent after a timeout
		t.a.locked(func() { t.a.stats.TrackerFailures++ })
	}
}
