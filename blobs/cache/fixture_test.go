package cache

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs"
)

// source is a fake store for one layer. It counts calls and can be made slow or corrupt.
type source struct {
	// content is the data that the digest covers. stored is the data in the store, or nil if the layer is missing.
	content []byte
	digest  string
	stored  atomic.Pointer[[]byte]
	// delay precedes each read, which returns at most one block.
	delay time.Duration
	// opened, if set, wraps the store's nth stream.
	opened func(ctx context.Context, n int64, in io.Reader) io.Reader

	opens, sent, stats atomic.Int64
}

func newSource(seed byte, size int) *source {
	s := &source{content: make([]byte, size)}
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(s.content)
	s.digest = godigest.FromBytes(s.content).String()
	s.stored.Store(&s.content)
	return s
}

// corrupt changes one stored byte.
func (s *source) corrupt(at int) {
	wrong := bytes.Clone(s.content)
	wrong[at] ^= 1
	s.stored.Store(&wrong)
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (s *source) layer() blobs.Layer {
	return blobs.Layer{
		Digest: s.digest, Size: int64(len(s.content)),
		Open: func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
			n, stored := s.opens.Add(1), s.stored.Load()
			if stored == nil {
				return nil, blobs.ErrNotFound
			}
			all := io.NewSectionReader(bytes.NewReader(*stored), offset, length)
			var in io.Reader = readerFunc(func(p []byte) (int, error) {
				if err := sleep(ctx, s.delay); err != nil {
					return 0, err
				}
				n, err := all.Read(p)
				s.sent.Add(int64(n))
				return n, err
			})
			if s.opened != nil {
				in = s.opened(ctx, n, in)
			}
			return io.NopCloser(in), nil
		},
		Stat: func(context.Context) (int64, error) {
			s.stats.Add(1)
			if stored := s.stored.Load(); stored != nil {
				return int64(len(*stored)), nil
			}
			return 0, blobs.ErrNotFound
		},
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	if d == 0 {
		return ctx.Err()
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// node is a running cache whose disk can be made to fail. It must be used in a synctest bubble.
type node struct {
	*Cache
	t *testing.T
	// diskHook is called as Config.Disk, unless it is nil.
	diskHook atomic.Pointer[func(verb string) error]
	// volume and inodes are the file system's capacity: the cache's usage plus what is free.
	volume, inodes atomic.Int64
	stop           func()
}

func newNode(t *testing.T, change func(*Config)) *node {
	t.Helper()
	n := &node{t: t}
	n.volume.Store(1 << 40)
	n.inodes.Store(1 << 20)
	cfg := Config{Dir: filepath.Join(t.TempDir(), "cache"), Size: 64 << 20, Disk: func(verb string) error {
		if harm := n.diskHook.Load(); harm != nil {
			return (*harm)(verb)
		}
		return nil
	}}
	if change != nil {
		change(&cfg)
	}
	n.start(cfg)
	return n
}

func (n *node) start(cfg Config) {
	n.t.Helper()
	c, err := New(cfg)
	if err != nil {
		n.t.Fatal(err)
	}
	c.space = func(string) (space, error) {
		return space{n.volume.Load() - n.onDisk(), n.inodes.Load() - int64(len(n.files()))}, nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	n.Cache, n.stop = c, func() { cancel(); running.Wait() }
	running.Go(func() { _ = c.Run(ctx) })
	n.t.Cleanup(n.stop)
	synctest.Wait()
}

// injectFault runs do in every disk operation named verb (all, if verb is empty), skipping the first after of them.
func (n *node) injectFault(verb string, after int64, do func() error) {
	var calls atomic.Int64
	harm := func(v string) error {
		if verb != "" && v != verb || calls.Add(1) <= after {
			return nil
		}
		return do()
	}
	n.diskHook.Store(&harm)
}

// hang returns a call that blocks until release is called or the test ends.
func (n *node) hang() (call func() error, release func()) {
	released := make(chan struct{})
	release = sync.OnceFunc(func() { n.diskHook.Store(nil); close(released) })
	n.t.Cleanup(release)
	return func() error { <-released; return nil }, release
}

func (n *node) files() []string {
	files, _ := filepath.Glob(filepath.Join(n.cfg.Dir, "sha*"))
	return files
}

func (n *node) onDisk() (sum int64) {
	for _, name := range n.files() {
		if info, err := os.Stat(name); err == nil {
			sum += info.Size()
		}
	}
	return sum
}

// isCached reports whether the layer has a cache file.
func (n *node) isCached(s *source) bool {
	synctest.Wait()
	return slices.ContainsFunc(n.files(), func(name string) bool {
		l, _ := parseLayout(filepath.Base(name))
		return l.digest == s.digest
	})
}

func (n *node) read(s *source, offset, length int) ([]byte, error) {
	in, err := n.Open(n.t.Context(), s.layer(), int64(offset), int64(length))
	if err != nil {
		return nil, err
	}
	defer in.Close()
	got := bytes.NewBuffer(make([]byte, 0, length+bytes.MinRead))
	_, err = got.ReadFrom(in)
	return got.Bytes(), err
}

// checkRange reads a range and checks its bytes.
func (n *node) checkRange(s *source, offset, length int) {
	n.t.Helper()
	if got, err := n.read(s, offset, length); err != nil || !bytes.Equal(got, s.content[offset:offset+length]) {
		n.t.Errorf("%d bytes from %d: got %d that are not they: %v", length, offset, len(got), err)
	}
}

// pull reads and checks a whole layer, and returns how long that took.
func (n *node) pull(s *source) time.Duration {
	n.t.Helper()
	began := time.Now()
	n.checkRange(s, 0, len(s.content))
	return time.Since(began)
}

// warm pulls each layer and waits for its fill to end.
func (n *node) warm(sources ...*source) {
	n.t.Helper()
	for _, s := range sources {
		n.pull(s)
		synctest.Wait()
	}
}

func (n *node) open(s *source) io.ReadCloser {
	n.t.Helper()
	in, err := n.Open(n.t.Context(), s.layer(), 0, int64(len(s.content)))
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { in.Close() })
	return in
}

// flip changes one byte of a file in place.
func flip(t testing.TB, name string, at int64) {
	t.Helper()
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], at); err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{^b[0]}, at); err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// runCases runs test for every case in a synctest bubble.
func runCases[T any](t *testing.T, cases map[string]T, test func(t *testing.T, c T)) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, c) }) })
	}
}

