package replica

import (
	"context"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// leadIdle starts a leader at the given version, and leaves the cluster idle until its heartbeat has slowed down.
func (c *testCluster) leadIdle(version uint32, standbyMaxAge time.Duration) {
	if version > c.system().GetVersion() {
		c.must(`raise_version {version: %d}`, version)
	}
	c.standbyMaxAge, c.backupInterval = standbyMaxAge, 24*time.Hour
	c.lead()
	c.expectComplete(10 * time.Minute)
}

func TestAnIdleClusterRarelyWritesTheMarker(t *testing.T) {
	for name, test := range map[string]struct {
		version       uint32
		standbyMaxAge time.Duration
		writesPerHour int
	}{
		"default":                {versionOfIdleMarker, time.Hour, 12},
		"a short standby.maxage": {versionOfIdleMarker, 2 * time.Minute, 60},
		"older nodes may run":    {versionOfIdleMarker - 1, time.Hour, 120},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *testCluster) {
				c.leadIdle(test.version, test.standbyMaxAge)
				versions := map[string]bool{}
				for range time.Hour / untilCopied {
					time.Sleep(untilCopied)
					_, version, err := ReadMarker(t.Context(), c.replica)
					check(t, err)
					check(t, c.node.Check(t.Context()))
					versions[version] = true
				}
				if got := len(versions); got < test.writesPerHour || got > test.writesPerHour+2 {
					t.Errorf("the marker had %d versions in an hour, want about %d", got, test.writesPerHour)
				}
				c.push(10)
				c.expectComplete(untilCopied)
			})
		})
	}
}

func TestClockTicksDoNotRewriteTheMarker(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		const tickInterval = 45 * time.Second
		c.leadIdle(versionOfIdleMarker, time.Hour)
		c.push(10)
		c.expectComplete(untilCopied)
		versions := map[string]bool{}
		for range time.Hour / tickInterval {
			tick := c.must(`trim_events {limit: 1}`)
			time.Sleep(tickInterval)
			if s := c.status(); s.Complete.Index < tick || len(s.Problems) > 0 {
				t.Fatalf("status = %+v, want complete up to %d", s, tick)
			}
			_, version, err := ReadMarker(t.Context(), c.replica)
			check(t, err)
			versions[version] = true
		}
		if got := len(versions); got > 17 {
			t.Errorf("the marker had %d versions in an hour, want at most 17", got)
		}
		last := c.status().Complete
		c.push(20)
		if c.node.onlyTicksAfter(last) {
			t.Error("a push counts as a clock tick")
		}
		c.expectComplete(untilCopied)
	})
}

func TestAnIdleClusterRefillsAnEmptiedReplicaWithinAMinute(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		l := c.push(10)
		c.leadIdle(versionOfIdleMarker, time.Hour)
		c.replica.empty(t)
		c.expectComplete(time.Minute)
		c.expectCopies(true, l)
	})
}

// REPLICA-4
func TestADrillDoesNotTakeTheReplicaOfAnIdleCluster(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.leadIdle(versionOfIdleMarker, time.Hour)
		drill := c.restore("drill", c.status().Complete.Index)
		drill.primary = newTestStore()
		drill.must(`resume_webhooks {}`)
		drill.lead()
		time.Sleep(2 * maxHeartbeatInterval)
		if drill.node.Claim(t.Context()) == nil {
			t.Error("a command took the replica of an idle cluster")
		}
		drill.expectProblem("claim-replica")
	})
}

// slowMarker stores writes, but lets their responses time out while late is set.
type slowMarker struct {
	blobs.Objects
	late atomic.Bool
}

func (s *slowMarker) PutIfMatch(ctx context.Context, name string, body []byte, version string) (string, error) {
	version, err := s.Objects.PutIfMatch(ctx, name, body, version)
	if err == nil && s.late.Load() {
		<-ctx.Done()
		return "", ctx.Err()
	}
	return version, err
}

// startSlowCopy pushes a layer whose copy takes five minutes. It returns the number of canceled attempts.
func (c *testCluster) startSlowCopy() *atomic.Int64 {
	var canceled atomic.Int64
	c.lead()
	c.expectComplete(untilCopied)
	c.replica.set(func() {
		c.replica.beforePut = func(ctx context.Context, _ string, content io.Reader) (io.Reader, error) {
			if !pace.Sleep(ctx, 5*time.Minute) {
				canceled.Add(1)
			}
			return content, ctx.Err()
		}
	})
	c.push(10)
	time.Sleep(untilCopied)
	c.replica.acceptPuts()
	return &canceled
}

func TestALateResponseToAMarkerWriteDoesNotCancelCopies(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		marker := &slowMarker{Objects: c.replica}
		c.replica.adapt = func(s *Store) { s.Objects = marker }
		canceled := c.startSlowCopy()
		marker.late.Store(true)
		time.Sleep(2 * time.Minute)
		if canceled.Load() != 0 {
			t.Fatal("the copy was canceled")
		}
		_, err := TakeMarker(t.Context(), c.replica, "standby", false)
		check(t, err)
		time.Sleep(takeoverAfter)
		if canceled.Load() != 1 {
			t.Error("the copy continues after a failover")
		}
	})
}

// REPLICA-4
func TestOnlyRunningCopiesContinueWhileTheMarkerIsUnavailable(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		backups := func() (names []string) {
			for o := range c.replica.Archive().List(t.Context(), "", "") {
				names = append(names, o.Key)
			}
			return names
		}
		canceled := c.startSlowCopy()
		c.replica.set(func() { c.replica.markerErr = blobs.ErrUnavailable })
		time.Sleep(2*heartbeatInterval + callTimeout)
		before, later := backups(), c.push(10)
		time.Sleep(2 * time.Minute)
		c.expectCopies(false, later)
		if !slices.Equal(before, backups()) {
			t.Error("the backups in the replica have changed")
		}
		c.replica.set(func() { c.replica.markerErr = nil })
		time.Sleep(untilCopied)
		c.expectCopies(true, later)
		c.expectComplete(3 * time.Minute)
		if canceled.Load() != 0 {
			t.Error("the running copy was canceled")
		}
	})
}
