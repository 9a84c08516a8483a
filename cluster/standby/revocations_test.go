package standby

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
)

func lastRevocation(v *meta.View) int64 {
	clock, _, _ := v.Timelines()
	return clock.GetRevokedWallTime()
}

func TestAStandbyServesNoStateThatLacksARevocation(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		p.must(`raise_version {version: 12}`)
		p.must(`create_project {project: "team"}`)
		var unreadable atomic.Bool
		startNode := func() *Standby {
			c := p.standbyConfig("watching")
			c.MaxAge = time.Hour
			c.AwaitedRevocation = func(_ context.Context, _ string, v *meta.View) (int64, error) {
				primary := p.state.View()
				defer primary.Close()
				switch last := lastRevocation(primary); {
				case unreadable.Load():
					return 0, blobs.ErrUnavailable
				case last > lastRevocation(v):
					return last, nil
				}
				return 0, nil
			}
			s, err := Open(c)
			check(t, err)
			start(t, func(ctx context.Context) error { s.Run(ctx); return s.Close() })
			return s
		}
		var revocations int
		revokeFor := func(d time.Duration, each func()) {
			for range d / time.Second {
				revocations++
				p.must(`set_project_member {project: "team" subject: "user:u%d" role: "viewer"}`, revocations)
				p.must(`set_project_member {project: "team" subject: "user:u%d"}`, revocations)
				time.Sleep(time.Second)
				each()
			}
		}
		expectStopped := func(s *Standby) {
			t.Helper()
			if err := s.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "change of access") {
				t.Errorf("got %v", err)
			}
		}
		s := startNode()
		time.Sleep(untilFollowed)
		revokeFor(2*revocationGrace, func() { check(t, s.Ready(t.Context())) }) // It always lacks the last one.

		p.stop()
		revokeFor(revocationGrace+revocationInterval+2*time.Second, func() {})
		expectStopped(s)
		restarted := startNode()
		time.Sleep(time.Second)
		expectStopped(restarted)
		unreadable.Store(true)
		time.Sleep(2 * revocationInterval)
		expectStopped(s)
		if s.Check(t.Context()) == nil {
			t.Error("the failed check is not reported")
		}

		p.lead()
		time.Sleep(untilFollowed)
		check(t, s.Ready(t.Context()))
	})
}

func TestAStandbyThatCannotFollowChecksForRevocations(t *testing.T) {
	for _, cause := range []string{"failover", "unreadable marker"} {
		t.Run(cause, func(t *testing.T) {
			withSites(t, func(t *testing.T, p *primarySite, other *Standby) {
				var revoking atomic.Value
				c := p.standbyConfig("watching")
				c.MaxAge = time.Hour
				c.AwaitedRevocation = func(_ context.Context, cluster string, _ *meta.View) (int64, error) {
					if revoking.Load() == cluster {
						return 1, nil
					}
					return 0, nil
				}
				s, err := Open(c)
				check(t, err)
				start(t, func(ctx context.Context) error { s.Run(ctx); return s.Close() })
				time.Sleep(untilFollowed)
				p.stop()
				cluster := "c0"
				if cause == "failover" {
					report, err := other.Failover(t.Context(), Options{})
					check(t, err)
					cluster = report.Cluster
				} else {
					_, version, err := p.replica.Get(t.Context(), replica.MarkerName)
					check(t, err)
					_, err = p.replica.PutIfMatch(t.Context(), replica.MarkerName, []byte("?"), version)
					check(t, err)
				}
				time.Sleep(2 * revocationGrace)
				check(t, s.Ready(t.Context()))
				revoking.Store(cluster)
				time.Sleep(2 * revocationGrace)
				if s.Ready(t.Context()) == nil {
					t.Error("the standby serves without the revocation")
				}
			})
		})
	}
}

func TestAStandbyThatKeepsUpServesBeforeFinalization(t *testing.T) {
	withSites(t, func(t *testing.T, p *primarySite, _ *Standby) {
		c := p.standbyConfig("watching")
		var changing atomic.Bool
		c.AwaitedRevocation = func(_ context.Context, _ string, v *meta.View) (int64, error) {
			if changing.Load() {
				return v.WallTime() + 1, nil // It always lacks the last change.
			}
			return 0, nil
		}
		s, err := Open(c)
		check(t, err)
		start(t, func(ctx context.Context) error { s.Run(ctx); return s.Close() })
		time.Sleep(untilFollowed)
		changing.Store(true)
		for i := range int(2 * revocationGrace / time.Second) {
			p.must(`create_project {project: "team%d"}`, i)
			time.Sleep(time.Second)
			check(t, s.Ready(t.Context()))
		}
	})
}
