package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	maxConns    = 1024            // per line, including held ones; more wait in the kernel's backlog, and then their SYNs are ignored
	dialTimeout = 5 * time.Second // for connecting to the target
)

// Line is a TCP proxy that forwards all connections to one target and can inject faults.
type Line struct {
	listener *net.TCPListener
	stop     context.CancelFunc
	group    sync.WaitGroup
	slots    chan struct{} // semaphore that limits connections

	mu     sync.Mutex // guards the fields below and state.cuts
	target string
	state  *state
	links  map[*link]struct{}
	closed bool

	count     counters
	roundTrip atomic.Int64 // a time.Duration
}

type counters struct {
	accepted, held, resets, unreachable atomic.Int64
	bytes, cuts                         [2]atomic.Int64
}

// Counts holds a line's statistics since it was opened.
type Counts struct {
	Accepted    int64 // connections accepted
	Open        int64 // connections currently open
	Held        int64 // new connections that arrived during a black hole
	Resets      int64 // connections ended by Mode.Reset
	Unreachable int64 // connections reset because the target was unreachable
	Up, Down    int64 // bytes delivered
	CutUp       int64 // connections cut by Flow.CutAfter, for each direction
	CutDown     int64
}

// OpenLine listens on an address, whose port may be 0, and forwards connections to target.
func OpenLine(listen, target string) (*Line, error) {
	ctx, stop := context.WithCancel(context.Background())
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", listen)
	if err != nil {
		stop()
		return nil, fmt.Errorf("open line to %s: %w", target, err)
	}
	l := &Line{
		listener: listener.(*net.TCPListener), stop: stop, target: target, state: newState(Mode{}),
		links: map[*link]struct{}{}, slots: make(chan struct{}, maxConns),
	}
	l.group.Go(func() { l.accept(ctx) })
	return l, nil
}

// Addr returns the address to dial instead of the target.
func (l *Line) Addr() string { return l.listener.Addr().String() }

// Target returns the address that the line forwards to.
func (l *Line) Target() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.target
}

// Aim changes the target for new connections.
func (l *Line) Aim(target string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.target = target
}

// Set applies a mode to both open and new connections.
func (l *Line) Set(m Mode) {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.state.changed)
	l.state = newState(m)
	if !m.Reset {
		return
	}
	for k := range l.links {
		l.count.resets.Add(1)
		k.reset()
	}
}

// SetRoundTrip gives the line a latency that lasts in every mode. The delay of a mode is added to it.
func (l *Line) SetRoundTrip(d time.Duration) { l.roundTrip.Store(int64(d)) }

// Mode returns the current mode.
func (l *Line) Mode() Mode { return l.currentState().mode }

// Counts returns the line's statistics.
func (l *Line) Counts() Counts {
	l.mu.Lock()
	open := len(l.links)
	l.mu.Unlock()
	c := &l.count
	return Counts{
		Accepted: c.accepted.Load(), Open: int64(open), Held: c.held.Load(), Resets: c.resets.Load(), Unreachable: c.unreachable.Load(),
		Up: c.bytes[Up].Load(), Down: c.bytes[Down].Load(), CutUp: c.cuts[Up].Load(), CutDown: c.cuts[Down].Load(),
	}
}

// Close resets all connections and waits for the line's goroutines to exit.
func (l *Line) Close() error {
	l.stop()
	err := l.listener.Close()
	l.mu.Lock()
	l.closed = true
	for k := range l.links {
		k.reset()
	}
	l.mu.Unlock()
	l.group.Wait()
	if err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("close line to %s: %w", l.target, err)
	}
	return nil
}

func (l *Line) currentState() *state {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state
}

func (l *Line) accept(ctx context.Context) {
	for {
		select {
		case l.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		conn, err := l.listener.AcceptTCP()
		if err != nil {
			if ctx.Err() == nil && !errors.Is(err, net.ErrClosed) { // for example, out of file descriptors
				<-l.slots
				sleep(ctx, 10*time.Millisecond)
				continue
			}
			return
		}
		l.count.accepted.Add(1)
		l.group.Go(func() {
			defer func() { <-l.slots }()
			l.serveConn(ctx, conn)
		})
	}
}

// serveConn proxies one connection until it ends.
func (l *Line) serveConn(ctx context.Context, client *net.TCPConn) {
	defer closeConn(client)
	if !l.admit(ctx, client) {
		return
	}
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	conn, err := (&net.Dialer{}).DialContext(dialing, "tcp", l.Target())
	cancel()
	if err != nil { // reset, as the target's kernel would
		l.count.unreachable.Add(1)
		reset(client)
		return
	}
	server := conn.(*net.TCPConn)
	defer closeConn(server)
	linked, stop := context.WithCancel(ctx)
	defer stop()
	k := &link{line: l, client: client, server: server, stop: stop}
	if !l.addLink(k) {
		k.reset()
		return
	}
	defer l.removeLink(k)
	k.run(linked)
}

// admit holds a new connection while the upstream direction is black-holed. It returns false if the connection was reset
// or abandoned, or the line was closed.
func (l *Line) admit(ctx context.Context, client *net.TCPConn) bool {
	for held := false; ; held = true {
		s := l.currentState()
		if s.mode.Reset {
			l.count.resets.Add(1)
			reset(client)
			return false
		}
		if !s.mode.Up.Hole {
			return true
		}
		if !held {
			l.count.held.Add(1)
		}
		poll := time.NewTimer(time.Second)
		select {
		case <-s.changed:
		case <-ctx.Done():
		case <-poll.C:
		}
		poll.Stop()
		// A client that gave up would send no more SYNs, so its data must not reach the target after the line heals.
		if ctx.Err() != nil || isPeerClosed(client) {
			return false
		}
	}
}

func (l *Line) addLink(k *link) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	if l.state.mode.Reset {
		l.count.resets.Add(1)
		return false
	}
	l.links[k] = struct{}{}
	return true
}

func (l *Line) removeLink(k *link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.links, k)
}

// claimCut counts a cut and returns true, unless the mode's limit on cuts has been reached.
func (l *Line) claimCut(s *state, way Way) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if most := s.mode.flow(way).Cuts; most > 0 && s.cuts[way] >= most {
		return false
	}
	s.cuts[way]++
	l.count.cuts[way].Add(1)
	return true
}

// reset closes a connection with an RST.
func reset(conn *net.TCPConn) {
	_ = conn.SetLinger(0) // fails if the connection is already closed
	closeConn(conn)
}

// closeConn closes a connection, which may already be closed.
func closeConn(conn *net.TCPConn) { _ = conn.Close() }

// isPeerClosed reports, without reading, whether the peer has closed the connection.
func isPeerClosed(conn *net.TCPConn) bool {
	raw, err := conn.SyscallConn()
	if err != nil {
		return true
	}
	closed := false
	err = raw.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, err := unix.Poll(fds, 0)
		closed = err == nil && n > 0
	})
	return err != nil || closed
}

// sleep waits for d or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
