package job

import "time"

// Backoff describes a delay that starts at Initial and doubles after each consecutive failure, up to Max. It has no jitter.
type Backoff struct {
	Initial, Max time.Duration
}

// Delay returns Initial doubled n times, but at most Max. n must not be negative.
func (b Backoff) Delay(n int) time.Duration {
	if b.Initial > b.Max>>n { // Initial<<n could overflow
		return b.Max
	}
	return b.Initial << n
}

// Next returns the delay that follows previous. Pass zero for the first delay.
func (b Backoff) Next(previous time.Duration) time.Duration {
	return min(max(2*previous, b.Initial), b.Max)
}
