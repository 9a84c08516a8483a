package chaos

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
)

// outsiderKind is a registry that others wrote.
type outsiderKind string

const (
	distribution3 outsiderKind = "distribution3"
	distribution2 outsiderKind = "distribution2" // Debian's
	zot2          outsiderKind = "zot"
)

// program is empty where none was named.
func (k outsiderKind) program(t testing.TB) string {
	switch k {
	case distribution3:
		return *peerDistribution
	case zot2:
		return *peerZot
	}
	return need(t, "docker-registry")
}

// eachOutsider runs a subtest for each of the kinds, or for all.
func eachOutsider(t *testing.T, test func(*testing.T, outsiderKind), kinds ...outsiderKind) {
	if len(kinds) == 0 {
		kinds = []outsiderKind{distribution3, distribution2, zot2}
	}
	for _, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) {
			if kind.program(t) == "" {
				t.Logf("NOT RUN: -peer.%s names the program", strings.TrimSuffix(string(kind), "3"))
				return
			}
			test(t, kind)
		})
	}
}

type outsiderOptions struct {
	root   string        // its directory; with a bucket, the S3 server's folder of that. Empty: a new one
	bucket *bench.Bucket // nil: a directory
	env    []string
	edit   func(config string) string // nil: none
}

// outsider is a process of another registry, behind a front that counts. It takes deletions and Docker's media types.
type outsider struct {
	t            testing.TB
	kind         outsiderKind
	addr         string // of the front, which drops connections while the process is down
	behind       string // of the process
	root, config string
	proc         *process
	logs         string
	args, env    []string

	mu     sync.Mutex // guards what follows, and the counts of each passage
	seen   []*passage
	before func(http.ResponseWriter, *http.Request) bool
	stalls []*hitch
}

// passage is a request through the front, with the bytes of its bodies so far.
type passage struct {
	method, uri    string
	sent, received int64
}

// hitch stops one answer.
type hitch struct {
	part              string
	after             int64
	reached, released chan struct{}
}

func newOutsider(t testing.TB, kind outsiderKind, opt outsiderOptions) *outsider {
	t.Helper()
	o := &outsider{t: t, kind: kind, addr: freeAddr(t), behind: freeAddr(t), root: opt.root, logs: scratch(t), env: append(bench.Environment(), opt.env...)}
	if o.root == "" {
		o.root = t.TempDir()
	}
	configure, more := bench.Peer.Distribution, strings.NewReplacer("storage:\n", "storage:\n  delete: {enabled: true}\n")
	if kind == zot2 {
		configure, more = bench.Peer.Zot, strings.NewReplacer(`"http": {`, `"http": {"compat": ["docker2s2"], `)
	}
	var err error
	o.args, err = configure(bench.Peer{Addr: o.behind, Dir: o.logs, Root: o.root, Bucket: opt.bucket})
	must(t, err)
	o.config = o.args[len(o.args)-1]
	written, err := os.ReadFile(o.config)
	must(t, err)
	text := more.Replace(string(written))
	if opt.edit != nil {
		text = opt.edit(text)
	}
	must(t, os.WriteFile(o.config, []byte(text), 0o600))
	o.start()
	o.front()
	return o
}

func (o *outsider) url() string { return "http://" + o.addr }

// direct is a client that is not counted.
func (o *outsider) direct() *registry { return at("http://" + o.behind) }

// start runs the process on the address and the data that it had, with further environment.
func (o *outsider) start(env ...string) {
	o.t.Helper()
	o.proc = start(o.t, o.logs, string(o.kind), slices.Concat(o.env, env), o.kind.program(o.t), o.args...)
	r := o.direct()
	defer r.client.CloseIdleConnections()
	eventually(o.t, time.Minute, string(o.kind)+" to answer", func() error {
		_, err := r.do(o.t.Context(), http.MethodGet, "/v2/", nil, nil)
		return err
	})
}

func (o *outsider) kill() { o.proc.kill() }

func (o *outsider) front() {
	transport := &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	pass := &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", o.behind }, // Host stays, so Locations lead here
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
		Transport:    transport, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		counted, before := o.enter(w, r)
		if r.ContentLength != 0 {
			r.Body = countedBody{r.Body, counted}
		}
		if before == nil || !before(counted, r) {
			pass.ServeHTTP(counted, r)
		}
	})}
	l, err := net.Listen("tcp", o.addr)
	must(o.t, err)
	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(l) })
	o.t.Cleanup(func() {
		server.Close()
		serving.Wait()
		transport.CloseIdleConnections()
	})
}

