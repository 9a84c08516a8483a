package objstore

import (
	"container/list"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// SlabSize is the size of the pool's buffers, in bytes.
	SlabSize = 256 << 10
	// maxSpare is the number of free slabs that are retained while no upload is running.
	maxSpare = 64
	// idleAfter is how long an upload must receive no data to count as idle.
	idleAfter = 200 * time.Millisecond
	// spillAfter is how long to wait for slabs in flight before spilling an active upload.
	spillAfter = 250 * time.Millisecond
	// slabTimeout limits the wait for a slab.
	slabTimeout = time.Minute
	// spillCheckInterval is how often a waiting upload looks for an upload to spill.
	spillCheckInterval = 50 * time.Millisecond
)

// Pool is the fixed amount of buffer memory that all uploads of a store share (BLOB-1).
//
//	free ──get──► filling (incomplete part) ──markInFlight──► in flight (being uploaded) ──► free
//	                 └──────────── spilled to an object ───────────────────────────────────► free
//
// A free slab goes first to uploads that are within their fair share. Among those, it goes to the upload that is closest
// to completing a part, because only complete parts release memory without a spill. Ties go to the longest waiter. An
// upload that has just completed a part therefore has the lowest priority.
//
// A waiting upload frees memory, in its own goroutine, by spilling an incomplete part to an object. It picks the upload
// that has been idle longest. If none is idle after spillAfter, it picks the upload that is farthest from a complete
// part, which may be itself. Slabs are therefore always released eventually, whatever clients do, as long as the store
// accepts writes.
//
// A spill sends bytes to the store twice. Copies between stores can wait, so they reserve a whole part before they fill it, and do not
// cause each other to spill.
type Pool struct {
	total int

	// mu guards the fields below and the fields of all accounts.
	mu       sync.Mutex
	free     int
	inFlight int
	spare    [][]byte
	accounts []*account
	queue    []*waiter
	// reserved and lent count the slabs of reserve and Lend. unreserved is closed and replaced when a waiting reservation may fit.
	reserved, lent int
	unreserved     chan struct{}
	// reserving identifies the waiting calls of reserve, in order of arrival.
	reserving list.List
}

// account tracks the slabs that one upload holds. The pool's mutex guards its fields.
type account struct {
	filling, inFlight int
	// missing is the number of bytes needed to complete the current part.
	missing    int64
	lastActive time.Time
	// spill releases the filling slabs. It is called without the pool's mutex.
	spill    func(context.Context) error
	spilling bool
}

type waiter struct {
	a *account
	// slab receives at most one slab, and is buffered.
	slab chan []byte
}

// NewPool returns a pool of the given number of slabs, which it allocates on demand.
func NewPool(slabs int) *Pool {
	return &Pool{total: slabs, free: slabs, unreserved: make(chan struct{})}
}

// reserve waits until the parts of other copies leave room for n slabs, in order of arrival. The timeouts of those copies limit the wait.
func (p *Pool) reserve(ctx context.Context, n int) error {
	p.mu.Lock()
	turn := p.reserving.PushBack(nil)
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.reserving.Remove(turn)
		p.wakeReservations()
	}()
	for {
		p.mu.Lock()
		fits := p.reserved == 0 || p.reserved+p.lent+n <= p.total
		if fits && p.reserving.Front() == turn {
			p.reserved += n
			p.mu.Unlock()
			return nil
		}
		unreserved := p.unreserved
		p.mu.Unlock()
		select {
		case <-unreserved:
		case <-time.After(time.Second):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		health.Progress(ctx)
	}
}

// unreserve ends a reservation of n slabs, which may be 0.
func (p *Pool) unreserve(n int) {
	if n == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reserved -= n
	p.wakeReservations()
}

// wakeReservations makes the waiting calls of reserve check again. The caller must hold mu.
func (p *Pool) wakeReservations() {
	close(p.unreserved)
	p.unreserved = make(chan struct{})
}

func (p *Pool) openAccount(spill func(context.Context) error) *account {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := &account{spill: spill, lastActive: time.Now()}
	p.accounts = append(p.accounts, a)
	return a
}

// closeAccount removes an account, which must hold no slabs.
func (p *Pool) closeAccount(a *account) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.accounts = slices.DeleteFunc(p.accounts, func(other *account) bool { return other == a })
	if len(p.accounts) == 0 && len(p.spare) > maxSpare {
		p.spare = slices.Clone(p.spare[:maxSpare])
	}
}

// get returns an empty slab, waiting up to slabTimeout for one.
func (p *Pool) get(ctx context.Context, a *account, missing int64) ([]byte, error) {
	p.mu.Lock()
	a.lastActive, a.missing = time.Now(), missing
	w := &waiter{a: a, slab: make(chan []byte, 1)}
	p.queue = append(p.queue, w)
	p.dispatch()
	p.mu.Unlock()
	select {
	case slab := <-w.slab:
		return slab, nil
	default:
	}
	return p.wait(ctx, w)
}

func (p *Pool) wait(ctx context.Context, w *waiter) ([]byte, error) {
	begin := time.Now()
	deadline := time.NewTimer(slabTimeout)
	defer deadline.Stop()
	tick := time.NewTicker(spillCheckInterval)
	defer tick.Stop()
	for {
		p.spillIfNeeded(ctx, time.Since(begin))
		select {
		case slab := <-w.slab:
			return slab, nil
		case <-ctx.Done():
			p.cancelWait(w)
			return nil, context.Cause(ctx)
		case <-deadline.C:
			p.cancelWait(w)
			return nil, fmt.Errorf("no buffer for %v: %w", slabTimeout, blobs.ErrUnavailable)
		case <-tick.C:
		}
	}
}

