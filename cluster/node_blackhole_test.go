package cluster

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"
)

// blackHoleNetwork can silently drop all traffic to and from a node, including on existing connections, as if its machine
// or cable had failed.
type blackHoleNetwork struct {
	dial     func(context.Context, string) (net.Conn, error)
	mu       sync.Mutex
	isolated map[string]bool
	// up is closed by heal.
	up chan struct{}
}

func newBlackHoleNetwork(t testing.TB) *blackHoleNetwork {
	return &blackHoleNetwork{dial: dialOf(t), isolated: map[string]bool{}, up: make(chan struct{})}
}

func (s *blackHoleNetwork) isolate(address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isolated[address] = true
}

func (s *blackHoleNetwork) heal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.isolated)
	close(s.up)
	s.up = make(chan struct{})
}

// blocked returns a channel that heal closes if any of the addresses is black-holed, and nil otherwise.
func (s *blackHoleNetwork) blocked(ends ...string) chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range ends {
		if s.isolated[e] {
			return s.up
		}
	}
	return nil
}

// dialer returns the dial function for the node whose address is *from.
func (s *blackHoleNetwork) dialer(from *string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, to string) (net.Conn, error) {
		if up := s.blocked(*from, to); up != nil {
			select { // an unanswered SYN
			case <-up:
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
		c, err := s.dial(ctx, to)
		if err != nil {
			return nil, err
		}
		return &blackHoleConn{Conn: c, s: s, ends: []string{*from, to}, closed: make(chan struct{})}, nil
	}
}

// blackHoleConn is a connection that drops data while either end is black-holed.
type blackHoleConn struct {
	net.Conn
	s      *blackHoleNetwork
	ends   []string
	once   sync.Once
	closed chan struct{}
}

func (c *blackHoleConn) Write(p []byte) (int, error) {
	if c.s.blocked(c.ends...) != nil {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *blackHoleConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if up := c.s.blocked(c.ends...); up != nil && err == nil {
		select { // this data and everything after it is lost
		case <-c.closed:
		case <-up:
		}
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *blackHoleConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// TestABlackHoledPeerCostsTheOthersNothing verifies that the leader keeps its quorum, that reads and writes continue, and that
// goroutines do not accumulate.
func TestABlackHoledPeerCostsTheOthersNothing(t *testing.T) {
	simulated(t, func(t testing.TB) {
		s := newBlackHoleNetwork(t)
		addresses := make([]*string, 3)
		nodes, _ := formWith(t, 3, &testMark{}, func(i int, c *Config) {
			addresses[i] = new(string)
			c.Dial = s.dialer(addresses[i])
		}, func(n *Node) {
			for _, a := range addresses {
				if a != nil && *a == "" {
					*a = n.advertise
				}
			}
		})
		leader, followers := leaderOf(t, nodes)
		isolated, other := followers[0], followers[1]
		stop := load(t, []*testNode{leader, other})
		before := runtime.NumGoroutine()
		s.isolate(isolated.advertise)
		most := 0
		for end := time.Now().Add(12 * time.Second); time.Now().Before(end); {
			most = max(most, runtime.NumGoroutine())
			<-time.After(20 * time.Millisecond)
		}
		if n := stop(); n < 20 {
			t.Errorf("only %d requests in 12 s beside a peer that swallows all", n)
		}
		// Leaking a call or dial per append or heartbeat would add thousands of goroutines in twelve seconds.
		if most > before+300 {
			t.Errorf("%d goroutines before, %d while the peer was out of reach", before, most)
		}
		s.heal()
		eventually(t, "the peer is back", func() error { return isolated.Ready(t.Context()) })
		eventually(t, "the states are the same", func() error {
			a, hash := leader.State()
			b, theirs := isolated.State()
			if a != b || string(hash) != string(theirs) {
				return fmt.Errorf("%d %x, %d %x", a, hash, b, theirs)
			}
			return nil
		})
	})
}