func (o *outsider) enter(w http.ResponseWriter, r *http.Request) (*countedAnswer, func(http.ResponseWriter, *http.Request) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := &countedAnswer{ResponseWriter: w, o: o, passage: &passage{method: r.Method, uri: r.RequestURI}, gone: r.Context().Done()}
	o.seen = append(o.seen, c.passage)
	if i := slices.IndexFunc(o.stalls, func(h *hitch) bool { return strings.Contains(c.uri, h.part) }); i >= 0 && r.Method == http.MethodGet {
		c.hitch = o.stalls[i]
		o.stalls = slices.Delete(o.stalls, i, i+1)
	}
	return c, o.before
}

type countedAnswer struct {
	http.ResponseWriter
	*passage
	o     *outsider
	hitch *hitch
	gone  <-chan struct{}
}

func (c *countedAnswer) Unwrap() http.ResponseWriter { return c.ResponseWriter }

func (c *countedAnswer) Write(p []byte) (int, error) {
	h := c.hitch
	if h == nil || c.sent+int64(len(p)) <= h.after {
		return c.write(p)
	}
	c.hitch = nil
	n, err := c.write(p[:h.after-c.sent])
	http.NewResponseController(c).Flush()
	close(h.reached)
	if err != nil {
		return n, err
	}
	select {
	case <-h.released:
	case <-c.gone:
		return n, net.ErrClosed
	}
	m, err := c.write(p[n:])
	return n + m, err
}

// write counts first: who has read the bytes finds them counted.
func (c *countedAnswer) write(p []byte) (int, error) {
	c.o.mu.Lock()
	c.sent += int64(len(p))
	c.o.mu.Unlock()
	return c.ResponseWriter.Write(p)
}

type countedBody struct {
	io.ReadCloser
	of *countedAnswer
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.of.o.mu.Lock()
	defer b.of.o.mu.Unlock()
	b.of.received += int64(n)
	return n, err
}

// passed sums up the requests of a method whose path or query has a part; "" is any.
func (o *outsider) passed(method, part string) (requests int, sum passage) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range o.seen {
		if (method == "" || method == p.method) && strings.Contains(p.uri, part) {
			requests, sum.sent, sum.received = requests+1, sum.sent+p.sent, sum.received+p.received
		}
	}
	return requests, sum
}

func (o *outsider) requests(method, part string) int {
	n, _ := o.passed(method, part)
	return n
}

// sent is the bytes of answers.
func (o *outsider) sent(part string) int64 {
	_, sum := o.passed("", part)
	return sum.sent
}

// received is the bytes of requests.
func (o *outsider) received(part string) int64 {
	_, sum := o.passed("", part)
	return sum.received
}

// forget begins all counts anew.
func (o *outsider) forget() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.seen = nil
}

// intercept shows each request to fn, which says whether it has answered it; nil ends that.
func (o *outsider) intercept(fn func(http.ResponseWriter, *http.Request) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.before = fn
}

// stallAt stops the answer to the next GET of a path after so many bytes, until it is released or its client goes away. What the
// process had sent by then still arrives if it is killed meanwhile, which may be some MiB.
func (o *outsider) stallAt(part string, bytes int64) (reached <-chan struct{}, release func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	h := &hitch{part, bytes, make(chan struct{}), make(chan struct{})}
	o.stalls = append(o.stalls, h)
	return h.reached, sync.OnceFunc(func() { close(h.released) })
}

// TestOutsidersAreCountedAndComeBack holds the instrument to what other tests conclude from it.
func TestOutsidersAreCountedAndComeBack(t *testing.T) {
	t.Parallel()
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		o, layer, ctx := newOutsider(t, kind, outsiderOptions{}), noise("layer", 100_000), t.Context()
		front, d := at(o.url()), digestOf(layer)
		must(t, front.pushBlob(ctx, "team/app", layer))
		o.kill()
		if front.blob(ctx, "team/app", d) == nil {
			t.Error("a dead registry answered")
		}
		o.start()
		reached, release := o.stallAt(d, 1000)
		pulled := make(chan error)
		go func() { pulled <- front.blob(ctx, "team/app", d) }()
		select {
		case <-reached:
		case err := <-pulled:
			t.Fatalf("the pull did not stall: %v", err)
		}
		stalled := o.sent(d)
		release()
		must(t, <-pulled)
		if in, out := o.received("/uploads/"), o.sent(d); stalled != 1000 || in != 100_000 || out != 100_000 || o.requests(http.MethodPut, "") != 1 {
			t.Errorf("%d bytes in by %d PUTs, %d out, %d of them before the stall", in, o.requests(http.MethodPut, ""), out, stalled)
		}
	})
}
