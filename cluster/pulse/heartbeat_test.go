package pulse

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// peer responds to each heartbeat after a delay.
type peer struct {
	delay    atomic.Int64 // nanoseconds
	dead     atomic.Bool
	requests atomic.Int64
}

func (p *peer) respond() (raft.AppendEntriesResponse, error) {
	p.requests.Add(1)
	time.Sleep(time.Duration(p.delay.Load()))
	if p.dead.Load() {
		return raft.AppendEntriesResponse{}, errors.New("deadline")
	}
	return raft.AppendEntriesResponse{Success: true}, nil
}

func TestHeartbeatsContinueWhileResponsesAreLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{Timeout: 800 * time.Millisecond, Raft: func() *raft.Raft { return nil }})
		defer p.Wait()
		b, to := newHeartbeater(p, 1), &peer{}
		for range 10 {
			if response, err := b.heartbeat(to.respond); err != nil {
				t.Fatalf("%v %v", response, err)
			}
			time.Sleep(80 * time.Millisecond)
		}
		if p.fastHeartbeats() {
			t.Error("a leader whose followers answer does not rest")
		}
		for after := 10 * time.Millisecond; after < 600*time.Millisecond; after += 20 * time.Millisecond { // simulates growing load
			to.delay.Store(int64(after))
			began := time.Now()
			if _, err := b.heartbeat(to.respond); err != nil {
				t.Fatalf("answers after %v: %v", after, err)
			}
			if took := time.Since(began); took > 200*time.Millisecond {
				t.Errorf("answers after %v: the next heartbeat waited for %v", after, took)
			}
			time.Sleep(80 * time.Millisecond)
		}
		if !p.fastHeartbeats() {
			t.Error("a leader whose followers answer late rests as long as ever")
		}
	})
}

func TestHeartbeatsAreAlignedAcrossPeers(t *testing.T) {
	const ms = time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{Timeout: 800 * ms, Raft: func() *raft.Raft { return nil }})
		defer p.Wait()
		b, to := newHeartbeater(p, 1), &peer{}
		// next returns when a heartbeat is sent that Raft requests after its own delay.
		began := time.Now()
		next := func(raftDelay time.Duration) time.Duration {
			time.Sleep(raftDelay)
			b.waitUntilDue(nil)
			if _, err := b.heartbeat(to.respond); err != nil {
				t.Fatal(err)
			}
			return time.Since(began)
		}
		for _, step := range []struct {
			raftDelay, sent time.Duration
			reason          string
		}{
			{250 * ms, 250 * ms, "the first of a term goes at once"},
			{200 * ms, 450 * ms, "its instant has passed"},
			{200 * ms, 800 * ms, "it waits for its instant"},
			{390 * ms, 1200 * ms, "it waits for its instant"},
			{500 * ms, 1700 * ms, "the machine was busy"},
		} {
			if sent := next(step.raftDelay); sent != step.sent {
				t.Fatalf("a heartbeat went out at %v, expected %v: %s", sent, step.sent, step.reason)
			}
		}
		p.enableFastHeartbeats(window)
		if sent := next(80 * ms); sent != 1780*ms {
			t.Errorf("a leader that hurries sent at %v", sent)
		}
	})
}

// TestLateResponseIsNotARejection checks that a timeout does not look like a rejection, which Raft would take as a sign
// of a later term.
func TestLateResponseIsNotARejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{Timeout: 800 * time.Millisecond, Raft: func() *raft.Raft { return nil }})
		defer p.Wait()
		b, to := newHeartbeater(p, 1), &peer{}
		b.lastContact = time.Now() // the peer has just voted
		to.delay.Store(int64(300 * time.Millisecond))
		if response, err := b.heartbeat(to.respond); err != nil || !response.Success {
			t.Errorf("a peer that is late with its first answer refuses: %+v, %v", response, err)
		}
	})
}

// TestRejectionFromEndedTermIsDropped guards against a rejection that would count against a later term in which the node
// is the leader again.
func TestRejectionFromEndedTermIsDropped(t *testing.T) {
	var now atomic.Pointer[raft.Raft]
	p := New(Config{Timeout: 800 * time.Millisecond, Raft: now.Load})
	defer p.Wait()
	response, err := newHeartbeater(p, 1).heartbeat(func() (raft.AppendEntriesResponse, error) {
		now.Store(&raft.Raft{}) // this Raft is not the leader of term 1
		return raft.AppendEntriesResponse{Term: 2}, nil
	})
	if !errors.Is(err, errDeposed) {
		t.Errorf("got %+v, %v", response, err)
	}
}

func TestHeartbeatsToDeadPeerAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{Timeout: 800 * time.Millisecond, Raft: func() *raft.Raft { return nil }})
		defer p.Wait()
		b, to := newHeartbeater(p, 1), &peer{}
		if _, err := b.heartbeat(to.respond); err != nil {
			t.Fatal(err)
		}
		to.delay.Store(int64(1600 * time.Millisecond))
		to.dead.Store(true)
		to.requests.Store(0)
		began := time.Now()
		for {
			if _, err := b.heartbeat(to.respond); err != nil {
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		if n := to.requests.Load(); n > maxInflightHeartbeats {
			t.Errorf("%d heartbeats went to a peer that answers none, want at most %d", n, maxInflightHeartbeats)
		}
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("Raft heard after %v that the peer is gone", took)
		}
	})
}

func TestOnlyVotersCauseFastHeartbeats(t *testing.T) {
	for _, c := range []struct {
		name           string
		nonvoter, dead bool
		delay, want    time.Duration
	}{
		{name: "a late voter", delay: 200 * time.Millisecond, want: window},
		{name: "a voter that refuses connections", dead: true, want: 4 * time.Second},
		{name: "a voter that times out", dead: true, delay: 200 * time.Millisecond, want: window},
		{name: "a non-voter that times out", nonvoter: true, dead: true, delay: 200 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := New(Config{Timeout: 800 * time.Millisecond, Raft: func() *raft.Raft { return nil }})
			b, to := newHeartbeater(p, 1), &peer{}
			b.nonvoter.Store(c.nonvoter)
			to.delay.Store(int64(c.delay))
			to.dead.Store(c.dead)
			b.heartbeat(to.respond)
			p.Wait()
			if got := max(p.fastHeartbeatsLeft(), 0).Round(time.Second); got != c.want {
				t.Errorf("%s causes fast heartbeats for %v, want %v", c.name, got, c.want)
			}
			p.enableFastHeartbeats(window)
			if b.isFast() == c.nonvoter {
				t.Errorf("%s gets fast heartbeats: %v", c.name, b.isFast())
			}
		})
	}
}
