package cluster

import (
	"context"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

// simNetwork is an in-memory network of hosts, which are identified by IP address. It blocks only on channels and timers,
// so simulated time can advance.
//
// Each direction between two hosts is open, held or refused. A held link is a black hole: packets are dropped, and TCP
// data arrives later, in order, when the link reopens. A refused link resets existing connections and rejects new ones.
type simNetwork struct {
	// mu guards all links, hosts and data in flight. It is never held while blocking.
	mu    sync.Mutex
	rng   *rand.Rand
	hosts map[string]*simHost
	links map[[2]string]*link
	conns map[*simConn]bool
	// distance is added to every delay between two hosts.
	distance time.Duration
	// sent counts gossip packets and writes to connections.
	sent int
	// changed is closed, and replaced, whenever a link or a host changes.
	changed chan struct{}
}

// link is one direction between two hosts.
type link struct {
	held, refused bool
	// slow is added to every delay.
	slow time.Duration
}

// simHost is one boot of a machine. A later simHost may reuse its address.
type simHost struct {
	net       *simNetwork
	ip        string
	listeners map[string]*simListener // by port, guarded by simNetwork.mu
	// ports counts the ephemeral ports that were assigned.
	ports int
	// dead means killed or powered off. silent means powered off, so that peers receive no reset.
	dead, silent, paused bool // guarded by simNetwork.mu
}

func newSimNetwork(seed uint64) *simNetwork {
	return &simNetwork{rng: rand.New(rand.NewPCG(seed, 7)), hosts: map[string]*simHost{}, links: map[[2]string]*link{},
		conns: map[*simConn]bool{}, changed: make(chan struct{})}
}

// boot creates a host at an address.
func (w *simNetwork) boot(ip string) *simHost {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := &simHost{net: w, ip: ip, listeners: map[string]*simListener{}}
	w.hosts[ip] = h
	w.notify()
	return h
}

// end removes the host from the network. Its peers receive a reset, unless silent is set.
func (h *simHost) end(silent bool) {
	w := h.net
	w.mu.Lock()
	defer w.mu.Unlock()
	h.dead, h.silent = true, silent
	for c := range w.conns {
		if c.host != h {
			continue
		}
		c.fail(syscall.ECONNRESET)
		if !silent {
			c.out.push(segment{end: syscall.ECONNRESET})
		}
	}
	w.notify()
}

// step delays each step of a snapshot install, so that faults occur between steps.
func (h *simHost) step(string) error {
	h.net.mu.Lock()
	d := time.Duration(h.net.rng.Int64N(int64(60 * time.Millisecond)))
	h.net.mu.Unlock()
	time.Sleep(d)
	return nil
}

// pause holds the host's traffic until resume is called.
func (h *simHost) pause()  { h.setPaused(true) }
func (h *simHost) resume() { h.setPaused(false) }

func (h *simHost) setPaused(p bool) {
	w := h.net
	w.mu.Lock()
	defer w.mu.Unlock()
	h.paused = p
	w.release(func() time.Duration { return 0 })
}

// set changes the given links, and releases data that is no longer held.
func (w *simNetwork) set(pairs [][2]string, change func(*link)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range pairs {
		l := w.link(p[0], p[1])
		change(l)
		if l.refused {
			for c := range w.conns {
				if c.host.ip == p[0] && c.peer.host.ip == p[1] || c.host.ip == p[1] && c.peer.host.ip == p[0] {
					c.fail(syscall.ECONNRESET)
				}
			}
		}
	}
	// TCP has backed off while its segments were lost.
	w.release(func() time.Duration { return time.Duration(w.rng.Int64N(int64(time.Second))) })
}

// reset breaks the connections between a and b, or all connections of a if b is empty.
func (w *simNetwork) reset(a, b string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.conns {
		if c.host.ip == a && (b == "" || c.peer.host.ip == b) {
			c.fail(syscall.ECONNRESET)
			c.peer.fail(syscall.ECONNRESET)
		}
	}
}

// heal opens every link.
func (w *simNetwork) heal() {
	w.mu.Lock()
	var all [][2]string
	for p := range w.links {
		all = append(all, p)
	}
	w.mu.Unlock()
	w.set(all, func(l *link) { *l = link{} })
}

func (w *simNetwork) link(from, to string) *link {
	l := w.links[[2]string{from, to}]
	if l == nil {
		l = &link{}
		w.links[[2]string{from, to}] = l
	}
	return l
}

// holds reports whether traffic from one host to the other is held.
func (w *simNetwork) holds(from, to *simHost) bool {
	return from.paused || to.paused || from != to && w.link(from.ip, to.ip).held
}

// release schedules the arrival of data that is no longer held.
func (w *simNetwork) release(backoff func() time.Duration) {
	for c := range w.conns {
		if !w.holds(c.host, c.peer.host) {
			c.out.release(time.Now().Add(backoff()))
		}
	}
	w.notify()
}

// releaseReplies delivers the held data that from has sent on connections that to has dialed. The link remains held.
func (w *simNetwork) releaseReplies(from, to string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.conns {
		if c.host.ip == from && c.peer.host.ip == to && c.peer.dialled {
			c.out.release(time.Now())
		}
	}
}

func (w *simNetwork) notify() {
	close(w.changed)
	w.changed = make(chan struct{})
}

// delay returns a random one-way latency between two hosts.
func (w *simNetwork) delay(from, to string) time.Duration {
	d := 100*time.Microsecond + time.Duration(w.rng.Int64N(int64(300*time.Microsecond)))
	if from != to {
		d += w.distance + w.link(from, to).slow
	}
	return d
}

// listen opens a port on the host.
func (h *simHost) listen(addr string) (*simListener, error) {
	tcp, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, err
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	_, port, _ := net.SplitHostPort(addr)
	if port == "0" {
		h.ports++
		port, tcp.Port = strconv.Itoa(20000+h.ports), 20000+h.ports
	}
	if h.listeners[port] != nil || tcp.IP.String() != h.ip {
		return nil, syscall.EADDRINUSE
	}
	l := &simListener{host: h, port: port, addr: tcp, conns: make(chan net.Conn, 64), closed: make(chan struct{})}
	h.listeners[port] = l
	return l, nil
}

// open implements Config.listen.
func (h *simHost) open(_ context.Context, addr string) (net.Listener, error) { return h.listen(addr) }

// dial connects to addr. It blocks while the link is held.
func (h *simHost) dial(ctx context.Context, addr string) (net.Conn, error) {
	ip, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	for {
		c, wait, changed, err := h.connect(ip, port)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "sim", Err: err}
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-changed:
			timer.Stop()
		case <-ctx.Done():
			timer.Stop()
			return nil, ctx.Err()
		}
		if c != nil {
			return c, nil
		}
	}
}

