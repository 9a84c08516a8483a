package ledger

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
)

// errLeaderChanged is the cause with which a leader's tenure ends.
var errLeaderChanged = errors.New("the leader changed")

// Leaders tracks the current leader as far as this node knows. Each leader has a tenure: a context that ends when the
// leader changes, so that no call keeps waiting for a former leader. Leaders is safe for concurrent use, with one writer.
type Leaders struct {
	// mu guards the fields below.
	mu     sync.Mutex
	id     string
	tenure context.Context
	end    context.CancelCauseFunc
}

// NewLeaders returns a Leaders with no known leader.
func NewLeaders() *Leaders {
	l := &Leaders{}
	l.tenure, l.end = context.WithCancelCause(context.Background())
	return l
}

// Now returns the leader's node ID, which is empty if there is no leader, and its tenure.
func (l *Leaders) Now() (id string, tenure context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.id, l.tenure
}

// Set records the current leader, or none if id is empty. A change ends the previous tenure.
func (l *Leaders) Set(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.id == id {
		return
	}
	l.end(errLeaderChanged)
	l.id = id
	l.tenure, l.end = context.WithCancelCause(context.Background())
}

// Close ends the last tenure. Afterwards Now reports no leader.
func (l *Leaders) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end(errLeaderChanged)
	// Use a context that never ends, so that remaining retries back off instead of spinning.
	l.id, l.tenure = "", context.Background()
}

// withTenure returns a context that ends with ctx, with the tenure, or after d. The caller must call the cancel function.
func withTenure(ctx, tenure context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, d)
	stop := context.AfterFunc(tenure, cancel)
	return ctx, func() { stop(); cancel() }
}

// Pause waits before retry attempt n+1: from 5 ms, doubling to about 50 ms, with jitter. It returns early if the tenure
// ends. It returns false if ctx ends.
func Pause(ctx, tenure context.Context, n int) bool {
	d := job.Backoff{Initial: 5 * time.Millisecond, Max: 80 * time.Millisecond}.Delay(n)
	d = min(d, 50*time.Millisecond)/2 + rand.N(d/2+1)
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-tenure.Done():
	case <-ctx.Done():
		return false
	}
	return true
}
