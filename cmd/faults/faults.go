//go:build faults

package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/meta"
)

// Faults injects faults into a node on request. A nil *Faults injects none.
type Faults struct {
	log   *slog.Logger
	rules rules
	disks [2]slowDisk // log, state

	mu sync.Mutex // guards the fields below
	// routes maps a peer's advertised address to the address to dial.
	routes map[string]string
	conns  map[*routedConn]struct{}
	offset time.Duration
	// free overrides the free disk space unless it is nil.
	free *int64
	// ledger is the source of GET /events. It is nil until the node has opened its metadata store.
	ledger meta.Ledger

	server *http.Server
	done   chan error
}

const (
	logDisk = iota
	stateDisk
)

// Open starts the control API at the address in PONTOON_FAULTS. It returns nil if the variable is not set.
func Open(ctx context.Context, getenv func(string) string, log *slog.Logger) (*Faults, error) {
	addr := getenv("PONTOON_FAULTS")
	if addr == "" {
		return nil, nil
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil || !net.ParseIP(host).IsLoopback() {
		return nil, fmt.Errorf("PONTOON_FAULTS is %q, must be a loopback address with a port: %w",
			addr, cmp.Or(err, errors.New("anyone who can reach it can break this node")))
	}
	f := &Faults{log: log, conns: map[*routedConn]struct{}{}, done: make(chan error, 1)}
	f.rules.exit = f.exit
	setSDKClock(f.time)
	if set := getenv("PONTOON_FAULTS_SET"); set != "" {
		var s settings
		if err := decodeStrict([]byte(set), &s); err != nil {
			return nil, fmt.Errorf("PONTOON_FAULTS_SET: %w", err)
		}
		if err := f.set(s); err != nil {
			return nil, fmt.Errorf("PONTOON_FAULTS_SET: %w", err)
		}
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for faults: %w", err)
	}
	f.server = &http.Server{Handler: f.handler(), ReadHeaderTimeout: 10 * time.Second}
	go func() { f.done <- f.server.Serve(l) }()
	log.Warn("this node breaks on command; never use this binary for anything but tests", "control", addr)
	return f, nil
}

// Close stops the control API and releases all blocked calls.
func (f *Faults) Close() error {
	if f == nil {
		return nil
	}
	f.rules.clear()
	for i := range f.disks {
		f.disks[i].set(diskSetting{})
	}
	err := f.server.Close()
	if served := <-f.done; !errors.Is(served, http.ErrServerClosed) {
		err = errors.Join(err, served)
	}
	return err
}

// settings is the body of PUT /. Nil fields are left unchanged.
type settings struct {
	Dial  map[string]string       `json:"dial,omitempty"`
	Clock *clockSetting           `json:"clock,omitempty"`
	Space *spaceSetting           `json:"space,omitempty"`
	Disk  *map[string]diskSetting `json:"disk,omitempty"`
	Rules []rule                  `json:"rules,omitempty"`
}

type clockSetting struct {
	Offset *duration `json:"offset,omitempty"`
	Jump   duration  `json:"jump,omitempty"`
}

type spaceSetting struct {
	Free *int64 `json:"free,omitempty"`
}

func (f *Faults) set(s settings) error {
	if s.Disk != nil {
		if err := f.setDisks(*s.Disk); err != nil {
			return err
		}
	}
	for _, r := range s.Rules {
		if _, err := f.rules.add(r); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if s.Clock != nil {
		if s.Clock.Offset != nil {
			f.offset = time.Duration(*s.Clock.Offset)
		}
		f.offset += time.Duration(s.Clock.Jump)
	}
	if s.Space != nil {
		f.free = s.Space.Free
	}
	if s.Dial != nil {
		f.routes = maps.Clone(s.Dial)
		for c := range f.conns {
			if f.route(c.peer) != c.via {
				_ = c.Conn.Close() // its user sees a broken connection and dials again
			}
		}
	}
	return nil
}

// route returns the address to dial for a peer. The caller must hold mu.
func (f *Faults) route(peer string) string { return cmp.Or(f.routes[peer], peer) }

// Seams returns the hooks for package cluster.
func (f *Faults) Seams() cluster.Seams {
	if f == nil {
		return cluster.Seams{}
	}
	return cluster.Seams{
		Dial: f.dial, LogDisk: f.logDisk, StateDisk: f.stateDisk, Applier: f.applier, Step: f.step, Stream: f.stream,
		FreeSpace: f.freeSpace, Now: f.time,
	}
}

// routedConn is a connection to a peer, with the route by which it was dialled.
type routedConn struct {
	net.Conn
	f         *Faults
	peer, via string
}

func (f *Faults) dial(ctx context.Context, peer string) (net.Conn, error) {
	f.mu.Lock()
	via := f.route(peer)
	f.mu.Unlock()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", via)
	if err != nil {
		return nil, err
	}
	c := &routedConn{conn, f, peer, via}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.route(peer) != via {
		return nil, errors.Join(fmt.Errorf("dial %s: its way has changed meanwhile", peer), conn.Close())
	}
	f.conns[c] = struct{}{}
	return c, nil
}

// Close implements net.Conn.
func (c *routedConn) Close() error {
	c.f.mu.Lock()
	delete(c.f.conns, c)
	c.f.mu.Unlock()
	return c.Conn.Close()
}

func (f *Faults) freeSpace(dir string) (int64, error) {
	f.mu.Lock()
	free := f.free
	f.mu.Unlock()
	if free != nil {
		return *free, nil
	}
	figures, err := cluster.NewSpace(dir, 0, 0).Look()
	return figures.Free, err
}

// Now returns the node's wall clock. Nil means the real clock.
func (f *Faults) Now() func() time.Time {
	if f == nil {
		return nil
	}
	return f.time
}

func (f *Faults) time() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Now().Add(f.offset)
}

// duration is a time.Duration that is encoded as text.
type duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	*d = duration(parsed)
	return err
}
