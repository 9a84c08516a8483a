package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// TestFollowersLearnOfACommitFromTheLeadersAnswer makes Raft itself tell its
// followers of a commit only after a second: what is written and read through
// them must not wait for that.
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
		// On a busy machine a follower may be behind with the entry itself, and still waits: most of them may.
		slices.Sort(trips)
		if quick := trips[len(trips)/4]; quick > late/4 {
			t.Fatalf("a write and read through followers takes %v although no commit need be waited for: %v", quick, trips)
		}
	})
}
