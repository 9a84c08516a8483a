package agent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agentapi"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

// fixture is a node's real API for agents, with one layer in memory.
type fixture struct {
	t       testing.TB
	signer  *grant.Signer
	api     *agentapi.API
	url     string
	layer   grant.Layer
	content []byte
	// sent counts the bytes that the node has sent. trackerDown makes announcements fail.
	sent        atomic.Int64
	trackerDown atomic.Bool
	// opened counts the reads of the store.
	opened atomic.Int64
	// secondHalf is closed once the store delivers more than half of the layer.
	secondHalf chan struct{}
	// open replaces the store if it is set.
	open func(ctx context.Context, digest string, offset int64) (io.ReadCloser, error)
}

func newFixture(t testing.TB, size int) *fixture {
	f := &fixture{t: t, content: make([]byte, size), secondHalf: make(chan struct{})}
	_, _ = rand.NewChaCha8([32]byte{}).Read(f.content)
	f.layer = grant.Layer{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(f.content)), Size: int64(size)}
	f.signer = grant.NewSigner(func() [][]byte { return [][]byte{[]byte("secret")} })
	f.api = f.newAPI()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f.trackerDown.Load() && strings.HasSuffix(r.URL.Path, "/Announce") {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		f.api.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	f.url = server.URL
	return f
}

func (f *fixture) newAPI() *agentapi.API {
	return agentapi.New(agentapi.Config{
		Signer: f.signer, OpenLayer: f.openLayer, Sent: func(n int64) { f.sent.Add(n) },
		Nodes: func(context.Context) (string, []string) { return "node", nil }, Log: slog.New(slog.DiscardHandler),
	})
}

// serveWith makes handler the registry of the hosts that start later.
func (f *fixture) serveWith(handler http.HandlerFunc) {
	server := httptest.NewServer(handler)
	f.t.Cleanup(server.Close)
	f.url = server.URL
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (f *fixture) openLayer(ctx context.Context, digest string, offset int64) (io.ReadCloser, error) {
	f.opened.Add(1)
	if f.open != nil {
		return f.open(ctx, digest, offset)
	}
	half := max(offset, f.layer.Size/2)
	gate := readerFunc(func([]byte) (int, error) {
		select {
		case <-f.secondHalf:
			return 0, io.EOF
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	})
	return io.NopCloser(io.MultiReader(bytes.NewReader(f.content[offset:half]), gate, bytes.NewReader(f.content[half:]))), nil
}

// host is a running agent.
type host struct {
	*Agent
	local string
	stop  func()
}

func (f *fixture) listen() net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.t.Fatal(err)
	}
	return l
}

func (f *fixture) startHost(cacheSize int64) *host {
	return f.startHostIn(f.t.TempDir(), cacheSize)
}

func (f *fixture) startHostIn(dir string, cacheSize int64) *host {
	local, peers := f.listen(), f.listen()
	key, err := LoadKey(filepath.Join(dir, "key"))
	if err != nil {
		f.t.Fatal(err)
	}
	a, err := New(Config{
		Registry: f.url, Transport: &http.Transport{DisableKeepAlives: true}, Login: func() (string, error) { return "", nil }, Key: key,
		Name: "host", Address: peers.Addr().String(), Cache: cache.Config{Dir: filepath.Join(dir, "cache"), Size: cacheSize},
		Log: slog.New(slog.NewTextHandler(f.t.Output(), nil)),
	})
	if err != nil {
		f.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var group sync.WaitGroup
	group.Go(func() {
		if err := a.Run(ctx, local, peers); err != nil {
			f.t.Error(err)
		}
	})
	h := &host{a, "http://" + local.Addr().String(), func() { cancel(); group.Wait() }}
	f.t.Cleanup(h.stop)
	f.await("the enrollment", func() bool { return a.Status().Enrolled })
	return h
}

func (f *fixture) await(event string, done func() bool) {
	f.t.Helper()
	tick, timeout := time.Tick(2*time.Millisecond), time.After(time.Minute)
	for !done() {
		select {
		case <-tick:
		case <-timeout:
			f.t.Fatalf("timed out waiting for %s", event)
		}
	}
}

func (f *fixture) ticket(h *host) string {
	ticket, err := f.api.Ticket(h.ID(), f.layer)
	if err != nil {
		f.t.Error(err)
	}
	return ticket
}

func send(client *http.Client, url, bearer string) (*http.Response, error) {
	req, _ := http.NewRequest(http.MethodGet, url, nil)
	req.Header.Set("Authorization", "Bearer "+bearer)
	return client.Do(req)
}

func get(client *http.Client, url, bearer string) (status int, body []byte, err error) {
	res, err := send(client, url, bearer)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(res.Body)
	return res.StatusCode, body, err
}

func (h *host) get(ticket string) (status int, body []byte, err error) {
	return get(http.DefaultClient, h.layerURL(ticket), "")
}

func (h *host) layerURL(ticket string) string {
	return h.local + grant.LayerPath + "?" + grant.TicketParameter + "=" + ticket
}

// comparingWriter accepts only the bytes of want, in order. It avoids a buffer for each pull of a large layer.
type comparingWriter struct{ want []byte }

func (w *comparingWriter) Write(p []byte) (int, error) {
	rest, ok := bytes.CutPrefix(w.want, p)
	if !ok {
		return 0, fmt.Errorf("the next %d bytes differ, starting with %.200q", len(p), p)
	}
	w.want = rest
	return len(p), nil
}

// pull starts a pull on each host. The returned function waits for them, and checks the content.
func (f *fixture) pull(hosts ...*host) (wait func()) {
	var group sync.WaitGroup
	for _, h := range hosts {
		group.Go(func() {
			res, err := send(http.DefaultClient, h.layerURL(f.ticket(h)), "")
			if err != nil {
				f.t.Error(err)
				return
			}
			defer res.Body.Close()
			n, err := io.Copy(&comparingWriter{want: f.content}, res.Body)
			if err != nil || n != int64(len(f.content)) {
				f.t.Errorf("got status %d and %d of %d bytes: %v", res.StatusCode, n, len(f.content), err)
			}
		})
	}
	return group.Wait
}

func (f *fixture) awaitBytes(h *host, n int64) {
	f.t.Helper()
	f.await("the download", func() bool { s := h.Status(); return s.FromPeers+s.FromRegistry >= n })
}

// awaitIdle waits until the hosts have told the tracker how their downloads ended.
func (f *fixture) awaitIdle(hosts ...*host) {
	f.t.Helper()
	for _, h := range hosts {
		f.await("the end of the download", func() bool { return h.Status().Downloads == 0 })
	}
}
