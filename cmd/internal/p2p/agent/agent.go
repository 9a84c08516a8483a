// Package agent implements the data plane of `pontoon agent`. It serves layers to the container runtime of one host, downloads
// them from peers or the registry, and relays them while they arrive.
//
//	parent of the even chunks ─┐           ┌─► blobs/cache ─► container runtime
//	                           ├─► window ─┤        │
//	parent of the odd chunks ──┘           └────────┴───────► children
//
// # Guarantees
//
//   - AGENT-1: The runtime gets a layer only with a ticket for this agent, and a peer only with a pass for its own TLS key. That
//     includes cached layers.
//   - AGENT-2: Each chunk is verified before it is stored, served or relayed. The last bytes of a layer are served only after its
//     digest is verified.
//   - AGENT-3: A download continues at the same chunk from another peer or the registry if its parent fails, hangs or sends wrong
//     bytes, or if the tracker is unavailable. Otherwise the response fails in a way that makes containerd use the registry.
//   - AGENT-4: Memory does not depend on the size of a layer, except for 68 bytes for each chunk of a cached layer. A layer that
//     the cache does not admit is relayed from memory, and from a ring buffer in the cache's space.
//   - AGENT-5: A cached layer is offered to peers for an hour after its latest pull or preheat, also after a restart of the agent
//     or the tracker. An agent that stops withdraws its offers.
//
// # Non-guarantees
//
//   - A cached layer is not relayed if its download was resumed, or if the cluster secret that signed its chunks was removed.
//   - The window of an uncached layer stays in memory until its children have read it, in addition to the limit on downloads.
//   - A layer that is deleted from the registry stays in the cache until it is evicted. No ticket is issued for it.
package agent

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"

	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1/agentv1connect"
)

const (
	// maxDownloads limits concurrent downloads, each of which uses up to windowBytes. A further layer waits for up to
	// firstByteTimeout, and then the runtime gets it from the registry.
	maxDownloads = 6
	// maxConnections limits the connections of each listener.
	maxConnections = 256
	// sendTimeout is how long a child may take to receive one chunk.
	sendTimeout = 10 * time.Second
	// diskCheckInterval is how often the cache learns the free disk space.
	diskCheckInterval = 5 * time.Second
	cacheLoadTimeout  = 10 * time.Second
)

// Config configures an Agent. All fields are required unless noted.
type Config struct {
	// Registry is the URL of the registry, without a path.
	Registry string
	// Transport connects to the registry. It should use HTTP/1.1, so that each download can come from another node.
	Transport http.RoundTripper
	// Robot is the name of the account that the agent logs in with.
	Robot string
	// Login returns the robot's secret or an ID token, or "" for a registry without logins. It is called at each enrollment.
	Login func() (string, error)
	// Key identifies the agent; see LoadKey.
	Key ed25519.PrivateKey
	// Name is the name of the host. Zone is optional.
	Name, Zone string
	// Address is the IP address and port at which peers reach the agent.
	Address string
	// Cache configures the layer cache. Only Dir, Size and Keep are needed. The agent also creates the folder Dir-signatures.
	Cache cache.Config
	Log   *slog.Logger
}

// Agent serves the layers of one host. It is safe for concurrent use.
type Agent struct {
	cfg         Config
	id          string
	certificate tls.Certificate
	cache       *cache.Cache
	swarm       agentv1connect.SwarmServiceClient
	holders     agentv1connect.HolderServiceClient
	// enrollment is nil until the first login has succeeded. enrollError is the error of the last login, or nil.
	enrollment  atomic.Pointer[enrollment]
	enrollError atomic.Pointer[error]
	// reenroll triggers a login.
	reenroll chan struct{}
	// started passes new transfers to Run. Its capacity is maxDownloads, so sends never block.
	started chan *transfer
	// uses passes the pulls and preheats of cached layers to offerLayers. renewNow triggers a renewal.
	uses     chan holding
	renewNow chan struct{}

	mu sync.Mutex // guards the fields below
	// transfers holds the downloads in progress and the completed ones that can be relayed.
	transfers map[grant.Layer]*transfer
	// downloads counts the transfers that have a window.
	downloads int
	// freed is closed and replaced when downloads decreases.
	freed   chan struct{}
	running bool
	stats   Stats
}