// connect returns a new connection, or the time to wait before the next attempt.
func (h *simHost) connect(ip, port string) (*simConn, time.Duration, <-chan struct{}, error) {
	w := h.net
	w.mu.Lock()
	defer w.mu.Unlock()
	to := w.hosts[ip]
	switch {
	case h.dead:
		return nil, 0, nil, syscall.ENETDOWN
	case to == nil || to.dead && to.silent || w.holds(h, to) || w.holds(to, h):
		return nil, time.Hour, w.changed, nil
	case w.link(h.ip, ip).refused || w.link(ip, h.ip).refused || to.dead || to.listeners[port] == nil:
		return nil, 0, nil, syscall.ECONNREFUSED
	}
	l := to.listeners[port]
	local := &net.TCPAddr{IP: net.ParseIP(h.ip), Port: 40000 + len(w.conns)%20000}
	a := &simConn{host: h, local: local, remote: l.addr, dialled: true, readBy: newDeadline()}
	b := &simConn{host: to, local: l.addr, remote: local, readBy: newDeadline()}
	ab, ba := &pipe{from: h, to: to, wake: make(chan struct{}, 1)}, &pipe{from: to, to: h, wake: make(chan struct{}, 1)}
	a.peer, a.out, a.in, b.peer, b.out, b.in = b, ab, ba, a, ba, ab
	select {
	case l.conns <- b:
	default:
		return nil, 0, nil, syscall.ECONNREFUSED
	}
	w.conns[a], w.conns[b] = true, true
	return a, w.delay(h.ip, ip) + w.delay(ip, h.ip), nil, nil
}

// simListener is a listening port.
type simListener struct {
	host  *simHost
	port  string
	addr  *net.TCPAddr
	conns chan net.Conn
	// packets receives the port's datagrams. It is nil without gossip, and guarded by simNetwork.mu.
	packets chan *memberlist.Packet
	closed  chan struct{}
	once    sync.Once
}

func (l *simListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *simListener) Close() error {
	err := net.ErrClosed
	l.once.Do(func() {
		err = nil
		l.host.net.mu.Lock()
		defer l.host.net.mu.Unlock()
		delete(l.host.listeners, l.port)
		close(l.closed)
	})
	return err
}

func (l *simListener) Addr() net.Addr { return l.addr }