// cancelWait removes w from the queue and releases any slab that it received in the meantime.
func (p *Pool) cancelWait(w *waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = slices.DeleteFunc(p.queue, func(other *waiter) bool { return other == w })
	select {
	case slab := <-w.slab:
		w.a.filling--
		p.put([][]byte{slab})
	default:
	}
}

// markInFlight records that n of the account's slabs are now being uploaded.
func (p *Pool) markInFlight(a *account, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a.filling -= n
	a.inFlight += n
	p.inFlight += n
}

// releaseInFlight releases slabs whose upload has ended.
func (p *Pool) releaseInFlight(a *account, slabs [][]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a.inFlight -= len(slabs)
	p.inFlight -= len(slabs)
	p.put(slabs)
}

// releaseFilling releases slabs that were spilled or discarded.
func (p *Pool) releaseFilling(a *account, slabs [][]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a.filling -= len(slabs)
	p.put(slabs)
}

// put returns slabs to the pool. The caller must hold mu.
func (p *Pool) put(slabs [][]byte) {
	p.free += len(slabs)
	p.spare = append(p.spare, slabs...)
	p.dispatch()
}

// dispatch hands free slabs to waiters. The caller must hold mu.
func (p *Pool) dispatch() {
	for p.free > 0 && len(p.queue) > 0 {
		best := 0
		share := p.fairShare()
		for n := range p.queue {
			if hasPriority(p.queue[n].a, p.queue[best].a, share) {
				best = n
			}
		}
		w := p.queue[best]
		p.queue = slices.Delete(p.queue, best, best+1)
		p.free--
		w.a.filling++
		w.slab <- p.allocSlab()
	}
}

func (p *Pool) allocSlab() []byte {
	n := len(p.spare)
	if n == 0 {
		return make([]byte, 0, SlabSize)
	}
	slab := p.spare[n-1][:0]
	p.spare = p.spare[:n-1]
	return slab
}

// fairShare returns how many slabs an upload may hold before others take priority.
func (p *Pool) fairShare() int {
	busy := len(p.queue)
	for _, a := range p.accounts {
		if a.filling+a.inFlight > 0 {
			busy++
		}
	}
	return p.total / max(busy, 1)
}

// hasPriority reports whether a should be served before b, which has waited longer.
func hasPriority(a, b *account, share int) bool {
	aOver, bOver := a.filling+a.inFlight > share, b.filling+b.inFlight > share
	if aOver != bOver {
		return bOver
	}
	return a.missing < b.missing
}

// spillIfNeeded spills one upload's part if no slabs will be released soon otherwise.
func (p *Pool) spillIfNeeded(ctx context.Context, waited time.Duration) {
	p.mu.Lock()
	p.dispatch()
	if len(p.queue) == 0 || p.free > 0 {
		p.mu.Unlock()
		return
	}
	victim := p.pickVictim(p.inFlight == 0 || waited > spillAfter)
	if victim == nil {
		p.mu.Unlock()
		return
	}
	victim.spilling = true
	p.mu.Unlock()

	_ = victim.spill(ctx) // on failure the slabs stay in use, and the next check tries again

	p.mu.Lock()
	victim.spilling = false
	p.mu.Unlock()
}

// pickVictim returns the longest-idle upload that holds slabs. If none is idle and includeActive is set, it returns the
// upload that is farthest from a complete part. The caller must hold mu.
func (p *Pool) pickVictim(includeActive bool) *account {
	var idle, farthest *account
	for _, a := range p.accounts {
		if a.filling == 0 || a.spilling {
			continue
		}
		waiting := slices.ContainsFunc(p.queue, func(w *waiter) bool { return w.a == a })
		if !waiting && time.Since(a.lastActive) > idleAfter && (idle == nil || a.lastActive.Before(idle.lastActive)) {
			idle = a
		}
		if farthest == nil || a.missing > farthest.missing {
			farthest = a
		}
	}
	if idle != nil || !includeActive {
		return idle
	}
	return farthest
}

// Lend reserves bytes of the pool for the caller until TakeBack. It returns false if that much is not free. Uploads
// cannot reclaim the memory, so the caller must leave enough for them.
func (p *Pool) Lend(bytes int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if min(p.free, p.total-p.reserved-p.lent) < slabsOf(bytes) {
		return false
	}
	p.free -= slabsOf(bytes)
	p.lent += slabsOf(bytes)
	p.spare = slices.Delete(p.spare, min(len(p.spare), p.free), len(p.spare)) // the borrower allocates its own buffers
	return true
}

// TakeBack returns memory that was reserved with Lend. A partial amount must be a multiple of 256 KiB.
func (p *Pool) TakeBack(bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free += slabsOf(bytes)
	p.lent -= slabsOf(bytes)
	p.dispatch()
}

func slabsOf(bytes int64) int { return int((bytes + SlabSize - 1) / SlabSize) }

// touch records that the upload has received data.
func (p *Pool) touch(a *account, missing int64) {
	p.mu.Lock()
	a.lastActive, a.missing = time.Now(), missing
	p.mu.Unlock()
}

// Usage is a snapshot of a Pool. Total, Free, Filling and InFlight count slabs.
type Usage struct {
	Total, Free, Filling, InFlight int
	Uploads, Waiting               int
}

// Usage returns the pool's current state.
func (p *Pool) Usage() Usage {
	p.mu.Lock()
	defer p.mu.Unlock()
	u := Usage{Total: p.total, Free: p.free, InFlight: p.inFlight, Uploads: len(p.accounts), Waiting: len(p.queue)}
	for _, a := range p.accounts {
		u.Filling += a.filling
	}
	return u
}
