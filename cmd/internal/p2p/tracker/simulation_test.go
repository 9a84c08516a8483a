package tracker

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

// simulation connects the real tracker to a model of agents and links, in the simulated time of testing/synctest. In each step,
// a link is shared equally by the streams that have data. An agent relays only whole chunks, has a window of 32 MiB, and needs
// simConnect to reach a new source. The model has no TCP, TLS, disks or CPU.
type simulation struct {
	t       *testing.T
	tracker *Tracker
	layer   grant.Layer
	random  *rand.Rand
	hosts   []*simHost
	byID    map[string]*simHost
	nodes   [3]simLink
	start   time.Time
	streams []simStream // the connected stripes of the current step

	fromNodes, betweenZones float64
	announcements           int
	trackerCPU              time.Duration
}

const (
	simStep    = time.Millisecond
	simConnect = 10 * time.Millisecond
	simRate    = 10e9 / 8
	simWindow  = 16 << 20 // for each stripe
)

type simLink struct {
	rate    float64
	streams int
}

type simStream struct {
	host   *simHost
	stripe int
}

type simHost struct {
	agent          *agentv1.Agent
	up, down       simLink
	stripes        [grant.Stripes]simStripe
	nextAnnounce   time.Time
	done           time.Duration
	dead, corrupts bool
	depth          int
	// swarm and member are set while the host waits for its batch.
	swarm  *swarm
	member *member
}

type simStripe struct {
	source    string
	parent    *simHost
	link      *simLink
	connected time.Time
	// received and relayable are in bytes of the stripe. wanted is what the stripe could get in this step with unlimited links.
	received, relayable, wanted float64
	failed                      string
	corrupt                     bool
	bytes, arriving, elapsed    float64
}

// newSimulation returns hosts that start at random times within spread.
func newSimulation(t *testing.T, hosts, zones int, size int64, spread time.Duration) *simulation {
	s := &simulation{
		t: t, tracker: new(Tracker), layer: grant.Layer{Digest: "sha256:ab", Size: size}, random: rand.New(rand.NewPCG(1, 2)),
		byID: map[string]*simHost{}, start: time.Now(), nodes: [3]simLink{{rate: simRate}, {rate: simRate}, {rate: simRate}},
	}
	for i := range hosts {
		h := &simHost{
			agent: &agentv1.Agent{Id: fmt.Sprintf("%032x", i), Zone: fmt.Sprint(i % zones)}, up: simLink{rate: simRate}, down: simLink{rate: simRate},
			nextAnnounce: s.start.Add(time.Duration(s.random.Int64N(int64(spread)))),
		}
		s.hosts, s.byID[h.agent.GetId()] = append(s.hosts, h), h
	}
	return s
}

// bound returns the time that one link needs for the layer.
func (s *simulation) bound() time.Duration {
	return time.Duration(float64(s.layer.Size) / simRate * float64(time.Second))
}

func (s *simulation) copies() float64 { return s.fromNodes / float64(s.layer.Size) }

// run simulates until finished is true for all living hosts, and returns the time since the start.
func (s *simulation) run(finished func(*simHost) bool) time.Duration {
	for time.Since(s.start) < 20*s.bound() {
		all := true
		for _, h := range s.hosts {
			if !h.dead {
				s.announce(h)
				all = all && finished(h)
			}
		}
		if all {
			return time.Since(s.start)
		}
		s.transfer()
		time.Sleep(simStep)
	}
	s.t.Fatal("the hosts did not finish")
	return 0
}

func isDone(h *simHost) bool { return h.done > 0 }

func threadCPU() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now)
	return time.Duration(now.Nano())
}

