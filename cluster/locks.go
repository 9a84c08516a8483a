package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ErrLockLost is the cause with which a lock's context ends if the lock was not renewed in time, or if its token is no
// longer valid.
var ErrLockLost = errors.New("the lock was lost")

// Lock acquires a cluster-wide lock. It fails with KIND_CONFLICT if the lock is held. ttl is 1 s to 24 h, and the lock is
// renewed every third of it.
//
// The returned context ends one ttl after the last successful renewal was sent, by the monotonic clock (CLUSTER-4). If
// clocks run at the same rate, that is before another holder can acquire the lock. Guarded operations must still carry
// the fencing token, because a paused holder does not notice the expiry.
//
// release stops the renewals and releases the lock. Call it exactly once, before Run ends. If it fails, the lock expires
// after ttl.
func (n *Node) Lock(
	ctx context.Context, name string, ttl time.Duration,
) (_ context.Context, token uint64, release func() error, err error) {
	h := &heldLock{id: n.id, releaseTimeout: n.cfg.Hold, leaders: n.leaders, ledger: n, name: name, ttl: ttl}
	v := n.state.View()
	tokens, err := v.FencingTokens()
	v.Close()
	if err != nil {
		return nil, 0, nil, fmt.Errorf("lock %s: %w", name, err)
	}
	sent := time.Now()
	result, err := n.Propose(ctx, h.command(&metav1.Command{Kind: &metav1.Command_AcquireLock{
		AcquireLock: &metav1.AcquireLock{Name: name, Holder: n.id + "/" + randomID(), Ttl: int64(ttl)}}}))
	if err != nil {
		return nil, 0, nil, fmt.Errorf("lock %s: %w", name, err)
	}
	h.token = result.GetLock().GetToken()
	if late := time.Since(sent); late >= ttl {
		// The lock may already have expired and been granted to another holder.
		_ = h.release(ctx) // otherwise it expires
		tooLate := refusal.Unavailable("acquiring the lock took %v, longer than its lease", late.Round(time.Millisecond))
		return nil, 0, nil, fmt.Errorf("lock %s: %w", name, tooLate)
	}
	held, cancel := context.WithCancelCause(ctx)
	renewed := make(chan struct{})
	if !n.locks.start(func() {
		defer close(renewed)
		cancel(h.keepAlive(held, sent))
	}) {
		cancel(context.Canceled)
		_ = h.release(ctx) // otherwise it expires
		return nil, 0, nil, fmt.Errorf("lock %s: %w", name, refusal.Unavailable("node %s is stopping", n.id))
	}
	return held, tokens.At(h.token), sync.OnceValue(func() error {
		cancel(context.Canceled)
		<-renewed
		return h.release(ctx)
	}), nil
}

// lockRenewals tracks the goroutines that renew locks, so that Run can wait for them.
type lockRenewals struct {
	renewing sync.WaitGroup

	mu     sync.Mutex // guards closed
	closed bool
}

// start runs fn in a goroutine. It returns false instead once wait has been called.
func (r *lockRenewals) start(fn func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.renewing.Go(fn)
	}
	return !r.closed
}

// wait prevents further starts and waits for the running goroutines.
func (r *lockRenewals) wait() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.renewing.Wait()
}

// heldLock is a lock that this node holds.
type heldLock struct {
	id             string
	releaseTimeout time.Duration
	leaders        *ledger.Leaders
	ledger         meta.Ledger
	name           string
	ttl            time.Duration
	token          uint64
}

// keepAlive renews the lock until ctx ends or the lock is lost.
func (l *heldLock) keepAlive(ctx context.Context, sent time.Time) error {
	for {
		if !pace.Sleep(ctx, time.Until(sent.Add(l.ttl/3))) {
			return context.Cause(ctx)
		}
		next, err := l.renew(ctx, sent.Add(l.ttl))
		if err != nil {
			return err
		}
		sent = next
	}
}

// renew retries the renewal until deadline, when the lock expires.
func (l *heldLock) renew(ctx context.Context, deadline time.Time) (sent time.Time, err error) {
	ctx, cancel := context.WithDeadlineCause(ctx, deadline, ErrLockLost)
	defer cancel()
	for attempt := 0; ; attempt++ {
		sent = time.Now()
		_, err := l.ledger.Propose(ctx, l.command(&metav1.Command{Kind: &metav1.Command_RenewLock{
			RenewLock: &metav1.RenewLock{Name: l.name, Token: l.token, Ttl: int64(l.ttl)}}}))
		switch {
		case err == nil && ctx.Err() == nil:
			return sent, nil
		case ctx.Err() != nil:
			return sent, context.Cause(ctx)
		case !refusal.Is(err), refusal.IsUnavailable(err):
			_, tenure := l.leaders.Now()
			ledger.Pause(ctx, tenure, attempt)
		default:
			return sent, fmt.Errorf("%w: renew lock %s: %w", ErrLockLost, l.name, err)
		}
	}
}

func (l *heldLock) release(ctx context.Context) error {
	// The caller's context may have ended, which is often the reason for the release.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.releaseTimeout)
	defer cancel()
	_, err := l.ledger.Propose(ctx, l.command(&metav1.Command{Kind: &metav1.Command_ReleaseLock{
		ReleaseLock: &metav1.ReleaseLock{Name: l.name, Token: l.token}}}))
	if err != nil {
		return fmt.Errorf("release lock %s: %w", l.name, err)
	}
	return nil
}

func (l *heldLock) command(c *metav1.Command) *metav1.Command { return systemCommand(l.id, c) }