// New returns an Agent. It starts no goroutines.
func New(cfg Config) (*Agent, error) {
	a := &Agent{
		cfg: cfg, id: grant.AgentID(ed25519.PublicKey(cfg.Key[ed25519.SeedSize:])), reenroll: make(chan struct{}, 1),
		started: make(chan *transfer, maxDownloads), transfers: map[grant.Layer]*transfer{}, freed: make(chan struct{}),
		uses: make(chan holding, maxTransfers), renewNow: make(chan struct{}, 1),
	}
	var err error
	if a.certificate, err = newCertificate(cfg.Key); err != nil {
		return nil, err
	}
	cfg.Cache.LRU, cfg.Cache.Log = true, cfg.Log
	if a.cache, err = cache.New(cfg.Cache); err != nil {
		return nil, err
	}
	a.swarm = agentv1connect.NewSwarmServiceClient(a.Client(), cfg.Registry)
	a.holders = agentv1connect.NewHolderServiceClient(a.Client(), cfg.Registry)
	return a, nil
}

// ID returns the agent's ID, for grant.FormatRedirectHeader.
func (a *Agent) ID() string { return a.id }

// Run serves the container runtime on local and other agents on peers, until ctx is done or a listener fails. It closes both.
func (a *Agent) Run(ctx context.Context, local, peers net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var group sync.WaitGroup
	var errs [3]error
	a.locked(func() { a.running = true })
	group.Go(func() { errs[0] = a.cache.Run(ctx) })
	group.Go(func() { a.awaitCache(ctx); a.stayEnrolled(ctx) })
	group.Go(func() { a.awaitCache(ctx); a.offerLayers(ctx) })
	group.Go(func() { defer cancel(); errs[1] = a.serve(ctx, local, nil, a.localHandler()) })
	group.Go(func() { defer cancel(); errs[2] = a.serve(ctx, peers, a.serverTLS(), a.peerHandler()) })
	tick := time.NewTicker(diskCheckInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case t := <-a.started:
			group.Go(func() { t.run(ctx) })
		case <-tick.C:
			a.maintain()
		case <-ctx.Done():
		}
	}
	a.locked(func() { a.running = false })
	for len(a.started) > 0 {
		(<-a.started).run(ctx) // fails at once and notifies its readers
	}
	group.Wait()
	return errors.Join(errs[:]...)
}

// serve runs an HTTP server until ctx is done. Open responses then end at once: containerd and peers resume them elsewhere.
func (a *Agent) serve(ctx context.Context, l net.Listener, conf *tls.Config, handler http.Handler) error {
	l = netutil.LimitListener(l, maxConnections)
	if conf != nil {
		l = tls.NewListener(batchListener{l}, conf)
	}
	server := &http.Server{
		Handler: handler, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: 30 * time.Second, MaxHeaderBytes: 16 << 10,
		ErrorLog:    slog.NewLogLogger(a.cfg.Log.Handler(), slog.LevelDebug),
		ConnContext: withBatchConn,
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	defer server.Close() //nolint:errcheck // it reports only the listener's error
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); ctx.Err() == nil {
		return fmt.Errorf("serve on %s: %w", l.Addr(), err)
	}
	return nil
}

// awaitCache waits until the cache knows its layers, so that they are not downloaded again. A failed disk delays the start only
// briefly.
func (a *Agent) awaitCache(ctx context.Context) {
	for began := time.Now(); !a.cache.Loaded() && time.Since(began) < cacheLoadTimeout && ctx.Err() == nil; {
		Sleep(ctx, 10*time.Millisecond, nil)
	}
}

// maintain lets the cache yield disk space, and stops relaying old layers.
func (a *Agent) maintain() {
	if free, err := disk.Free(a.cfg.Cache.Dir); err == nil { // the cache reports an unusable folder itself
		a.cache.Tick(free, 0)
	}
	a.forgetTransfers()
}

func (a *Agent) locked(change func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change()
}
