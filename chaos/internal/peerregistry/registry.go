package peerregistry

import (
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Kind identifies a third-party registry.
type Kind string

// The supported kinds of registry.
const (
	Distribution3 Kind = "distribution3"
	Distribution2 Kind = "distribution2" // Debian's docker-registry
	Zot2          Kind = "zot"
)

// Program returns the registry's program, or "" if its PEER_* variable is unset.
func (k Kind) Program(t testing.TB) string {
	switch k {
	case Distribution3:
		return harness.PeerDistribution
	case Zot2:
		return harness.PeerZot
	}
	return harness.RequireProgram(t, "docker-registry")
}

// ForEachKind runs a subtest for each of the kinds, or for all kinds if none is given. It logs NOT RUN for a kind whose
// program is not configured.
func ForEachKind(t *testing.T, test func(*testing.T, Kind), kinds ...Kind) {
	if len(kinds) == 0 {
		kinds = []Kind{Distribution3, Distribution2, Zot2}
	}
	for _, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) {
			if kind.Program(t) == "" {
				t.Logf("NOT RUN: PEER_%s names the program", strings.ToUpper(strings.TrimSuffix(string(kind), "3")))
				return
			}
			test(t, kind)
		})
	}
}

// Options configures a Registry.
type Options struct {
	Root   string        // storage directory; with a bucket, its directory on the S3 server; empty: a new one
	Bucket *bench.Bucket // nil: store in a directory
	Env    []string
	Edit   func(config string) string // if set, modifies the configuration
}

// Registry is a third-party registry process behind a proxy that counts its traffic. It accepts deletions and Docker media
// types.
type Registry struct {
	t            testing.TB
	kind         Kind
	Addr         string // address of the proxy, which drops connections while the process is down
	DirectAddr   string // address of the process
	Root, Config string
	proc         *harness.Process
	logDir       string
	args, env    []string

	mu          sync.Mutex // guards the fields below and the counts of each exchange
	exchanges   []*exchange
	interceptor func(http.ResponseWriter, *http.Request) bool
	stalls      []*Stall
}

// exchange is one request through the proxy, with the sizes of its bodies so far.
type exchange struct {
	method, uri    string
	sent, received int64
}

// Stall holds back the rest of one response.
type Stall struct {
	Part              string
	after             int64
	reached, Released chan struct{}
}

// Start starts a registry and its proxy.
func Start(t testing.TB, kind Kind, opt Options) *Registry {
	t.Helper()
	o := &Registry{t: t, kind: kind, Addr: harness.FreeAddr(t), DirectAddr: harness.FreeAddr(t), Root: opt.Root, logDir: harness.LogDir(t), env: append(bench.Environment(), opt.Env...)}
	if o.Root == "" {
		o.Root = t.TempDir()
	}
	configure, more := bench.Peer.Distribution, strings.NewReplacer("storage:\n", "storage:\n  delete: {enabled: true}\n")
	if kind == Zot2 {
		configure, more = bench.Peer.Zot, strings.NewReplacer(`"http": {`, `"http": {"compat": ["docker2s2"], `)
	}
	var err error
	o.args, err = configure(bench.Peer{Addr: o.DirectAddr, Dir: o.logDir, Root: o.Root, Bucket: opt.Bucket})
	harness.Must(t, err)
	o.Config = o.args[len(o.args)-1]
	written, err := os.ReadFile(o.Config)
	harness.Must(t, err)
	text := more.Replace(string(written))
	if opt.Edit != nil {
		text = opt.Edit(text)
	}
	harness.Must(t, os.WriteFile(o.Config, []byte(text), 0o600))
	o.Start()
	o.startProxy()
	return o
}

// URL returns the base URL of the proxy.
func (o *Registry) URL() string { return "http://" + o.Addr }

// DirectClient returns a client that bypasses the proxy and is not counted.
func (o *Registry) DirectClient() *harness.Client { return harness.NewClient("http://" + o.DirectAddr) }

// Start runs the process on its previous address and data, with additional environment variables.
func (o *Registry) Start(env ...string) {
	o.t.Helper()
	o.proc = harness.StartProcess(o.t, o.logDir, string(o.kind), slices.Concat(o.env, env), o.kind.Program(o.t), o.args...)
	r := o.DirectClient()
	defer r.HTTP.CloseIdleConnections()
	harness.Eventually(o.t, time.Minute, string(o.kind)+" to answer", func() error {
		_, err := r.Do(o.t.Context(), http.MethodGet, "/v2/", nil, nil)
		return err
	})
}

