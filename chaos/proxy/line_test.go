package proxy

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/pontoon-registry/pontoon/blobs/testport"
)

// waitTimeout is how long a test waits for an expected event. It is far longer than a busy machine needs.
const waitTimeout = 20 * time.Second

// quietPeriod is how long a test waits to confirm that an event does not occur.
const quietPeriod = 150 * time.Millisecond

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// server starts a TCP server that passes each connection to serve, and returns its address. Connections are closed on
// cleanup.
func server(t *testing.T, serve func(*net.TCPConn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var group sync.WaitGroup
	var mu sync.Mutex
	var conns []net.Conn
	group.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			mu.Lock()
			conns = append(conns, conn)
			mu.Unlock()
			group.Go(func() { serve(conn.(*net.TCPConn)) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		mu.Lock()
		for _, c := range conns {
			c.Close()
		}
		mu.Unlock()
		group.Wait()
	})
	return l.Addr().String()
}

// echo starts a server that echoes data and half-closes when the client does.
func echo(t *testing.T) string {
	return server(t, func(c *net.TCPConn) {
		_, _ = io.Copy(c, c) // tests cause resets on purpose
		_ = c.CloseWrite()
	})
}

func openLine(t *testing.T, target string) *Line {
	t.Helper()
	l, err := OpenLine("127.0.0.1:0", target)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

func dial(t *testing.T, l *Line) *net.TCPConn {
	t.Helper()
	c, err := net.DialTimeout("tcp", l.Addr(), waitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.(*net.TCPConn)
}

// dialReset dials a line and expects a reset, which may arrive before the dial returns.
func dialReset(t *testing.T, l *Line) {
	t.Helper()
	c, err := net.DialTimeout("tcp", l.Addr(), waitTimeout)
	if errors.Is(err, syscall.ECONNRESET) {
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	expectEnd(t, c, syscall.ECONNRESET)
}

func sendText(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatalf("send %.20q: %v", text, err)
	}
}

// expectText reads from a connection and checks the data.
func expectText(t *testing.T, c net.Conn, want string) {
	t.Helper()
	if err := c.SetReadDeadline(time.Now().Add(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(want))
	if n, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("received %.40q, %v; want %.40q", got[:n], err, want)
	}
}

// expectSilence checks that no data arrives for a while and that the connection stays open.
func expectSilence(t *testing.T, c net.Conn) {
	t.Helper()
	if err := c.SetReadDeadline(time.Now().Add(quietPeriod)); err != nil {
		t.Fatal(err)
	}
	if n, err := c.Read(make([]byte, 1)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("received %d bytes, %v; want no data", n, err)
	}
}

// expectEnd drains a connection and checks the error that ends it. A nil error means a normal close.
func expectEnd(t *testing.T, c net.Conn, how error) {
	t.Helper()
	if err := c.SetReadDeadline(time.Now().Add(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	_, err := io.Copy(io.Discard, c)
	if !errors.Is(err, how) {
		t.Fatalf("the connection ended with %v, want %v", err, how)
	}
}

func waitUntil(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v for %s", waitTimeout, what)
		}
	}
}

func TestPassModeForwardsUnchanged(t *testing.T) {
	l := openLine(t, echo(t))
	c := dial(t, l)
	text := strings.Repeat("0123456789abcdef", 200_000) // far more than the queues hold
	var group sync.WaitGroup
	group.Go(func() {
		if _, err := io.WriteString(c, text); err != nil {
			t.Error(err)
		}
		if err := c.CloseWrite(); err != nil {
			t.Error(err)
		}
	})
	expectText(t, c, text)
	group.Wait()
	expectEnd(t, c, nil) // the half-close reached the target, and the target's came back
	if got := l.Counts(); got.Accepted != 1 || got.Up != int64(len(text)) || got.Down != int64(len(text)) {
		t.Errorf("counted %+v", got)
	}
	waitUntil(t, "the connection to be forgotten", func() bool { return l.Counts().Open == 0 })
}

func TestResetIsForwarded(t *testing.T) {
	ended := make(chan error, 1)
	l := openLine(t, server(t, func(c *net.TCPConn) {
		_, err := io.Copy(io.Discard, c)
		ended <- err
	}))
	c := dial(t, l)
	sendText(t, c, "hello")
	waitUntil(t, "the bytes to pass", func() bool { return l.Counts().Up == 5 })
	reset(c)
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the target got %v, want a reset", err)
	}
}

func TestBlackHoleNeitherForwardsNorCloses(t *testing.T) {
	l := openLine(t, echo(t))
	c := dial(t, l)
	sendText(t, c, "before")
	expectText(t, c, "before")
	l.Set(Hole())
	sendText(t, c, "during")
	expectSilence(t, c)
	late := dial(t, l) // a new connection is accepted but receives nothing
	sendText(t, late, "late")
	waitUntil(t, "it to be held", func() bool { return l.Counts().Held == 1 })
	expectSilence(t, late)
	l.Set(Mode{})
	expectText(t, c, "during")
	expectText(t, late, "late")
	if got := l.Counts().Held; got != 1 {
		t.Errorf("held %d connections, want 1", got)
	}
}

// TestHoleHidesAReset verifies that a reset does not cross a black hole until the line heals.
func TestHoleHidesAReset(t *testing.T) {
	ended := make(chan error, 1)
	l := openLine(t, server(t, func(c *net.TCPConn) {
		_, err := io.Copy(io.Discard, c)
		ended <- err
	}))
	c := dial(t, l)
	waitUntil(t, "the connection", func() bool { return l.Counts().Open == 1 })
	l.Set(Hole())
	reset(c)
	select {
	case err := <-ended:
		t.Fatalf("the client's close reached the target through a black hole: %v", err)
	case <-time.After(quietPeriod):
	}
	l.Set(Mode{})
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("after the black hole the target got %v, want a reset", err)
	}
}

func TestDialAbortedInBlackHoleIsNotForwarded(t *testing.T) {
	reached := make(chan struct{}, 10)
	l := openLine(t, server(t, func(c *net.TCPConn) { reached <- struct{}{}; _, _ = io.Copy(c, c) }))
	l.Set(Hole())
	gaveUp, stays := dial(t, l), dial(t, l)
	waitUntil(t, "both to be held", func() bool { return l.Counts().Held == 2 })
	if err := gaveUp.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the line to acknowledge the close", func() bool { return acknowledged(t, gaveUp) })
	gaveUp.Close()
	l.Set(Mode{})
	sendText(t, stays, "still here")
	expectText(t, stays, "still here")
	if len(reached) != 1 {
		t.Errorf("%d connections reached the target, want 1", len(reached))
	}
}

// acknowledged reports whether the peer's kernel has acknowledged the connection's FIN, which can take a moment under
// load.
func acknowledged(t *testing.T, c *net.TCPConn) bool {
	t.Helper()
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var info *unix.TCPInfo
	if ended := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }); ended != nil || err != nil {
		t.Fatal(ended, err)
	}
	return info.State == unix.BPF_TCP_FIN_WAIT2
}