// mesh is a set of nodes that are each other's peers.
type mesh struct {
	nodes map[string]*node
	// intercept, if set, wraps every peer request.
	intercept func(ctx context.Context, q Question, answer func() ([]byte, error)) ([]byte, error)
}

type meshPeers struct {
	*mesh
	self string
}

func newMesh(t *testing.T, size int, sources ...*source) *mesh {
	m := &mesh{nodes: map[string]*node{}}
	for i := range size {
		id := fmt.Sprint("node", i)
		m.nodes[id] = newNode(t, func(c *Config) {
			c.Peers = meshPeers{m, id}
			c.Find = func(_ context.Context, digest string) (blobs.Layer, error) {
				if i := slices.IndexFunc(sources, func(s *source) bool { return s.digest == digest }); i >= 0 {
					return sources[i].layer(), nil
				}
				return blobs.Layer{}, blobs.ErrNotFound
			}
		})
	}
	return m
}

// order returns the nodes in their ranking for a layer.
func (m *mesh) order(s *source) []*node {
	order := make([]*node, len(m.nodes))
	for _, n := range m.nodes {
		before := slices.DeleteFunc(n.newPeerReader(layout{digest: s.digest}).candidates, func(c candidate) bool { return !c.fill })
		order[len(before)] = n
	}
	return order
}

func (e meshPeers) Nodes() (self string, others []string) {
	for id := range e.nodes {
		if id != e.self {
			others = append(others, id)
		}
	}
	return e.self, others
}

func (e meshPeers) Ask(ctx context.Context, node string, q Question) ([]byte, error) {
	answer := func() ([]byte, error) { return e.nodes[node].Answer(ctx, q) }
	if e.intercept != nil {
		return e.intercept(ctx, q, answer)
	}
	return answer()
}
