package tracker

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

func heapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

//test:agent-simulation
func TestSimulatedThousandAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hosts = 1000
		s := newSimulation(t, hosts, 1, 10<<30, time.Second)
		took := s.run(isDone)
		withTracker := heapBytes()
		s.tracker = nil
		memory, depth := withTracker-heapBytes(), 0
		for _, h := range s.hosts {
			depth = max(depth, h.depth)
		}
		ratio, speedup := float64(took)/float64(s.bound()), float64(hosts*s.bound()/3)/float64(took)
		t.Logf("simulation, not a measurement: %d agents, 10 GiB, 10 Gbit/s, started within 1 s: last host after %v, %.2f times the lower bound, "+
			"%.0f times sooner than three nodes could send it; the nodes sent %.2f copies; depth %d; the tracker used %v of CPU for %d announcements, and %d KiB",
			hosts, took, ratio, speedup, s.copies(), depth, s.trackerCPU.Round(time.Millisecond), s.announcements, memory>>10)
		if ratio > 2 || speedup < 10 || s.copies() > 3 {
			t.Error("want at most 2 times the bound, at least 10 times sooner, and at most 3 copies")
		}
	})
}

func TestSimulatedFaultsDelayNobodyForLong(t *testing.T) {
	for name, inject := range map[string]func(s *simulation){
		"a tenth dies": func(s *simulation) {
			for i := 5; i < len(s.hosts); i += 10 {
				s.hosts[i].dead = true
			}
		},
		"a root sends wrong bytes":   func(s *simulation) { s.root().corrupts = true },
		"a root is ten times slower": func(s *simulation) { h := s.root(); h.up.rate, h.down.rate = simRate/10, simRate/10 },
		"a root's upload is slow":    func(s *simulation) { s.root().up.rate = simRate / 10 },
		"the tracker and a root die": func(s *simulation) { s.tracker, s.root().dead = new(Tracker), true },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSimulation(t, 100, 1, 10<<30, 200*time.Millisecond)
				s.run(func(h *simHost) bool { return h.stripes[0].received > 1<<29 })
				inject(s)
				took := s.run(func(h *simHost) bool { return isDone(h) || h.down.rate < simRate })
				if t.Logf("%v, %.2f copies", took, s.copies()); took > 5*s.bound()/2 || s.copies() > 3 {
					t.Errorf("want at most 2.5 times %v and 3 copies", s.bound())
				}
			})
		})
	}
}

// root returns a host that gets the even chunks from the registry.
func (s *simulation) root() *simHost {
	for _, h := range s.hosts {
		if h.stripes[0].source == grant.Registry {
			return h
		}
	}
	s.t.Fatal("no host reads from the registry")
	return nil
}

func TestSimulatedLayerEntersEachZoneOnce(t *testing.T) {
	for _, zones := range []int{3, 5} {
		synctest.Test(t, func(t *testing.T) {
			s := newSimulation(t, 100, zones, 1<<30, 200*time.Millisecond)
			s.run(isDone)
			if entered := (s.fromNodes + s.betweenZones) / float64(s.layer.Size); entered > float64(zones)+0.01 || s.copies() > 3.01 {
				t.Errorf("%d zones got %.2f copies from outside, %.2f of them from the nodes", zones, entered, s.copies())
			}
		})
	}
}

func TestSimulatedGradualRolloutReadsOneCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 20, 1, 1<<30, 10*time.Second)
		if s.run(isDone); s.copies() > 1.01 {
			t.Errorf("the nodes sent %.2f copies", s.copies())
		}
	})
}

func idOf(i int) string { return fmt.Sprintf("%032x", i) }

// track announces agent i and returns the sources that it is assigned.
func track(t *testing.T, tr *Tracker, i int, p *agentv1.Progress) (sources [grant.Stripes]string) {
	t.Helper()
	if p.Stripes == nil {
		p.Stripes = []*agentv1.Stripe{{Next: 0}, {Next: 1}}
	}
	res, err := tr.Track(t.Context(), &agentv1.TrackRequest{Agent: &agentv1.Agent{Id: idOf(i)}, Digest: "sha256:ab", Size: 8 << 20, Progress: p})
	if err != nil {
		t.Error(err)
	}
	for _, a := range res.GetAssignments() {
		if sources[a.GetStripe()] = grant.Registry; a.GetPeer() != nil {
			sources[a.GetStripe()] = a.GetPeer().GetId()
		}
	}
	return sources
}

func from(source string, next int64) *agentv1.Progress {
	return &agentv1.Progress{Stripes: []*agentv1.Stripe{{Source: source, Next: next}, {Source: source, Next: next + 1}}}
}

var registryOnly = [grant.Stripes]string{grant.Registry, grant.Registry}

func TestANewTrackerAssignsNoDescendant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := new(Tracker)
		track(t, tr, 3, from(idOf(2), 100)) // 2 has yet to announce, and depends on 1
		track(t, tr, 4, from(idOf(5), 100)) // 4 and 5 report a cycle
		track(t, tr, 5, from(idOf(4), 100))
		if got := track(t, tr, 1, from("", 100)); got != registryOnly {
			t.Errorf("got %v", got)
		}
	})
}

func TestAnUncachedDownloadAcceptsChildrenOnlyAtItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := new(Tracker)
		track(t, tr, 1, &agentv1.Progress{Uncached: true})
		if got := track(t, tr, 2, &agentv1.Progress{Uncached: true}); got[0] != idOf(1) {
			t.Errorf("at the start: got %v", got)
		}
		time.Sleep(holdTime(8 << 20))
		if got := track(t, tr, 3, &agentv1.Progress{Uncached: true}); got != registryOnly {
			t.Errorf("later: got %v", got)
		}
	})
}

func TestMembersExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := new(Tracker)
		var group sync.WaitGroup
		for i := range 10 {
			group.Go(func() { track(t, tr, i, &agentv1.Progress{}) })
		}
		group.Wait()
		track(t, tr, 0, from("", 256))
		time.Sleep(HolderLifetime / 2)
		if got := track(t, tr, 20, &agentv1.Progress{}); got[0] != idOf(0) || got[1] != idOf(0) || tr.Members() != 2 {
			t.Errorf("got %v and %d members, want the complete copy and 2", got, tr.Members())
		}
		if time.Sleep(HolderLifetime); tr.Members() != 0 || len(tr.swarms) != 0 {
			t.Errorf("%d members remain", tr.Members())
		}
	})
}

func TestAFullTrackerRejectsNewMembers(t *testing.T) {
	tr := &Tracker{members: maxMembers, swept: time.Now()}
	_, err := tr.Track(t.Context(), &agentv1.TrackRequest{Agent: &agentv1.Agent{Id: idOf(1)}, Size: 1, Progress: from("", 0)})
	if !errors.Is(err, ErrFull) {
		t.Errorf("got %v", err)
	}
}
