package notify

import (
	"maps"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/meta"
)

// chatIntervals holds the time between two messages to a chat. Slack accepts one message a second. A Teams workflow can post
// 25 cards in five minutes. It responds before it posts, so a card over the limit would fail unnoticed.
var chatIntervals = map[string]time.Duration{payload.Slack: time.Second, payload.Teams: 12 * time.Second}

// pullYield is how much longer than a change a pull event waits for its turn, so that pulls cannot delay changes indefinitely.
const pullYield = 500 * time.Millisecond

// chatInterval returns the time between two messages of this node, or 0 if the webhook is not a chat. Every node sends its own
// pull events, so the nodes then share the rate.
func chatInterval(v *meta.View, h *hook) (time.Duration, error) {
	interval := chatIntervals[h.row.GetFormat()]
	if interval == 0 || !h.subscribesToPulls() {
		return interval, nil
	}
	nodes, err := v.Nodes()
	return interval * time.Duration(max(1, len(nodes))), err
}

// pacer holds the earliest time of the next request to each chat, for all kinds of events (NOTIFY-8).
type pacer struct {
	mu   sync.Mutex
	next map[receiver]time.Time
}

// receiver identifies a webhook until its next update, which may change the URL.
type receiver struct {
	identity
	updated uint64
}

func (h *hook) receiver() receiver { return receiver{identityOf(h.row), h.row.GetUpdated()} }

// reserve takes the webhook's turn and returns 0 if the turn has been free for at least yield. Otherwise it returns the time to wait.
func (p *pacer) reserve(h *hook, yield time.Duration) time.Duration {
	if h.interval == 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if wait := time.Until(p.next[h.receiver()].Add(yield)); wait > 0 {
		return wait
	}
	p.next[h.receiver()] = time.Now().Add(h.interval)
	return 0
}

// postpone delays the next turn after a response.
func (p *pacer) postpone(h *hook, retryAfter time.Duration) {
	if h.interval == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if next := time.Now().Add(max(h.interval, retryAfter)); next.After(p.next[h.receiver()]) {
		p.next[h.receiver()] = next
	}
}

// prune removes the times that no longer delay any request.
func (p *pacer) prune() {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.next, func(_ receiver, next time.Time) bool { return time.Since(next) > pullYield })
}
