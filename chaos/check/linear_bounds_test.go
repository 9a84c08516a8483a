package check

import (
	"testing"
	"time"
)

// TestOtherResponsesBoundUnknownOutcomes checks the bounds directly, because losing them would change no decision
// and only make searches extremely slow.
func TestOtherResponsesBoundUnknownOutcomes(t *testing.T) {
	const open = -1
	lockOps := []Operation{
		lock(0, 1, LockAcquire, 5, Done), lock(2, 3, LockRelease, 5, Unknown), lock(20, 21, LockAcquire, 9, Done),
		guard(30, 31, 9, "v", Done),
	}
	for _, c := range []struct {
		name   string
		settle func([]*Operation) []boundedOp
		ops    []Operation
		which  int
		until  int // milliseconds
		spare  int
	}{
		{"seen by a read", boundTags, []Operation{put(0, 1, "a", "x", "", Unknown), get(5, 6, "a", "x"), get(8, 9, "a", "x")}, 0, 6, rankRequired},
		{"seen by a refusal", boundTags, []Operation{put(0, 1, "a", "x", "", Unknown), refused(put(5, 6, "a", "y", Absent, ""), "x")}, 0, 6, rankRequired},
		{"seen by a condition that held", boundTags, []Operation{put(0, 1, "a", "x", "", Unknown), put(5, 6, "a", "y", "x", Done)}, 0, 6, rankRequired},
		{"seen by a deletion whose condition held", boundTags, []Operation{put(0, 1, "a", "x", "", Unknown), untag(5, 6, "a", "x", Done)}, 0, 6, rankRequired},
		{"seen on one of its tags", boundTags, []Operation{put(0, 1, "a,b", "x", "", Unknown), get(5, 6, "b", "x")}, 0, 6, rankRequired},
		{"one of two writers", boundTags, []Operation{put(0, 1, "a", "x", "", Unknown), put(0, 1, "a", "x", "", Done), get(5, 6, "a", "x")}, 0, open, rankOptional},
		{"seen by nobody", boundTags, []Operation{put(0, 1, "a", "x", "", Unknown), get(5, 6, "a", "")}, 0, open, rankUnlikely},
		{"seen before it was called", boundTags, []Operation{put(10, 11, "a", "x", "", Unknown), get(5, 6, "a", "x")}, 0, 10, rankRequired},
		{"its condition is past", boundTags, []Operation{put(2, 3, "a", "y", "x", Unknown), put(0, 1, "a", "x", "", Done), get(5, 6, "a", "z")}, 0, 6, rankUnlikely},
		{"its condition may come again", boundTags, []Operation{put(2, 3, "a", "y", "x", Unknown), put(0, 1, "a", "x", "", Done),
			put(0, 1, "a", "x", "", Unknown), get(5, 6, "a", "z")}, 0, open, rankUnlikely},
		{"its condition may come yet", boundTags, []Operation{put(2, 3, "a", "y", "x", Unknown), put(0, 1, "a", "x", "", Unknown), get(5, 6, "a", "z")}, 0, open, rankUnlikely},
		{"its manifest has left all tags", boundTags, []Operation{manifest(2, 3, ManifestDelete, "x", "", Unknown), put(0, 1, "a,b", "x", "", Done),
			get(5, 6, "a", "z"), get(7, 8, "b", "z")}, 0, 8, rankOptional},
		{"its manifest has left one tag", boundTags, []Operation{manifest(2, 3, ManifestDelete, "x", "", Unknown), put(0, 1, "a,b", "x", "", Done),
			get(5, 6, "a", "z")}, 0, open, rankOptional},
		{"a higher token was granted", boundLocks, lockOps, 1, 21, rankRequired},
		{"no higher token was granted", boundLocks, append(lockOps[:3:3], lock(22, 23, LockRelease, 9, Unknown)), 3, open, rankRequired},
		{"force is for every token", boundLocks, append(lockOps[:3:3], lock(4, 5, LockRelease, 0, Unknown)), 3, open, rankRequired},
		{"a renewal under a lower token", boundLocks, append(lockOps[:3:3], lock(4, 5, LockRenew, 5, Unknown)), 3, 21, rankUnlikely},
		{"a higher token has written", boundLocks, append(lockOps[:4:4], guard(4, 5, 5, "w", Unknown)), 4, 31, rankUnlikely},
		{"a higher token has perhaps written", boundLocks, append(lockOps[:3:3], guard(4, 5, 5, "w", Unknown), guard(30, 31, 9, "v", Unknown)), 3, open, rankUnlikely},
		{"a higher token has not written", boundLocks, append(lockOps[:3:3], guard(4, 5, 5, "w", Unknown)), 3, open, rankUnlikely},
	} {
		var ops []*Operation
		for i := range c.ops {
			ops = append(ops, &c.ops[i])
		}
		want := never
		if c.until != open {
			want = time.Duration(c.until) * time.Millisecond
		}
		if got := c.settle(ops)[c.which]; got.until != want || got.rank != c.spare {
			t.Errorf("%s: until %v, rank %d; want %v, %d", c.name, got.until, got.rank, want, c.spare)
		}
	}
}
