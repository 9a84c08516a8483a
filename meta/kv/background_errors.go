package kv

import (
	"sync"
	"time"
)

const (
	// errorLifetime is how long an error is considered current. Failed work is retried within maxPause, which renews the
	// error.
	errorLifetime = 5 * time.Second
	// firstPause and maxPause limit the exponential backoff between retries of background work.
	firstPause = 10 * time.Millisecond
	maxPause   = time.Second
)

// backgroundErrors tracks failures of background work, such as flushing the memtable. It is safe for concurrent use.
type backgroundErrors struct {
	mu sync.Mutex // guards the fields below
	// last is the latest error and at is its time. repeats counts the consecutive errors before it.
	last    error
	at      time.Time
	repeats int
}

func (b *backgroundErrors) record(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isCurrent() {
		b.repeats++
	} else {
		b.repeats = 0
	}
	b.last, b.at = err, time.Now()
}

// isCurrent reports whether the latest error is younger than errorLifetime. The caller must hold mu.
func (b *backgroundErrors) isCurrent() bool { return b.last != nil && time.Since(b.at) < errorLifetime }

// current returns the latest error, or nil if there is no recent one.
func (b *backgroundErrors) current() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.isCurrent() {
		return nil
	}
	return b.last
}

// backoff returns how long the next attempt must wait.
func (b *backgroundErrors) backoff() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.isCurrent() {
		return 0
	}
	return time.Until(b.at.Add(min(firstPause<<min(b.repeats, 10), maxPause)))
}