func TestOneWayForwarding(t *testing.T) {
	heard := make(chan string, 10)
	l := openLine(t, server(t, func(c *net.TCPConn) {
		buf := make([]byte, 100)
		for {
			n, err := c.Read(buf)
			if err != nil {
				return
			}
			heard <- string(buf[:n])
			if _, err := c.Write(buf[:n]); err != nil {
				return
			}
		}
	}))
	c := dial(t, l)
	sendText(t, c, "1")
	<-heard
	expectText(t, c, "1")
	l.Set(OneWay(Up)) // requests arrive, responses do not
	sendText(t, c, "2")
	if got := <-heard; got != "2" {
		t.Errorf("the target received %q", got)
	}
	expectSilence(t, c)
	l.Set(OneWay(Down)) // responses arrive, requests do not
	expectText(t, c, "2")
	sendText(t, c, "3")
	expectSilence(t, c)
	if len(heard) != 0 {
		t.Errorf("the target received %q through a black hole", <-heard)
	}
	l.Set(Mode{})
	expectText(t, c, "3")
}

func TestDelayAppliesToAllBytesInOrder(t *testing.T) {
	const delay, jitter = 60 * time.Millisecond, 40 * time.Millisecond
	l := openLine(t, echo(t))
	c := dial(t, l)
	sendText(t, c, "quick")
	expectText(t, c, "quick")
	l.Set(Slow(delay, jitter))
	began := time.Now()
	var sent strings.Builder
	for i := range 50 {
		text := strings.Repeat(string(rune('a'+i%26)), 1+i)
		sendText(t, c, text)
		sent.WriteString(text)
	}
	expectText(t, c, sent.String())
	if took := time.Since(began); took < 2*(delay-jitter) {
		t.Errorf("a round trip took %v, want at least %v", took, 2*(delay-jitter))
	}
}

func TestALongDelayEndsWithItsMode(t *testing.T) {
	l := openLine(t, echo(t))
	c := dial(t, l)
	sendText(t, c, "x")
	expectText(t, c, "x")
	l.Set(Slow(time.Hour, 0))
	sendText(t, c, "held")
	expectSilence(t, c)
	l.Set(Mode{})
	expectText(t, c, "held")
}

func TestBandwidthIsLimited(t *testing.T) {
	const size, per = 200_000, 400_000
	l := openLine(t, echo(t))
	l.Set(Mode{Down: Flow{Rate: per}})
	c := dial(t, l)
	began := time.Now()
	sendText(t, c, strings.Repeat("x", size))
	expectText(t, c, strings.Repeat("x", size))
	// The limiter's burst lets the first chunk through immediately.
	if took, least := time.Since(began), time.Second*(size-2*chunkSize)/per; took < least {
		t.Errorf("%d bytes took %v at %d per second, want at least %v", size, took, per, least)
	}
}

