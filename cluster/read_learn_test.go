package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// TestFollowersLearnOfACommitFromTheLeadersAnswer delays Raft's own commit notifications by seconds. Writes and reads through
// followers must not wait for them.
func TestFollowersLearnOfACommitFromTheLeadersAnswer(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		const late = 8 * time.Second
		nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.commitTimeout, c.notifyDelay = late, late }, func(*Node) {})
		_, followers := leaderOf(t, nodes)
		roundTrip(t, followers[0], followers[1], "warm:1")
		trips := make([]time.Duration, 20)
		for i := range trips {
			began := time.Now()
			roundTrip(t, followers[i%2], followers[(i+1)%2], fmt.Sprintf("host-%d:1", i))
			trips[i] = time.Since(began)
		}
		// A follower may lack the entry itself and must then wait, so only the fastest quarter is
		// checked.
		slices.Sort(trips)
		if quick := trips[len(trips)/4]; quick > late/4 {
			t.Fatalf("a write and read through followers takes %v although no commit need be waited for: %v", quick, trips)
		}
	})
}
