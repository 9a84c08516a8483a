package api

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Server runs a node's registry listener and debug listener.
type Server struct {
	cfg      Config
	tls      *tlsReloader // nil without TLS
	headers  http.Header
	health   http.Handler
	requests inflightCounter
	stalls   *stallTracker
	draining atomic.Bool
}

// sandboxPolicy is a Content-Security-Policy that disables scripts and gives content an opaque origin when a browser
// opens it. The console replaces the policy for its own pages.
const sandboxPolicy = "sandbox allow-downloads"

// New validates cfg and returns a Server. It does not open files or listeners.
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	s := &Server{cfg: cfg, headers: http.Header{}, health: publicHealth(cfg.Health)}
	s.stalls = &stallTracker{limit: maxStalled(cfg.MaxConnections), aborted: cfg.Metrics.HTTP.StalledClosed}
	for name, values := range cfg.Headers {
		// The slice is clipped so that a handler that appends to the header does not write to an array that all requests
		// share.
		s.headers[http.CanonicalHeaderKey(name)] = slices.Clip(slices.Clone(values))
	}
	// Browsers must not run registry content (API-10). They enforce all policies, so a configured one cannot weaken this
	// one.
	s.headers["Content-Security-Policy"] = slices.Clip(append(s.headers["Content-Security-Policy"], sandboxPolicy))
	s.headers["X-Content-Type-Options"] = []string{"nosniff"}
	if cfg.TLS != nil {
		s.tls = newTLSReloader(*cfg.TLS, cfg.Log, cfg.Metrics)
	}
	return s, nil
}

// Reload reads the TLS files again, even if they have not changed. On error, the previous configuration stays in use. The
// node calls Reload on SIGHUP. It is safe for concurrent use.
func (s *Server) Reload() error {
	if s.tls == nil {
		return nil
	}
	if err := s.tls.reload(); err != nil {
		return fmt.Errorf("reload TLS: %w", err)
	}
	return nil
}

// Unread returns the error of the last attempt to load the TLS files, or nil if that attempt succeeded. After an error,
// the previous files stay in use.
func (s *Server) Unread() error {
	if s.tls == nil {
		return nil
	}
	s.tls.mu.Lock()
	defer s.tls.mu.Unlock()
	return s.tls.loadErr
}

// CertificateExpiry returns the expiry time of the ACME certificate or the certificate from the configured files. It
// returns the zero time if there is neither.
func (s *Server) CertificateExpiry() time.Time {
	if s.tls == nil {
		return time.Time{}
	}
	if c := s.tls.cfg.acmeCertificate(); c != nil {
		return c.Leaf.NotAfter
	}
	return certificateExpiry(s.tls.current.Load())
}

// Run serves requests until ctx is done or a listener fails, and then drains the server. Requests that are aborted at the
// drain timeout are logged; they cause an error only if their handlers do not return. Run may be called only once.
func (s *Server) Run(ctx context.Context) error {
	registry, debug, err := s.open(ctx)
	if err != nil {
		return err
	}
	if s.cfg.OnListen != nil {
		s.cfg.OnListen(addrOf(registry), addrOf(debug))
	}
	// Requests outlive ctx. Its cancellation only starts the drain, which aborts the requests that remain at the end.
	base, abort := context.WithCancelCause(context.WithoutCancel(ctx))
	defer abort(nil)
	registryServer, debugServer := s.registryServer(base), s.debugServer(base)
	registry = newProxyListener(registry, s.cfg.ProxyTrusted, s.cfg.HeaderTimeout, s.cfg.Log)
	listener := newDrainListener(registryServer, Bound(registryServer, registry, s.cfg.MaxConnections, s.cfg.Metrics.HTTP.Connections))

	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer close(listener.stopped)
		if err := s.serveRegistry(registryServer, listener); !s.draining.Load() || !errors.Is(err, net.ErrClosed) {
			return err
		}
		return nil
	})
	if debug != nil {
		g.Go(func() error {
			limited := Bound(debugServer, debug, debugConnLimit(s.cfg.MaxConnections), s.cfg.Metrics.HTTP.DebugConnections)
			return serveError("debug listener", debugServer.Serve(limited))
		})
	}
	if s.tls != nil {
		g.Go(func() error { s.tls.watch(gctx); return nil })
	}
	g.Go(func() error {
		<-gctx.Done()
		err := s.drain(base, registryServer, listener, abort)
		return errors.Join(err, s.shutdownDebug(base, debugServer))
	})
	return g.Wait()
}

// open loads the TLS files and opens both listeners. On error, it leaves no listener open.
func (s *Server) open(ctx context.Context) (registry, debug net.Listener, err error) {
	defer func() {
		if err == nil {
			return
		}
		for _, l := range []net.Listener{registry, debug, s.cfg.Listener, s.cfg.DebugListener} {
			if l != nil {
				_ = l.Close()
			}
		}
	}()
	if err = s.Reload(); err != nil {
		return nil, nil, err
	}
	if registry, err = listen(ctx, s.cfg.Listener, s.cfg.Network, s.cfg.Addr, "http.addr"); err != nil {
		return nil, nil, err
	}
	if s.cfg.DebugListener != nil || s.cfg.DebugAddr != disabled {
		debug, err = listen(ctx, s.cfg.DebugListener, "tcp", s.cfg.DebugAddr, "http.debug.addr")
	}
	return registry, debug, err
}

func addrOf(l net.Listener) net.Addr {
	if l == nil {
		return nil
	}
	return l.Addr()
}

func (s *Server) registryServer(base context.Context) *http.Server {
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true) // only with TLS, if TLSConfig.protocols offers it
	protocols.SetUnencryptedHTTP2(s.cfg.H2C)
	return &http.Server{
		Handler:           s,
		ConnContext:       withTrustedConn,
		BaseContext:       func(net.Listener) context.Context { return base },
		ReadHeaderTimeout: s.cfg.HeaderTimeout,
		IdleTimeout:       s.cfg.IdleTimeout,
		MaxHeaderBytes:    s.cfg.MaxHeaderBytes,
		Protocols:         &protocols,
		HTTP2:             s.http2Config(),
		ErrorLog:          log.New(serverErrorLog{s.cfg.Log}, "", 0),
	}
}

func (s *Server) debugServer(base context.Context) *http.Server {
	return &http.Server{
		Handler:           s.DebugHandler(),
		BaseContext:       func(net.Listener) context.Context { return base },
		ReadHeaderTimeout: s.cfg.HeaderTimeout,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      time.Minute,
		IdleTimeout:       s.cfg.IdleTimeout,
		MaxHeaderBytes:    16 * kib,
		ErrorLog:          log.New(serverErrorLog{s.cfg.Log}, "", 0),
	}
}

func (s *Server) serveRegistry(registryServer *http.Server, l net.Listener) error {
	if s.tls == nil {
		return serveError("registry listener", registryServer.Serve(l))
	}
	slots := &http2Slots{limit: s.cfg.HTTP2Memory / http2Window, open: s.cfg.Metrics.HTTP.HTTP2Connections}
	registryServer.TLSConfig = s.tls.listenerConfig(slots.configForClient)
	return serveError("registry listener", registryServer.ServeTLS(slots.wrap(rejectPlainHTTP(l, s.tls.cfg)), "", ""))
}

func serveError(listener string, err error) error {
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("%s: %w", listener, err)
}