// TestALimitEndsWithItsMode verifies that removing a bandwidth limit releases the data that is waiting for it.
func TestALimitEndsWithItsMode(t *testing.T) {
	l := openLine(t, echo(t))
	l.Set(Narrow(1))
	c := dial(t, l)
	sendText(t, c, strings.Repeat("x", 3*chunkSize))
	waitUntil(t, "the first piece", func() bool { return l.Counts().Up > 0 })
	l.Set(Mode{})
	expectText(t, c, strings.Repeat("x", 3*chunkSize))
}

func TestResetAbortsAllConnections(t *testing.T) {
	ended := make(chan error, 1)
	l := openLine(t, server(t, func(c *net.TCPConn) {
		_, err := io.Copy(io.Discard, c)
		ended <- err
	}))
	c := dial(t, l)
	sendText(t, c, "hello")
	waitUntil(t, "the bytes to pass", func() bool { return l.Counts().Up == 5 })
	l.Set(Mode{Reset: true})
	expectEnd(t, c, syscall.ECONNRESET)
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the target got %v, want a reset", err)
	}
	dialReset(t, l)
	if got := l.Counts().Resets; got != 2 {
		t.Errorf("counted %d resets, want 2", got)
	}
}

func TestHalfCloseEndsOneWayOnly(t *testing.T) {
	ended := make(chan struct{})
	l := openLine(t, server(t, func(c *net.TCPConn) {
		_, _ = io.Copy(io.Discard, c)
		close(ended)
		_, _ = io.WriteString(c, "I still speak")
	}))
	c := dial(t, l)
	sendText(t, c, "hello")
	waitUntil(t, "the bytes to pass", func() bool { return l.Counts().Up == 5 })
	l.Set(HalfClose(Up))
	<-ended // although the dialer has not closed anything
	expectText(t, c, "I still speak")
	sendText(t, c, "nobody hears this, and it does no harm")
}

func TestTheFirstLargeConnectionsAreCut(t *testing.T) {
	const size = 100_000
	l := openLine(t, server(t, func(c *net.TCPConn) {
		_, _ = io.WriteString(c, strings.Repeat("x", size)) // the connection is cut on purpose
		c.Close()
	}))
	l.Set(Mode{Up: Flow{CutAfter: size / 2, Cuts: 2}, Down: Flow{CutAfter: size / 2, Cuts: 2}})
	for i := range 4 {
		c := dial(t, l)
		if err := c.SetReadDeadline(time.Now().Add(waitTimeout)); err != nil {
			t.Fatal(err)
		}
		n, _ := io.Copy(io.Discard, c)
		c.Close()
		want := int64(size)
		if i < 2 {
			want /= 2
		}
		if n != want {
			t.Errorf("connection %d carried %d bytes, want %d", i, n, want)
		}
	}
	if got := l.Counts(); got.CutUp != 0 || got.CutDown != 2 {
		t.Errorf("cut %d connections up and %d down, want 0 and 2", got.CutUp, got.CutDown)
	}
}

func TestUnreachableTargetCausesReset(t *testing.T) {
	l := openLine(t, testport.Borrow(t)) // nothing listens there
	dialReset(t, l)
	l.Aim(echo(t))
	c := dial(t, l)
	sendText(t, c, "elsewhere")
	expectText(t, c, "elsewhere")
	if got := l.Counts().Unreachable; got != 1 {
		t.Errorf("counted %d connections without a target, want 1", got)
	}
}

// TestCloseAbortsConnections verifies that Close ends connections in every mode that can block. TestMain checks for
// leaked goroutines.
func TestCloseAbortsConnections(t *testing.T) {
	for name, mode := range map[string]Mode{
		"pass": {}, "hole": Hole(), "slow": Slow(time.Hour, 0), "narrow": Narrow(1), "half closed": HalfClose(Down),
	} {
		t.Run(name, func(t *testing.T) {
			l := openLine(t, echo(t))
			c := dial(t, l)
			sendText(t, c, "x")
			expectText(t, c, "x")
			l.Set(mode)
			held := dial(t, l)
			sendText(t, held, "y")
			sendText(t, c, strings.Repeat("z", 5*chunkSize))
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			for _, conn := range []net.Conn{c, held} {
				if err := conn.SetReadDeadline(time.Now().Add(waitTimeout)); err != nil {
					t.Fatal(err)
				}
				if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
					t.Error("a connection stayed open after its line was closed")
				}
			}
			if err := l.Close(); err != nil {
				t.Errorf("closing again: %v", err)
			}
		})
	}
}
