package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"
)

// withClockOffset adds an adjustable offset to the clock with which nodes issue and verify certificates.
func withClockOffset(ahead *atomic.Int64) func(int, *Config) {
	return func(_ int, c *Config) {
		c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	}
}

const days = 24 * time.Hour

// awaitValidFor waits until the certificates of all connections remain valid for at least left, by the nodes' clocks.
func awaitValidFor(t testing.TB, nodes []*testNode, left time.Duration) {
	t.Helper()
	eventually(t, fmt.Sprintf("all connections show certificates that last %v more", left), func() error {
		for _, n := range nodes {
			all := n.host.Standing()
			if len(all) == 0 {
				return errors.New("no connections")
			}
			for _, s := range all {
				if now := n.cfg.Now(); s.Expires.Sub(now) < left {
					return fmt.Errorf("node %s: one with %s ends in %v", n.id, s.Peer, s.Expires.Sub(now))
				}
			}
		}
		return nil
	})
}

// TestCertificatesAreRenewedOnOpenConnections verifies renewal under load. Connections are not redialed on their own, so a
// certificate that is not replaced after two thirds of its lifetime would expire in use.
func TestCertificatesAreRenewedOnOpenConnections(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		ahead := new(atomic.Int64)
		nodes, _ := formWith(t, 3, &testMark{}, withClockOffset(ahead), func(*Node) {})
		stop := load(t, nodes)
		awaitValidFor(t, nodes, 29*days)
		ahead.Store(int64(19 * days))
		for _, n := range nodes {
			if at, err := n.trust.Expires(); err != nil || at.Sub(n.cfg.Now()) > 12*days {
				t.Errorf("renewed before two thirds of its life: %v, %v", at, err)
			}
		}
		ahead.Store(int64(21 * days))
		awaitValidFor(t, nodes, 29*days)
		ahead.Store(int64(42 * days))
		awaitValidFor(t, nodes, 29*days)
		stop()
	})
}

// TestPeerCertificateIsRefreshedBeforeExpiry covers the node that renews first. It reconnects to peers that still have old
// certificates, and nothing changes locally when they renew.
func TestPeerCertificateIsRefreshedBeforeExpiry(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		var ahead [3]atomic.Int64
		nodes, _ := formWith(t, 3, &testMark{}, func(i int, c *Config) { withClockOffset(&ahead[i])(i, c) }, func(*Node) {})
		awaitValidFor(t, nodes, 29*days)
		first, began := nodes[0], time.Now()
		for i := range ahead {
			ahead[i].Store(int64(19 * days))
		}
		ahead[0].Store(int64(21 * days)) // a clock may be days ahead
		eventually(t, "the first shows the others its new leaf", func() error {
			for _, n := range nodes[1:] {
				for _, s := range n.host.Standing() {
					if s.Accepted && s.Peer == first.id && s.Expires.Sub(began) < 40*days {
						return fmt.Errorf("node %s has one that ends in %v", n.id, s.Expires.Sub(began))
					}
				}
			}
			return nil
		})
		ahead[1].Store(int64(21 * days))
		ahead[2].Store(int64(21 * days))
		for _, n := range nodes[1:] {
			if at, err := n.trust.Expires(); err != nil || at.Sub(began) < 40*days { // Expires triggers the renewal
				t.Fatalf("node %s has not renewed its leaf: %v, %v", n.id, at, err)
			}
		}
		for i := range ahead {
			ahead[i].Store(int64(25 * days)) // the old certificates have five days left
		}
		awaitValidFor(t, nodes, 20*days)
	})
}

// TestNodeReturnsAfterCertificatesExpired verifies that expired certificates do not prevent a node from returning, because each
// node signs its own.
func TestNodeReturnsAfterCertificatesExpired(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		ahead := new(atomic.Int64)
		nodes, _ := formWith(t, 3, &testMark{}, withClockOffset(ahead), func(*Node) {})
		down := nodes[2]
		cfg := down.cfg
		down.halt(t)
		ahead.Store(int64(400 * days)) // the certificates of the other nodes' connections expire too
		_, gossip := nodes[0].Addresses()
		cfg.Join = []string{gossip}
		back, err := tryStart(t, cfg)
		if err != nil {
			t.Fatal(err)
		}
		nodes[2] = back
		awaitVoters(t, nodes)
		awaitValidFor(t, nodes, 29*days)
		mustWrite(t, back, putNode("back", "a:1"))
	})
}
