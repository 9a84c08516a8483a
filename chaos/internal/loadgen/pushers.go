package loadgen

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Pushers push small images with new layers to harness.TeamRepo. Each pusher retries an image until it is acknowledged.
type Pushers struct {
	t      testing.TB
	cancel context.CancelFunc
	group  sync.WaitGroup

	mu   sync.Mutex // guards the fields below
	acks [][]Ack    // by pusher
	errs []error    // the last error of each pusher
}

// StartPushers starts a pusher for each client. All tags start with the prefix.
func StartPushers(t testing.TB, prefix string, clients []*harness.Client) *Pushers {
	ctx, cancel := context.WithCancel(t.Context())
	p := &Pushers{t: t, cancel: cancel, acks: make([][]Ack, len(clients)), errs: make([]error, len(clients))}
	for id, client := range clients {
		p.group.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				p.push(ctx, id, client, fmt.Sprintf("%s-%d-%d", prefix, id, i))
			}
		})
	}
	t.Cleanup(p.Stop)
	return p
}

func (p *Pushers) push(ctx context.Context, id int, client *harness.Client, tag string) {
	for began := time.Now(); ctx.Err() == nil; harness.Sleep(ctx, 100*time.Millisecond) {
		err := harness.PushSmall(ctx, client, harness.TeamRepo, tag)
		p.mu.Lock()
		p.errs[id] = err
		if err == nil {
			p.acks[id] = append(p.acks[id], Ack{tag: tag, at: time.Now(), Took: time.Since(began)})
		}
		p.mu.Unlock()
		if err == nil {
			return
		}
	}
}

// Stop stops the pushers and waits for them.
func (p *Pushers) Stop() {
	p.cancel()
	p.group.Wait()
}

// Await waits until a pusher has completed three pushes since a time, and returns its longest wait for one of them.
func (p *Pushers) Await(id int, since time.Time) (longest time.Duration) {
	p.t.Helper()
	harness.Eventually(p.t, harness.SettleTimeout, fmt.Sprint("pushes of client ", id), func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		last, count := since, 0
		for _, ack := range p.acks[id] {
			if ack.at.After(since) {
				longest, last = max(longest, ack.at.Sub(last)), ack.at
				count++
			}
		}
		if count < 3 {
			return fmt.Errorf("%d were acknowledged; the last error is %w", count, p.errs[id])
		}
		return nil
	})
	return longest
}

// Verify pulls every image that has been acknowledged through each client.
func (p *Pushers) Verify(clients ...*harness.Client) {
	p.mu.Lock()
	acks := slices.Concat(p.acks...)
	p.mu.Unlock()
	var group sync.WaitGroup
	for _, client := range clients {
		for some := range slices.Chunk(acks, 1+len(acks)/8) {
			group.Go(func() {
				for _, ack := range some {
					if _, err := client.PullImage(p.t.Context(), harness.TeamRepo, ack.tag); err != nil {
						p.t.Errorf("the acknowledged image %s cannot be pulled from %s: %v", ack.tag, client.BaseURL, err)
					}
				}
			})
		}
	}
	group.Wait()
}
