package proxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// Mesh holds the lines of a cluster: one for each directed pair of nodes, and one from a node to each other service that
// it dials. Lines are identified by the names of their ends.
type Mesh struct {
	mu    sync.Mutex // guards the fields below
	nodes map[string]string
	lines map[Pair]*Line
	// settings lists the active modes in the order in which they were set.
	settings []*setting
}

// setting is a mode applied to some pairs.
type setting struct {
	pairs []Pair
	mode  Mode
}

// Pair identifies a line: From dials To.
type Pair struct{ From, To string }

func (p Pair) String() string { return p.From + "→" + p.To }

// NewMesh returns an empty mesh.
func NewMesh() *Mesh { return &Mesh{nodes: map[string]string{}, lines: map[Pair]*Line{}} }

// Join adds a node that listens at addr, and opens lines between it and every existing node.
func (m *Mesh) Join(name, addr string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.nodes[name]; ok {
		return fmt.Errorf("join %s: a node of that name is in the mesh", name)
	}
	for other, at := range m.nodes {
		for pair, target := range map[Pair]string{{name, other}: at, {other, name}: addr} {
			if err := m.open(pair, target); err != nil {
				return fmt.Errorf("join %s: %w", name, err)
			}
		}
	}
	m.nodes[name] = addr
	return nil
}

// Connect opens a line to a service that is not a node, such as the object store.
func (m *Mesh) Connect(from, to, target string) (*Line, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	pair := Pair{from, to}
	if err := m.open(pair, target); err != nil {
		return nil, err
	}
	return m.lines[pair], nil
}

func (m *Mesh) open(pair Pair, target string) error {
	if m.lines[pair] != nil {
		return fmt.Errorf("open line %v: there is one", pair)
	}
	l, err := OpenLine("127.0.0.1:0", target)
	if err != nil {
		return fmt.Errorf("open line %v: %w", pair, err)
	}
	m.lines[pair] = l
	return nil
}

// Move redirects all lines to a node to its new address. This changes the result of Routes.
func (m *Mesh) Move(name, addr string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.nodes[name]; !ok {
		return fmt.Errorf("move %s: no node of that name is in the mesh", name)
	}
	m.nodes[name] = addr
	for pair, l := range m.lines {
		if pair.To == name {
			l.Aim(addr)
		}
	}
	return nil
}

// Leave removes a node and closes all its lines, including those to other services.
func (m *Mesh) Leave(name string) error {
	m.mu.Lock()
	var lines []*Line
	for pair, l := range m.lines {
		if pair.From == name || pair.To == name {
			lines = append(lines, l)
			delete(m.lines, pair)
		}
	}
	delete(m.nodes, name)
	m.mu.Unlock()
	return closeAll(lines)
}

// Nodes returns the sorted names of the nodes.
func (m *Mesh) Nodes() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.nodes))
}

// Routes returns a node's dial table, which maps each peer's address to the address of the line to that peer.
func (m *Mesh) Routes(from string) map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	routes := map[string]string{}
	for pair, l := range m.lines {
		if at, node := m.nodes[pair.To]; node && pair.From == from {
			routes[at] = l.Addr()
		}
	}
	return routes
}

// Line returns the line for a pair, or nil if there is none.
func (m *Mesh) Line(from, to string) *Line {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lines[Pair{from, to}]
}

// Set applies a mode to the pairs. If any pair has no line, it changes nothing and returns an error. Calling heal removes
// the mode: each pair reverts to the most recent mode that is still active, or to normal forwarding.
func (m *Mesh) Set(pairs []Pair, mode Mode) (heal func(), err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, pair := range pairs {
		if m.lines[pair] == nil {
			return nil, fmt.Errorf("set a mode: there is no line %v", pair)
		}
	}
	set := &setting{pairs: slices.Clone(pairs), mode: mode}
	m.settings = append(m.settings, set)
	m.apply(pairs)
	return sync.OnceFunc(func() { m.heal(set) }), nil
}

func (m *Mesh) heal(set *setting) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.settings = slices.DeleteFunc(m.settings, func(s *setting) bool { return s == set })
	m.apply(set.pairs)
}

// apply sets the current mode on each pair whose line is still open.
func (m *Mesh) apply(pairs []Pair) {
	for _, pair := range pairs {
		l := m.lines[pair]
		if l == nil {
			continue
		}
		mode := Mode{}
		for _, s := range m.settings {
			if slices.Contains(s.pairs, pair) {
				mode = s.mode
			}
		}
		if mode != l.Mode() { // setting the same mode again would reset its count of cuts
			l.Set(mode)
		}
	}
}

// Pairs returns the sorted pairs of all lines.
func (m *Mesh) Pairs() []Pair {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(maps.Keys(m.lines), func(a, b Pair) int {
		return slices.Compare([]string{a.From, a.To}, []string{b.From, b.To})
	})
}

// Flap alternately applies a mode for the duration bad and removes it for the duration good, until ctx ends. The mode is
// removed before Flap returns.
func (m *Mesh) Flap(ctx context.Context, pairs []Pair, mode Mode, bad, good time.Duration) error {
	for ctx.Err() == nil {
		heal, err := m.Set(pairs, mode)
		if err != nil {
			return fmt.Errorf("flap: %w", err)
		}
		sleep(ctx, bad)
		heal()
		sleep(ctx, good)
	}
	return nil
}

// Close closes every line.
func (m *Mesh) Close() error {
	m.mu.Lock()
	lines := slices.Collect(maps.Values(m.lines))
	m.lines, m.nodes = map[Pair]*Line{}, map[string]string{}
	m.mu.Unlock()
	return closeAll(lines)
}

func closeAll(lines []*Line) error {
	var errs []error
	for _, l := range lines {
		errs = append(errs, l.Close())
	}
	return errors.Join(errs...)
}
