package audit

import (
	"context"
	"sync/atomic"
	"testing"
	"time"
)

func TestFlushKeepsTheRecordsOfAllNodesForAFailover(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var replicated atomic.Int32
		withReplica := func(c *Config) { c.Replicate = func(context.Context, string) error { replicated.Add(1); return nil } }
		one, two, before := f.open("solo", withReplica), f.open("two", withReplica), time.Now()
		one.Record(pull("p"))
		two.Record(pull("p"))
		time.Sleep(time.Minute)
		check(one.Flush(f.Context()))
		if replicated.Load() != 2 {
			t.Errorf("%d nodes copied their records to the replica", replicated.Load())
		}
		f.wantFindings(one, "")
		f.conns["two"].Close()
		f.wantMatch(one.Flush(f.Context()).Error(), "the newest audit records of node two are not in the replica.*")
		f.wantSearch(f.restore("new"), "pull", "p p .* records"+describeSince(before.Add(time.Minute))+" may be missing.*")
	})
}