func (s *simulation) announce(h *simHost) {
	if h.nextAnnounce.IsZero() || time.Now().Before(h.nextAnnounce) {
		return
	}
	req := &agentv1.TrackRequest{Agent: h.agent, Digest: s.layer.Digest, Size: s.layer.Size, Progress: &agentv1.Progress{}}
	for i := 0; i < grant.Stripes && h.member == nil; i++ {
		st := &h.stripes[i]
		r := &agentv1.Stripe{
			Source: st.source, Next: int64(st.relayable)/s.layer.ChunkSize()*2 + int64(i), Failed: st.failed, Corrupt: st.corrupt, Saturated: st.arriving > st.elapsed/2,
		}
		if st.bytes > 0 {
			r.Speed = int64(st.bytes / st.arriving)
		}
		st.failed, st.corrupt, st.bytes, st.arriving, st.elapsed = "", false, 0, 0, 0
		req.Progress.Stripes = append(req.Progress.Stripes, r)
	}
	// threadCPU needs a fixed thread. The lock must not span a sleep, which would then switch threads in every step.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	began := threadCPU()
	if h.member == nil {
		var err error
		if h.swarm, h.member, err = s.tracker.record(req); err != nil {
			s.t.Fatal(err)
		}
		s.announcements++
	}
	res, wait := s.tracker.respond(h.swarm, h.member)
	s.trackerCPU += threadCPU() - began
	if h.nextAnnounce = time.Now().Add(wait); res == nil {
		return
	}
	h.swarm, h.member, h.nextAnnounce = nil, nil, time.Now().Add(time.Duration(res.GetIntervalMillis())*time.Millisecond)
	if isDone(h) {
		h.nextAnnounce = time.Time{}
	}
	for _, a := range res.GetAssignments() {
		st := &h.stripes[a.GetStripe()]
		st.source, st.parent, st.link = grant.Registry, s.byID[a.GetPeer().GetId()], &s.nodes[s.random.IntN(len(s.nodes))]
		if st.parent != nil {
			st.source, st.link = a.GetPeer().GetId(), &st.parent.up
		}
		st.connected, st.received, h.depth = time.Now().Add(simConnect), st.relayable, max(h.depth, int(a.GetDepth()))
	}
}

// transfer simulates the links for one step.
func (s *simulation) transfer() {
	now, total, chunk := time.Now(), float64(s.layer.Size/grant.Stripes), s.layer.ChunkSize()
	seconds := simStep.Seconds()
	s.streams = s.streams[:0]
	for _, h := range s.hosts {
		if h.dead || isDone(h) {
			continue
		}
		for i := range h.stripes {
			if st := &h.stripes[i]; st.link != nil && !now.Before(st.connected) {
				st.link.streams, h.down.streams = 0, 0
				s.streams = append(s.streams, simStream{h, i})
			}
		}
	}
	each := func(do func(h *simHost, i int, st *simStripe)) {
		for _, stream := range s.streams {
			h, i := stream.host, stream.stripe
			if st := &h.stripes[i]; st.link != nil && h.done == 0 { // a stream can fail or finish within the step
				do(h, i, st)
			}
		}
	}
	each(func(h *simHost, i int, st *simStripe) {
		limit := min(total, h.stripes[1-i].relayable+simWindow)
		if p := st.parent; p != nil && st.received < total && (p.dead || p.corrupts && p.stripes[i].relayable > st.received) {
			st.failed, st.corrupt, st.source, st.link, h.nextAnnounce = st.source, !p.dead, "", nil, now
			return
		} else if p != nil {
			limit = min(limit, p.stripes[i].relayable)
		}
		if st.wanted = limit - st.received; st.wanted > 0 {
			st.link.streams++
			h.down.streams++
		}
	})
	each(func(h *simHost, i int, st *simStripe) {
		if st.elapsed += seconds; st.wanted <= 0 {
			return
		}
		rate := min(st.link.rate/float64(st.link.streams), h.down.rate/float64(h.down.streams))
		bytes := min(st.wanted, rate*seconds)
		st.received, st.bytes, st.arriving = st.received+bytes, st.bytes+bytes, st.arriving+bytes/rate
		st.relayable = float64(int64(st.received+0.5) / chunk * chunk)
		if st.parent == nil {
			s.fromNodes += bytes
		} else if st.parent.agent.GetZone() != h.agent.GetZone() {
			s.betweenZones += bytes
		}
		if st.relayable == total && h.stripes[1-i].relayable == total {
			h.done, h.nextAnnounce = now.Sub(s.start), now
		}
	})
}