// Kill kills the process. The proxy keeps running.
func (o *Registry) Kill() { o.proc.Kill() }

func (o *Registry) startProxy() {
	transport := &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	pass := &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", o.DirectAddr }, // keeps Host, so that Location headers point to the proxy
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
		Transport:    transport, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		counted, before := o.recordRequest(w, r)
		if r.ContentLength != 0 {
			r.Body = countingBody{r.Body, counted}
		}
		if before == nil || !before(counted, r) {
			pass.ServeHTTP(counted, r)
		}
	})}
	l, err := net.Listen("tcp", o.Addr)
	harness.Must(o.t, err)
	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(l) })
	o.t.Cleanup(func() {
		server.Close()
		serving.Wait()
		transport.CloseIdleConnections()
	})
}

func (o *Registry) recordRequest(w http.ResponseWriter, r *http.Request) (*countingWriter, func(http.ResponseWriter, *http.Request) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := &countingWriter{ResponseWriter: w, registry: o, exchange: &exchange{method: r.Method, uri: r.RequestURI}, gone: r.Context().Done()}
	o.exchanges = append(o.exchanges, c.exchange)
	if i := slices.IndexFunc(o.stalls, func(h *Stall) bool { return strings.Contains(c.uri, h.Part) }); i >= 0 && r.Method == http.MethodGet {
		c.stall = o.stalls[i]
		o.stalls = slices.Delete(o.stalls, i, i+1)
	}
	return c, o.interceptor
}

type countingWriter struct {
	http.ResponseWriter
	*exchange
	registry *Registry
	stall    *Stall
	gone     <-chan struct{}
}

func (c *countingWriter) Unwrap() http.ResponseWriter { return c.ResponseWriter }

func (c *countingWriter) Write(p []byte) (int, error) {
	h := c.stall
	if h == nil || c.sent+int64(len(p)) <= h.after {
		return c.countAndWrite(p)
	}
	c.stall = nil
	n, err := c.countAndWrite(p[:h.after-c.sent])
	http.NewResponseController(c).Flush()
	close(h.reached)
	if err != nil {
		return n, err
	}
	select {
	case <-h.Released:
	case <-c.gone:
		return n, net.ErrClosed
	}
	m, err := c.countAndWrite(p[n:])
	return n + m, err
}

// countAndWrite counts first, so that a client that has read the bytes finds them counted.
func (c *countingWriter) countAndWrite(p []byte) (int, error) {
	c.registry.mu.Lock()
	c.sent += int64(len(p))
	c.registry.mu.Unlock()
	return c.ResponseWriter.Write(p)
}

type countingBody struct {
	io.ReadCloser
	writer *countingWriter
}

func (b countingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.writer.registry.mu.Lock()
	defer b.writer.registry.mu.Unlock()
	b.writer.received += int64(n)
	return n, err
}

// traffic returns the number and the total sizes of the requests that have the method and whose URI contains part. An
// empty method or part matches all.
func (o *Registry) traffic(method, part string) (requests int, sum exchange) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range o.exchanges {
		if (method == "" || method == p.method) && strings.Contains(p.uri, part) {
			requests, sum.sent, sum.received = requests+1, sum.sent+p.sent, sum.received+p.received
		}
	}
	return requests, sum
}

// Requests returns the number of requests that have the method (any, if empty) and whose URI contains part.
func (o *Registry) Requests(method, part string) int {
	n, _ := o.traffic(method, part)
	return n
}

// BytesSent returns the size of the response bodies for URIs that contain part.
func (o *Registry) BytesSent(part string) int64 {
	_, sum := o.traffic("", part)
	return sum.sent
}

// BytesReceived returns the size of the request bodies for URIs that contain part.
func (o *Registry) BytesReceived(part string) int64 {
	_, sum := o.traffic("", part)
	return sum.received
}

// ResetCounts discards the recorded requests.
func (o *Registry) ResetCounts() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.exchanges = nil
}

// Intercept passes each request to fn, which reports whether it has responded. A nil fn ends the interception.
func (o *Registry) Intercept(fn func(http.ResponseWriter, *http.Request) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.interceptor = fn
}

// StallAt holds the response to the next GET whose URI contains part after the given number of bytes, until release is
// called or the client disconnects. If the process is killed meanwhile, the data that it had already sent still arrives,
// which may be several MiB.
func (o *Registry) StallAt(part string, bytes int64) (reached <-chan struct{}, release func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	h := &Stall{part, bytes, make(chan struct{}), make(chan struct{})}
	o.stalls = append(o.stalls, h)
	return h.reached, sync.OnceFunc(func() { close(h.Released) })
}
