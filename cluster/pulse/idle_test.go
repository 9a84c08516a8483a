package pulse

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// shortLog holds the entries 5 to 9. Closing it announces another entry.
type shortLog chan struct{}

func (l shortLog) Holds(index uint64) bool { return index >= 5 && index <= 9 }
func (l shortLog) Grown() <-chan struct{}  { return l }

func TestOnlyIdleAppendsToNonvotersAreDelayed(t *testing.T) {
	for _, c := range []struct {
		name         string
		last, commit uint64
		want         time.Duration
	}{
		{"idle", 9, 9, idleAppendDelay},
		{"voter", 9, 9, 0},
		{"uncommitted entry", 9, 8, 0},
		{"missing entry", 8, 8, 0},
		{"compacted entry", 2, 2, 0},
		{"write", 9, 9, time.Second},
		{"failed heartbeat", 9, 9, time.Second},
		{"shutdown", 9, 9, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			log, done, began := make(shortLog), make(chan struct{}), time.Now()
			b := newHeartbeater(New(Config{Timeout: 800 * time.Millisecond, Log: log}), 1)
			b.nonvoter.Store(c.name != "voter")
			time.AfterFunc(time.Second, func() {
				switch c.name {
				case "write":
					close(log)
				case "failed heartbeat":
					b.recordResult(time.Now(), raft.AppendEntriesResponse{}, io.EOF)
				case "shutdown":
					close(done)
				}
			})
			b.delayIdleAppend(&raft.AppendEntriesRequest{PrevLogEntry: c.last, LeaderCommitIndex: c.commit}, done)
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: delayed for %v, want %v", c.name, got, c.want)
			}
		})
	}
}
