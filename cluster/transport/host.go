package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

// Host serves calls from other nodes and holds the connections to them.
// All methods are safe for concurrent use.
type Host struct {
	cfg    Config
	open   map[string]bool
	server *grpc.Server
	calls  *callService
	raft   *Raft
	peers  peers
	joins  joinEndpoint
	// authConns holds all authenticated connections. recheck wakes the goroutine that verifies them.
	authConns authConnSet
	recheck   chan struct{}
}

// New returns a Host. It starts no goroutines, and does not take ownership of cfg.Listener until Run is called.
func New(cfg Config) (*Host, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	h := &Host{cfg: cfg, open: make(map[string]bool, len(cfg.Open)), recheck: make(chan struct{}, 1)}
	h.authConns.all = make(map[*authConn]struct{})
	for _, m := range cfg.Open {
		h.open[m] = true
	}
	h.server = grpc.NewServer(h.serverOptions()...)
	h.raft = newRaft(h)
	h.peers.conns = make(map[peerLane]*peerConn)
	h.calls = &callService{host: h, methods: map[string]unaryMethod{}, stopping: make(chan struct{})}
	raftv1.RegisterCallServiceServer(h.server, h.calls)
	raftv1.RegisterRaftServiceServer(h.Registrar(), &raftService{raft: h.raft})
	return h, nil
}

// requestWindow is the HTTP/2 flow-control window for incoming requests.
const requestWindow = 16 * mib

func (h *Host) serverOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.Creds(h.serverCredentials()),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.MaxRecvMsgSize(h.cfg.MaxMessage),
		grpc.MaxSendMsgSize(h.cfg.MaxMessage),
		grpc.MaxConcurrentStreams(maxStreams),
		// Use gRPC's maximum as a static window. A dynamic window would cost a ping round trip for each call.
		grpc.StaticStreamWindowSize(requestWindow), grpc.StaticConnWindowSize(requestWindow),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		// Less than the clients' interval of 10 s, to allow for timers that fire early.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		// Stop waits for all handlers to return.
		grpc.WaitForHandlers(true),
		// Recovery comes first, so that it also covers the cluster check.
		grpc.ChainUnaryInterceptor(h.recoverUnary, h.checkUnary),
		grpc.ChainStreamInterceptor(h.recoverStream, h.checkStream),
	}
}

// Registrar returns the registrar for gRPC services. All services must be registered before Run.
func (h *Host) Registrar() grpc.ServiceRegistrar { return h.calls }

// Addr returns the listener's address.
func (h *Host) Addr() net.Addr { return h.cfg.Listener.Addr() }

// Raft returns the endpoint for Raft RPCs, which lives as long as the host.
func (h *Host) Raft() *Raft { return h.raft }

// Run serves until ctx is canceled. It then waits up to DrainTimeout for calls to finish, aborts the rest, closes all
// peer connections and returns nil. It returns an error only if the listener fails. Run may be called only once. Shut
// down any Raft that uses an Instance before canceling ctx, because its RPCs fail afterwards.
func (h *Host) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	h.joins.running = ctx
	g.Go(func() error {
		err := h.server.Serve(netutil.LimitListener(resilientListener{h.cfg.Listener}, h.cfg.MaxConns))
		if err == nil || errors.Is(err, grpc.ErrServerStopped) || ctx.Err() != nil {
			return nil
		}
		return fmt.Errorf("serve nodes on %s: %w", h.Addr(), err)
	})
	g.Go(func() error { return h.runRechecks(ctx) })
	g.Go(func() error {
		<-ctx.Done()
		h.stop()
		return nil
	})
	return g.Wait()
}

func (h *Host) stop() {
	h.raft.Detach() // handlers that wait for Raft return at once
	close(h.calls.stopping)
	cut := time.AfterFunc(h.cfg.DrainTimeout, h.server.Stop)
	h.server.GracefulStop()
	cut.Stop()
	h.calls.receiving.Wait()
	h.raft.receiving.Wait() // their streams have ended
	h.raft.appending.Wait() // Detach has canceled their calls
	h.peers.close()
}
