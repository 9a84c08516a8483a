package remotes

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	password = "correct-horse"
	hub      = `url: "http://up.test" user: "ada" password: "` + password + `"`
)

// harness is a ledger, three nodes and a registry. Every connection is a pipe to that registry; no socket is opened.
type harness struct {
	*meta.Solo
	// actor is the author of the changes that set makes.
	actor *metav1.Actor

	t         *testing.T
	secret    string
	keys      *trust.Trust
	upstream  *remotetest.Registry
	nodes     []*Remotes
	peerConns []*memoryConn
	leader    atomic.Int32
	conns     chan net.Conn

	mu sync.Mutex // guards the fields below
	// names simulates DNS. dialed records every address that was dialed.
	names  map[string]string
	dialed []string
}

func withHarness(t *testing.T, o remotetest.Options, test func(*harness)) {
	synctest.Test(t, func(t *testing.T) {
		o.User, o.Password = "ada", password
		w := &harness{t: t, secret: trust.GenerateSecret(), upstream: remotetest.New(o), conns: make(chan net.Conn)}
		w.names = map[string]string{"up.test": "192.0.2.1", "other.test": "192.0.2.2", "proxy.test": "192.0.2.3", "inner.test": "127.0.0.1"}
		w.upstream.AddImage("a/b", "1", []byte("layer"))
		store, err := kv.OpenMemory()
		w.must(err)
		w.Solo, err = meta.NewSolo(store, func() int64 { return time.Now().UnixNano() })
		w.must(err)
		w.keys, err = trust.New([]string{w.secret}, "a", nil)
		w.must(err)
		server := &http.Server{Handler: w.upstream}
		go server.Serve(listener{w.conns})
		for i := range int32(3) {
			w.join(i)
		}
		defer func() {
			for _, n := range w.nodes {
				n.Close()
			}
			synctest.Wait()
			w.must(errors.Join(server.Close(), w.Close(), store.Close()))
		}()
		test(w)
	})
}

func (w *harness) join(i int32) {
	n, in := New(Config{
		Ledger: w, Keys: w.keys, Log: slog.New(slog.DiscardHandler), Direct: w.dial,
		Dialer: egress.New(egress.Config{Resolve: w.resolve, Dial: w.dial, Interfaces: func() ([]net.Addr, error) { return nil, nil }}),
		Leader: func() grpc.ClientConnInterface {
			if leader := w.leader.Load(); leader != i {
				return w.peerConns[leader]
			}
			return nil
		},
	}), &memoryConn{}
	n.Serve(in)
	w.nodes, w.peerConns = append(w.nodes, n), append(w.peerConns, in)
}

func (w *harness) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *harness) resolve(_ context.Context, _, host string) ([]netip.Addr, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a, err := netip.ParseAddr(w.names[host])
	return []netip.Addr{a}, err
}

func (w *harness) dial(_ context.Context, _, address string) (net.Conn, error) {
	w.mu.Lock()
	if !slices.Contains(w.dialed, address) {
		w.dialed = append(w.dialed, address)
	}
	w.mu.Unlock()
	ours, theirs := net.Pipe()
	w.conns <- theirs
	return ours, nil
}

type listener struct{ conns chan net.Conn }

func (l listener) Addr() net.Addr { return &net.TCPAddr{} }
func (l listener) Close() error   { close(l.conns); return nil }

func (l listener) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// memoryConn is an in-memory gRPC connection to one node.
type memoryConn struct {
	grpc.ClientConnInterface
	methods []grpc.MethodDesc
	server  any
	silent  atomic.Bool
}

func (c *memoryConn) RegisterService(d *grpc.ServiceDesc, server any) {
	c.methods, c.server = d.Methods, server
}

func (c *memoryConn) Invoke(ctx context.Context, method string, req, res any, _ ...grpc.CallOption) error {
	if c.silent.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	m := c.methods[slices.IndexFunc(c.methods, func(m grpc.MethodDesc) bool { return m.MethodName == path.Base(method) })]
	out, err := m.Handler(c.server, ctx, func(into any) error { proto.Merge(into.(proto.Message), req.(proto.Message)); return nil }, nil)
	if err == nil {
		proto.Merge(res.(proto.Message), out.(proto.Message))
	}
	return err
}

func (w *harness) row(name string) *metav1.Remote {
	v := w.State().View()
	defer v.Close()
	if row, err := v.Remote(name); err == nil {
		return row
	}
	return &metav1.Remote{Name: name}
}

// set adds or updates a remote. settings is a RemoteSettings message in text format.
func (w *harness) set(name, settings string) error {
	s, current := &adminv1.RemoteSettings{}, w.row(name)
	w.must(prototext.Unmarshal([]byte(settings), s))
	row, err := w.nodes[0].Prepare(w.t.Context(), current, s)
	if err == nil {
		_, err = w.Propose(w.t.Context(), &metav1.Command{
			Envelope: &metav1.Envelope{Actor: w.actor},
			Kind:     &metav1.Command_PutRemote{PutRemote: &metav1.PutRemote{Remote: row, Revision: current.GetChanged().GetIndex()}},
		})
	}
	return err
}

// lookup makes a node look up the test image.
func (w *harness) lookup(node int, name string) error {
	c, err := w.nodes[node].Client(w.t.Context(), name)
	if err == nil {
		_, err = c.HeadManifest(w.t.Context(), "a/b", "1")
	}
	return err
}

// burst makes each node send five concurrent lookups, and returns the simulated time that they took.
func (w *harness) burst(want error) time.Duration {
	w.t.Helper()
	var all sync.WaitGroup
	began := time.Now()
	for i := range 15 {
		all.Go(func() {
			if err := w.lookup(i%3, "hub"); !errors.Is(err, want) {
				w.t.Errorf("node %d: got %v, want %v", i%3, err, want)
			}
		})
	}
	all.Wait()
	return time.Since(began)
}

func (w *harness) wantLogins(want int, when string) {
	w.t.Helper()
	if got := w.upstream.Logins(); got != want {
		w.t.Fatalf("%s: %d logins so far, want %d", when, got, want)
	}
}
