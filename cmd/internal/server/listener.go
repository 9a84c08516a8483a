package server

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// listener is the registry's HTTP server, with its address and readiness. Several components fill in config.
type listener struct {
	config   api.Config
	health   *api.Health
	server   *api.Server
	handover *handover              // nil unless the node replaces a standby
	url      atomic.Pointer[string] // where clients reach the registry; nil until the server listens
	onReady  func(url string)
	log      *slog.Logger
}

// configureServer begins the configuration of the registry's HTTP server, with TLS, the registry API and the logins.
func (r *registry) configureServer(context.Context) error {
	c, err := r.cfg.ForAPI(r.process.Host, r.secrets.trust, r.metrics, r.log)
	if err != nil {
		return err
	}
	c.Handler, c.Health, c.OnListen = r.oci, r.listener.health, r.onListen
	c.Tracer = r.process.tracing.Tracer()
	if c.TLS != nil && r.cfg.Auth.OIDC.AcceptsCertificates() {
		c.TLS.LoginCAs = r.providers.issuers.ClientCAs
	}
	c.Mounts = map[string]http.Handler{auth.HarborAPIPath: r.newHarborAPI()}
	for _, path := range auth.Paths() {
		c.Mounts[path] = r.auth
	}
	r.listener.config = c
	return nil
}

// openMemberRoutes adds the audit log, the agents, the admin API and the console to the HTTP server, and opens the admin socket.
func (r *registry) openMemberRoutes(ctx context.Context) error {
	c := &r.listener.config
	c.Audit, c.Pulls = r.audit.Record, r.notifier
	if r.acme.On() {
		c.TLS.Ordered = r.acme
	}
	if r.agents.api != nil {
		path, reports := r.agents.fleet.Handler()
		c.Mounts[api.AgentPathPrefix], c.Mounts[path] = r.agents.api, r.agents.api.RequireCredential(reports)
	}
	adminAPI, err := r.newAdminAPI(c.Mounts)
	if err != nil {
		return err
	}
	if err := r.openConsole(adminAPI, c.Mounts); err != nil {
		return err
	}
	r.listener.handover.configure(c)
	r.adminSocket.server = newAdminSocketServer(admin.WithRegistry(adminAPI, r.adminSocket.oci), r.log)
	return r.adminSocket.listen(ctx, r.cfg.Cluster.DataDir, r.process.Simulation, r.log)
}

// openServer creates the registry's HTTP server, which starts to listen in run.
func (r *registry) openServer(context.Context) (err error) {
	r.guardListener(&r.listener.config)
	if sim := r.process.Simulation; sim != nil {
		r.listener.config.Listener = sim.Listen(r.cfg.HTTP.Addr)
		if addr := r.listener.config.DebugAddr; addr != "none" {
			r.listener.config.DebugListener = sim.Listen(addr)
		}
	}
	if r.listener.server, err = api.New(r.listener.config); err != nil {
		return err
	}
	r.shutdown.watchdog = shutdownWatchdog{
		log: r.log, exit: r.process.Exit, drainTimeout: r.listener.server.DrainBound(), stopTimeout: shutdownTimeout,
	}
	return nil
}

// watchCertificates reports certificates that expire, and reloads the ACME certificate, until ctx is done.
func (r *registry) watchCertificates(ctx context.Context) error {
	health.Watch(ctx, r.checkCertificates)
	health.Done(ctx, nil, time.Time{})
	if r.isMember() && r.acme.On() {
		return r.acme.Run(ctx)
	}
	<-ctx.Done()
	return nil
}

// onListen records and logs the URL at which clients reach the registry.
func (r *registry) onListen(addr, debug net.Addr) {
	shown := addr.String()
	if host, port, err := net.SplitHostPort(shown); err == nil && net.ParseIP(host).IsUnspecified() {
		shown = net.JoinHostPort("localhost", port)
	}
	u := r.cfg.HTTP.TLS.Scheme() + "://" + shown
	r.listener.url.Store(&u)
	args := []any{
		"registry", addr.String(),
		"tls", r.cfg.HTTP.TLS.Mode,
		"auth", cmp.Or(r.cfg.Auth.Kind, "none"),
		"store", r.stores.Primary().Settings.Description(),
	}
	if debug != nil {
		args = append(args, "debug", debug.String())
	}
	r.log.Info("listening", args...)
}

func (l *listener) registryURL() string {
	if u := l.url.Load(); u != nil {
		return *u
	}
	return ""
}

// announceReady waits until the node listens and is ready for the first time, then logs that and calls onReady.
func (l *listener) announceReady(ctx context.Context) error {
	const poll = 50 * time.Millisecond
	begun := time.Now()
	tick := time.NewTicker(poll)
	defer tick.Stop()
	for l.registryURL() == "" || !l.health.Report(ctx).Ready {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
	l.log.Info("ready", "after", time.Since(begun).Round(time.Millisecond).String())
	l.onReady(l.registryURL())
	return nil
}
