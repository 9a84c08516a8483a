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

// Server owns the registry listener and the debug listener of a node.
type Server struct {
	cfg      Config
	keys     *keyring // nil without TLS
	headers  http.Header
	health   http.Handler
	requests gate
	silent   *silences
	draining atomic.Bool
}

// inertPolicy takes the registry's origin, and all scripts, from what a browser is led to open here. The console replaces it.
const inertPolicy = "sandbox allow-downloads"

// New checks the config. It opens nothing and starts nothing.
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	s := &Server{cfg: cfg, headers: http.Header{}, health: publicHealth(cfg.Health)}
	s.silent = &silences{most: silentPlaces(cfg.MaxConnections), cutOff: cfg.Metrics.HTTP.StalledClosed}
	for name, values := range cfg.Headers {
		// Clipped, because a handler that adds to the header would write into an array that all requests share.
		s.headers[http.CanonicalHeaderKey(name)] = slices.Clip(slices.Clone(values))
	}
	// API-10. Policies add up, so a configured one cannot loosen this.
	s.headers["Content-Security-Policy"] = slices.Clip(append(s.headers["Content-Security-Policy"], inertPolicy))
	s.headers["X-Content-Type-Options"] = []string{"nosniff"}
	if cfg.TLS != nil {
		s.keys = newKeyring(*cfg.TLS, cfg.Log, cfg.Metrics)
	}
	return s, nil
}

// Reload reads the TLS files again, changed or not; on an error the previous ones stay in use. It is what
// SIGHUP does. Safe for concurrent use.
func (s *Server) Reload() error {
	if s.keys == nil {
		return nil
	}
	if err := s.keys.reload(); err != nil {
		return fmt.Errorf("reload TLS: %w", err)
	}
	return nil
}

// Unread says why the TLS files were not taken when they last changed.
func (s *Server) Unread() error {
	if s.keys == nil {
		return nil
	}
	s.keys.mu.Lock()
	defer s.keys.mu.Unlock()
	return s.keys.fault
}

// CertificateExpiry answers when the certificate from the configured files, or the ordered one, ends; zero without one.
func (s *Server) CertificateExpiry() time.Time {
	if s.keys == nil {
		return time.Time{}
	}
	if c := s.keys.cfg.ordered(); c != nil {
		return c.Leaf.NotAfter
	}
	return expiry(s.keys.current.Load())
}

// Run serves until ctx ends and the drain is over, or until a listener fails. It returns nil after a
// drain that lost nothing. Call it once.
func (s *Server) Run(ctx context.Context) error {
	registry, debug, err := s.open(ctx)
	if err != nil {
		return err
	}
	if s.cfg.OnListen != nil {
		s.cfg.OnListen(addrOf(registry), addrOf(debug))
	}
	// Requests outlive ctx: it begins the drain, whose end cuts them.
	base, cut := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cut(nil)
	front, back := s.registryServer(base), s.debugServer(base)
	registry = trustProxies(registry, s.cfg.ProxyTrusted, s.cfg.HeaderTimeout, s.cfg.Log)
	door := watchArrivals(front, Bound(front, registry, s.cfg.MaxConnections, s.cfg.Metrics.HTTP.Connections))

	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer close(door.over)
		if err := s.serveRegistry(front, door); !s.draining.Load() || !errors.Is(err, net.ErrClosed) {
			return err
		}
		return nil
	})
	if debug != nil {
		g.Go(func() error {
			return served("debug listener", back.Serve(Bound(back, debug, debugPlaces(s.cfg.MaxConnections), s.cfg.Metrics.HTTP.DebugConnections)))
		})
	}
	if s.keys != nil {
		g.Go(func() error { s.keys.watch(gctx); return nil })
	}
	g.Go(func() error {
		<-gctx.Done()
		err := s.drain(base, front, door, cut)
		return errors.Join(err, s.endDebug(base, back))
	})
	return g.Wait()
}

// open reads the TLS files and opens both listeners, or neither.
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
	if s.cfg.DebugListener != nil || s.cfg.DebugAddr != debugOff {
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
	protocols.SetHTTP2(true) // over TLS only; TLSConfig.protocols offers it
	protocols.SetUnencryptedHTTP2(s.cfg.H2C)
	return &http.Server{
		Handler:           s,
		ConnContext:       noteBalancer,
		BaseContext:       func(net.Listener) context.Context { return base },
		ReadHeaderTimeout: s.cfg.HeaderTimeout,
		IdleTimeout:       s.cfg.IdleTimeout,
		MaxHeaderBytes:    s.cfg.MaxHeaderBytes,
		Protocols:         &protocols,
		HTTP2:             s.http2Config(),
		ErrorLog:          log.New(connLog{s.cfg.Log}, "", 0),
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
		ErrorLog:          log.New(connLog{s.cfg.Log}, "", 0),
	}
}

func (s *Server) serveRegistry(front *http.Server, l net.Listener) error {
	if s.keys == nil {
		return served("registry listener", front.Serve(l))
	}
	places := &http2Places{most: s.cfg.HTTP2Memory / http2Window, open: s.cfg.Metrics.HTTP.HTTP2Connections}
	front.TLSConfig = s.keys.config(places.offer)
	return served("registry listener", front.ServeTLS(places.listen(tellPlain(l, s.keys.cfg)), "", ""))
}

func served(what string, err error) error {
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}
