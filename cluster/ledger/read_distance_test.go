package ledger

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// delayedCluster has three voters, of which "a" leads term 1. Each reads its response when a request is sent, and delivers it
// after the delay.
type delayedCluster struct {
	clusterv1.NodeServiceClient
	delay, calls, inFlight atomic.Int64
	// index is the leader's read index, and term is the term of the other voters.
	index, term atomic.Uint64
}

func (c *delayedCluster) travel(ctx context.Context) error {
	c.calls.Add(1)
	pace.Sleep(ctx, time.Duration(c.delay.Load()))
	return ctx.Err()
}

func (c *delayedCluster) ReadIndex(ctx context.Context, _ *clusterv1.ReadIndexRequest, _ ...grpc.CallOption) (*clusterv1.ReadIndexResponse, error) {
	c.inFlight.Add(1)
	defer c.inFlight.Add(-1)
	response := &clusterv1.ReadIndexResponse{Term: 1, Index: c.index.Load(), Voters: []string{"a", "b", "c"}}
	return response, c.travel(ctx)
}

func (c *delayedCluster) Term(ctx context.Context, _ *clusterv1.TermRequest, _ ...grpc.CallOption) (*clusterv1.TermResponse, error) {
	response := &clusterv1.TermResponse{Term: c.term.Load()}
	return response, c.travel(ctx)
}

// withBusyReader calls test with a non-voter on which a read has begun every millisecond for a second, and continues to.
func withBusyReader(t *testing.T, roundTrip time.Duration, test func(*testing.T, *reader, *delayedCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &delayedCluster{}
		c.delay.Store(int64(roundTrip))
		r := fakeReader("x", 1, "a", nil)
		r.Peer = func(string) (clusterv1.NodeServiceClient, error) { return c, nil }
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { _ = r.run(ctx) })
		running.Go(func() {
			for pace.Sleep(ctx, time.Millisecond) {
				r.join()
			}
		})
		time.Sleep(time.Second)
		test(t, r, c)
	})
}

func TestOverlappingRoundsShareNoResponses(t *testing.T) {
	withBusyReader(t, 150*time.Millisecond, func(t *testing.T, r *reader, c *delayedCluster) {
		if n := c.inFlight.Load(); n < 2 {
			t.Fatalf("%d rounds are in flight", n)
		}
		c.index.Store(7)
		if index, _, err := r.index(t.Context(), time.Now().Add(time.Second)); err != nil || index != 7 {
			t.Errorf("a read after write 7 got the index %d, %v", index, err)
		}
		c.term.Store(2)
		if _, _, err := r.index(t.Context(), time.Now().Add(time.Second)); err == nil {
			t.Error("a read after an election was confirmed with terms from before it")
		}
	})
}

func TestTheTermOfAFormerVoterDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &delayedCluster{}
		c.delay.Store(int64(time.Millisecond))
		c.term.Store(2)
		r := fakeReader("x", 1, "a", nil)
		r.lastVoters.Store(&[]string{"a", "former"})
		r.Peer = func(id string) (clusterv1.NodeServiceClient, error) {
			if id == "former" {
				return &fakePeer{term: 1}, nil
			}
			return c, nil
		}
		if _, err := r.round(t.Context()); err == nil {
			t.Error("a former voter confirmed a read")
		}
	})
}

func TestOverlappingRoundsAreLimited(t *testing.T) {
	withBusyReader(t, 80*time.Millisecond, func(t *testing.T, _ *reader, c *delayedCluster) {
		c.delay.Store(int64(time.Hour))
		time.Sleep(roundTimeout / 2)
		if n := c.inFlight.Load(); n != maxOverlap {
			t.Errorf("%d rounds wait for a silent leader, want %d", n, maxOverlap)
		}
		time.Sleep(3 * roundTimeout)
		if n := c.inFlight.Load(); n > 1 {
			t.Errorf("%d rounds are in flight after failures, want one", n)
		}
	})
}

func TestRoundsOverlapOnlyAtALastingDistance(t *testing.T) {
	const slow = 2 * distantFrom
	withBusyReader(t, time.Millisecond, func(t *testing.T, _ *reader, c *delayedCluster) {
		expectSequential := func(when string) {
			c.delay.Store(int64(slow))
			before := c.calls.Load()
			time.Sleep(100 * slow)
			if n := c.calls.Load() - before; n > 2*101 {
				t.Errorf("%s: %d requests in 100 round trips, want two in each", when, n)
			}
		}
		expectSequential("on a busy nearby node")
		time.Sleep(2 * distanceWindow)
		if n := c.inFlight.Load(); n < 2 {
			t.Errorf("%d rounds are in flight after the distance has grown", n)
		}
		c.delay.Store(int64(time.Millisecond))
		time.Sleep(slow)
		expectSequential("after the distance has shrunk")
	})
}
