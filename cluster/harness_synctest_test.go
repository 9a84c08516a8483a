package cluster

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// bubble is a test that runs in simulated time (testing/synctest), so the machine's load does not affect it. Only the
// network and the clock are simulated, and time advances when all goroutines are blocked. testConfig and startWith place
// all nodes on one simulated host.
//
// Wait on channels inside a bubble. It deadlocks if a goroutine waits for a mutex whose holder is waiting for time to
// pass.
type bubble struct {
	*testing.T
	host *simHost
}

// simulated runs a test in a bubble.
func simulated(t *testing.T, test func(t testing.TB)) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	synctest.Test(t, func(t *testing.T) {
		// The cluster's certificates are valid from 2020, and the bubble's clock starts in 2000.
		time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
		t.Cleanup(func() { time.Sleep(2 * time.Minute) }) // let memberlist's probes and gRPC's connections time out
		test(&bubble{T: t, host: newSimNetwork(1).boot("127.0.0.1")})
	})
}

// TempDir returns a directory in memory, if the machine has /dev/shm.
func (b *bubble) TempDir() string { return simFolder(b.T) }

// place configures a node to use the bubble's host.
func (b *bubble) place(c *Config) {
	c.listen, c.packets = b.host.open, b.host.openPackets
	if c.Dial == nil {
		c.Dial = b.host.dial
	}
}

// dialOf returns the dial function of the test's network, real or simulated.
func dialOf(t testing.TB) func(context.Context, string) (net.Conn, error) {
	if b, simulated := t.(*bubble); simulated {
		return b.host.dial
	}
	return func(ctx context.Context, to string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", to)
	}
}

// listen opens a free port on the test's network, and closes it when the test ends.
func listen(t testing.TB) net.Listener {
	t.Helper()
	open := new(net.ListenConfig).Listen
	if b, simulated := t.(*bubble); simulated {
		open = func(ctx context.Context, _, addr string) (net.Listener, error) { return b.host.open(ctx, addr) }
	}
	l, err := open(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() }) // it may be closed already
	return l
}
