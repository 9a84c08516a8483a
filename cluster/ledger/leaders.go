package ledger

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
)

// errLeaderChanged ends what was asked of a leader that is none any more.
var errLeaderChanged = errors.New("the leader changed")

// Leaders is who leads, as far as this node knows. Each tenure has a context
// that ends when the leader changes, so that no call waits for a leader that is
// gone. One writer (who watches Raft); safe for concurrent use.
type Leaders struct {
	// mu guards what follows.
	mu     sync.Mutex
	id     string
	tenure context.Context
	end    context.CancelCauseFunc
}

// NewLeaders knows of no leader yet.
func NewLeaders() *Leaders {
	l := &Leaders{}
	l.tenure, l.end = context.WithCancelCause(context.Background())
	return l
}

// Now answers the leader's node id, empty when there is none, and its tenure.
func (l *Leaders) Now() (id string, tenure context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.id, l.tenure
}

// Set says who leads now; empty: nobody. It ends the tenure of another.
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

// Close ends the last tenure: nobody leads for this node any more.
func (l *Leaders) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end(errLeaderChanged)
	// What still tries again must pause as long as it would without a leader.
	l.id, l.tenure = "", context.Background()
}

// within is ctx, ended also by the tenure and after d. Call the cancel.
func within(ctx, tenure context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, d)
	stop := context.AfterFunc(tenure, cancel)
	return ctx, func() { stop(); cancel() }
}

// Pause waits before attempt n+1: 5 ms doubling to 50 ms, with jitter; less when
// the leader changes, false when ctx ends.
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
