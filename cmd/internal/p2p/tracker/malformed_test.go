package tracker

import (
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

func TestArbitraryReportsKeepTheTrackerConsistent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, random := new(Tracker), rand.New(rand.NewPCG(1, 2))
		number := func() int64 { return []int64{0, 0, 1, 100, 256, -1, math.MinInt64, math.MaxInt64}[random.IntN(8)] }
		source := func() string {
			return []string{"", grant.Registry, "\x00", idOf(random.IntN(40))}[min(random.IntN(6), 3)]
		}
		rarely := func() bool { return random.IntN(20) == 0 }
		for range 3000 {
			i, p := random.IntN(30), &agentv1.Progress{Uncached: rarely(), Leaving: rarely()}
			for range grant.Stripes {
				s := &agentv1.Stripe{Source: source(), Next: number(), Speed: number(), Saturated: !rarely()}
				if rarely() {
					s.Failed, s.Corrupt = source(), rarely()
				}
				p.Stripes = append(p.Stripes, s)
			}
			for stripe, got := range track(t, tr, i, p) {
				s := p.GetStripes()[stripe]
				if got == idOf(i) || got == "" && s.GetSource() == "" && s.GetNext() < 256 && !p.GetLeaving() {
					t.Fatalf("agent %d reported %v and got the source %q", i, p, got)
				}
			}
			time.Sleep(time.Duration(random.IntN(100)) * time.Millisecond)
		}
		for _, s := range tr.swarms {
			if s.remove(func(*member) bool { return true }); s.fromRegistry != [grant.Stripes]int{} || len(s.byID)+len(s.batch) > 0 {
				t.Errorf("an empty swarm has the state %+v", s)
			}
		}
	})
}
