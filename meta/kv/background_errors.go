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

func (t *backgroundErrors) record(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isCurrent() {
		t.repeats++
	} else {
		t.repeats = 0
	}
	t.last, t.at = err, time.Now()
}

// isCurrent reports whether the latest error is younger than errorLifetime. The caller must hold mu.
func (t *backgroundErrors) isCurrent() bool { return t.last != nil && time.Since(t.at) < errorLifetime }

// current returns the latest error, or nil if there is no recent one.
func (t *backgroundErrors) current() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isCurrent() {
		return nil
	}
	return t.last
}

// backoff returns how long the next attempt must wait.
func (t *backgroundErrors) backoff() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isCurrent() {
		return 0
	}
	return time.Until(t.at.Add(min(firstPause<<min(t.repeats, 10), maxPause)))
}
