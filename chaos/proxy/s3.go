package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"sync"
	"time"
)

const (
	maxBody         = 16 << 20  // bytes buffered for one delayed request
	maxBuffered     = 128 << 20 // bytes buffered for all delayed requests
	deliveryTimeout = time.Minute
)

// S3Config configures an S3 proxy.
type S3Config struct {
	Target string // the server's host:port
	Seed   uint64 // seed for all random choices
}

// S3 is a fault-injecting proxy for an S3 server. Each node connects to its own listener, so that rules can select a
// node.
type S3 struct {
	target    string
	transport *http.Transport
	proxy     *httputil.ReverseProxy
	stop      context.CancelFunc
	lifetime  context.Context // context of delayed requests; canceled only by stop
	group     sync.WaitGroup  // listeners, handlers and delayed deliveries

	mu        sync.Mutex // guards the fields below
	random    *rand.Rand
	rules     []*activeRule
	counts    map[string]*Count
	requests  map[Operation]int64
	listeners map[string]*nodeListener
	lists     listCache
	buffered  int64 // bytes buffered for delayed requests
	pending   int   // number of delayed requests
	closed    bool
}

type nodeListener struct {
	addr   string
	server *http.Server
}

// request is a request that is being proxied.
type request struct {
	*http.Request
	node      string
	operation Operation
	key       string
	rule      *activeRule // the rule to apply, or nil
	corruptAt float64
}

type requestKey struct{}

// NewS3 returns a proxy with no listeners. Use Door to open them.
func NewS3(c S3Config) *S3 {
	late, stop := context.WithCancel(context.Background())
	s := &S3{
		target: c.Target, stop: stop, lifetime: late,
		transport: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: dialTimeout}).DialContext,
			MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute, ExpectContinueTimeout: time.Second,
			DisableCompression: true, // an added Accept-Encoding header would not be signed
		},
		random: rand.New(rand.NewPCG(c.Seed, c.Seed)), counts: map[string]*Count{},
		requests: map[Operation]int64{}, listeners: map[string]*nodeListener{}, lists: listCache{},
	}
	s.proxy = &httputil.ReverseProxy{
		Rewrite: s.rewrite, Transport: s.transport, ModifyResponse: s.modifyResponse, ErrorHandler: s.handleProxyError,
		ErrorLog: log.New(io.Discard, "", 0), // errors are either injected or visible to the test
	}
	return s
}

// Door returns the address of the node's listener, opening it on first use.
func (s *S3) Door(node string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.listeners[node]; d != nil {
		return d.addr, nil
	}
	if s.closed {
		return "", fmt.Errorf("open a door for %s: the layer is closed", node)
	}
	listener, err := (&net.ListenConfig{}).Listen(s.lifetime, "tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("open a door for %s: %w", node, err)
	}
	d := &nodeListener{addr: listener.Addr().String(), server: &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, node) }),
		ReadHeaderTimeout: time.Minute, ErrorLog: s.proxy.ErrorLog,
	}}
	s.listeners[node] = d
	s.group.Go(func() { _ = d.server.Serve(listener) }) // Close stops it
	return d.addr, nil
}

// Arm appends rules to the active rules. The first rule that fires for a request is applied. Calling lift removes the
// rules.
func (s *S3) Arm(rules ...Rule) (lift func(), err error) {
	var added []*activeRule
	for _, r := range rules {
		if err := r.Validate(); err != nil {
			return nil, err
		}
		added = append(added, &activeRule{Rule: r, removed: make(chan struct{})})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rules = append(slices.Clip(s.rules), added...)
	for _, r := range added {
		if s.counts[r.Name] == nil {
			s.counts[r.Name] = &Count{}
		}
	}
	return sync.OnceFunc(func() { s.removeRules(added) }), nil
}

func (s *S3) removeRules(rules []*activeRule) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rules = slices.DeleteFunc(slices.Clone(s.rules), func(r *activeRule) bool { return slices.Contains(rules, r) })
	for _, r := range rules {
		close(r.removed)
	}
}

// Counts returns the statistics of all current and removed rules, by name.
func (s *S3) Counts() map[string]Count {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := map[string]Count{}
	for name, c := range s.counts {
		counts[name] = *c
	}
	return counts
}

// Requests returns the number of requests received for each operation, regardless of outcome.
func (s *S3) Requests() map[Operation]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.requests)
}

// Pending returns the number of delayed requests that have not completed.
func (s *S3) Pending() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pending
}

// Close closes all connections, drops delayed requests and waits for the proxy's goroutines to exit.
func (s *S3) Close() error {
	s.mu.Lock()
	s.closed = true
	listeners := slices.Collect(maps.Values(s.listeners))
	s.mu.Unlock()
	s.stop()
	var errs []error
	for _, d := range listeners {
		errs = append(errs, d.server.Close())
	}
	s.group.Wait()
	s.transport.CloseIdleConnections()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close the S3 layer: %w", err)
	}
	return nil
}

// trackHandler registers a handler for Close to wait for. It returns false if the proxy is closed.
func (s *S3) trackHandler() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.group.Add(1)
	}
	return !s.closed
}

// selectRule returns the rule that fires for a request, or nil, and updates the statistics.
func (s *S3) selectRule(q *request) *activeRule {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests[q.operation]++
	for _, r := range s.rules {
		if !r.matches(q) {
			continue
		}
		count := s.counts[r.Name]
		count.Met++
		r.matched++
		if r.matched <= r.After || (r.Times > 0 && r.fired == r.Times) || (r.Chance > 0 && s.random.Float64() >= r.Chance) {
			continue
		}
		if r.Effect.needsBody() && (q.ContentLength < 0 || q.ContentLength > maxBody || s.buffered+q.ContentLength > maxBuffered) {
			count.TooBig++
			continue
		}
		if r.Effect.Do == Stale && s.lists[listKey(q.Request)] == nil {
			continue // nothing is cached yet, so the request is forwarded and its response cached
		}
		r.fired++
		count.Fired++
		q.corruptAt = s.random.Float64()
		return r
	}
	return nil
}

// rewrite directs a request to the server. It preserves the path, query and Host header, which are signed.
func (s *S3) rewrite(p *httputil.ProxyRequest) {
	p.Out.URL.Scheme, p.Out.URL.Host = "http", s.target
	p.Out.URL.RawQuery = p.In.URL.RawQuery
	p.Out.Host = p.In.Host
}

// bufferBody reads the body of a request that is delayed or repeated. selectRule has already checked the size limits.
func (s *S3) bufferBody(q *request) ([]byte, error) {
	body := make([]byte, q.ContentLength)
	if _, err := io.ReadFull(q.Body, body); err != nil {
		return nil, fmt.Errorf("read the body of %s %s: %w", q.operation, q.key, err)
	}
	q.Body = io.NopCloser(bytes.NewReader(body))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buffered += int64(len(body))
	s.pending++
	return body, nil
}

// releaseBody undoes the accounting of bufferBody.
func (s *S3) releaseBody(body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buffered -= int64(len(body))
	s.pending--
}
