package budget

import (
	"context"
	"time"
)

// Reservation is the memory of one request. It is not safe for concurrent use. The zero value has no limit.
type Reservation struct {
	pool *Pool
	size int64
	// waited is the time spent waiting for the pool, and clientDelay the time spent waiting for the client.
	waited, clientDelay time.Duration
}

// Reserve returns an empty reservation. The caller must release it.
func (p *Pool) Reserve() Reservation { return Reservation{pool: p} }

// Grow reserves n more bytes. If it fails, it returns ErrExhausted or context.Canceled. It must not wait in a View.
func (r *Reservation) Grow(ctx context.Context, n int64) error {
	return r.grow(ctx, n, maxWait-r.waited)
}

// DisableWaiting makes Grow fail instead of waiting. It is for a request that already has memory that it could not reserve in advance.
func (r *Reservation) DisableWaiting() { r.waited = maxWait }

func (r *Reservation) grow(ctx context.Context, n int64, timeout time.Duration) error {
	held := r.counted(r.size)
	if more := r.counted(r.size+n) - held; more > 0 {
		started := time.Now()
		err := r.pool.acquire(ctx, held, more, timeout)
		r.waited += time.Since(started)
		if err != nil {
			return err
		}
	}
	r.size += n
	return nil
}

// counted returns the part of size that the pool counts.
func (r *Reservation) counted(size int64) int64 {
	if r.pool == nil {
		return 0
	}
	return max(size-Allowance, 0)
}

// Size returns the reserved bytes.
func (r *Reservation) Size() int64 { return r.size }

// Resize sets the reserved bytes without waiting. It is for releasing memory, and for correcting an estimate that was too low.
func (r *Reservation) Resize(size int64) {
	if change := r.counted(size) - r.counted(r.size); change != 0 {
		r.pool.adjust(change)
	}
	r.size = size
}

// Release returns all memory to the pool. The reservation can grow again.
func (r *Reservation) Release() { r.Resize(0) }

// MoveTo moves the reservation to another pool. It fails like Grow.
func (r *Reservation) MoveTo(ctx context.Context, p *Pool) error {
	if r.pool == p {
		return nil
	}
	moved := Reservation{pool: p, waited: r.waited, clientDelay: r.clientDelay}
	if err := moved.Grow(ctx, r.size); err != nil {
		return err
	}
	r.Release()
	*r = moved
	return nil
}
