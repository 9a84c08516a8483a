package cluster

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/healthtest"
)

func TestTheJobsOfANodeReportTheirHealth(t *testing.T) {
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.Jobs = &health.Registry{} }, func(*Node) {})
		<-time.After(time.Minute)
		leader, _ := leaderOf(t, nodes)
		var names []string
		for _, s := range leader.cfg.Jobs.Status(t.Context()) {
			names = append(names, s.Name)
			if len(s.Problems) > 0 || s.LastSuccess.IsZero() || s.Due.IsZero() {
				t.Errorf("in a healthy cluster: %+v", s)
			}
		}
		const want = "[address-book clock disk-space expiry log-compaction state-comparison upgrade voters]"
		if fmt.Sprint(names) != want {
			t.Errorf("got the jobs %v, want %s", names, want)
		}
	})
}

func TestExpiryReportsErrorsAndHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ledger := healthtest.NewLedger(t)
		j := &expiryJob{cfg: &Config{TimeScale: 1, intervalScale: 1}, ledger: ledger}
		ledger.Break(t, expiryInterval, func(ctx context.Context) error { return j.run(ctx, Leadership{}) })
	})
}
