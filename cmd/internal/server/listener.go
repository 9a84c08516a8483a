package server

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// configureServer begins the configuration of the registry's HTTP server, with TLS, the registry API and the logins.
func (r *registry) configureServer(context.Context) error {
	c, err := r.cfg.ForAPI(r.process.Host, r.trust, r.metrics, r.log)
	if err != nil {
		return err
	}
	c.Handler, c.Health, c.OnListen = r.oci, r.health, r.onListen
	c.Tracer = r.process.tracing.Tracer()
	if c.TLS != nil && r.cfg.Auth.OIDC.AcceptsCertificates() {
		c.TLS.LoginCAs = r.providers.issuers.ClientCAs
	}
	c.Mounts = map[string]http.Handler{auth.HarborAPIPath: r.newHarborAPI()}
	for _, path := range auth.Paths() {
		c.Mounts[path] = r.auth
	}
	r.serverConfig = c
	return nil
}

// openMemberRoutes adds the audit log, the agents, the admin API and the console to the HTTP server, and opens the admin socket.
func (r *registry) openMemberRoutes(ctx context.Context) error {
	c := &r.serverConfig
	c.Audit, c.OnDenial, c.Pulls = r.audit.Record, r.denials.Add, r.notifier
	if r.acme.On() {
		c.TLS.Ordered = r.acme
	}
	if r.agents != nil {
		path, reports := r.fleet.Handler()
		c.Mounts[api.AgentPathPrefix], c.Mounts[path] = r.agents, r.agents.RequireCredential(reports)
	}
	adminAPI, err := r.newAdminAPI(c.Mounts)
	if err != nil {
		return err
	}
	if err := r.openConsole(adminAPI, c.Mounts); err != nil {
		return err
	}
	r.handover.configure(c)
	r.adminServer = newAdminSocketServer(admin.WithRegistry(adminAPI, r.adminOCI), r.log)
	return r.openAdminListener(ctx)
}

// openServer creates the registry's HTTP server, which starts to listen in run.
func (r *registry) openServer(context.Context) (err error) {
	r.guardListener(&r.serverConfig)
	if sim := r.process.Simulation; sim != nil {
		r.serverConfig.Listener = sim.Listen(r.cfg.HTTP.Addr)
	}
	if r.server, err = api.New(r.serverConfig); err != nil {
		return err
	}
	r.watchdog = shutdownWatchdog{log: r.log, exit: r.process.Exit, drainTimeout: r.server.DrainBound(), stopTimeout: shutdownTimeout}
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
	r.url.Store(&u)
	args := []any{
		"registry", addr.String(),
		"tls", r.cfg.HTTP.TLS.Mode,
		"auth", cmp.Or(r.cfg.Auth.Kind, "none"),
		"store", r.store.current().description,
	}
	if debug != nil {
		args = append(args, "debug", debug.String())
	}
	r.log.Info("listening", args...)
}

func (r *registry) registryURL() string {
	if u := r.url.Load(); u != nil {
		return *u
	}
	return ""
}

// announceReady waits until the node listens and is ready for the first time, then logs that and calls r.onReady.
func (r *registry) announceReady(ctx context.Context) error {
	const poll = 50 * time.Millisecond
	begun := time.Now()
	tick := time.NewTicker(poll)
	defer tick.Stop()
	for r.registryURL() == "" || !r.health.Report(ctx).Ready {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
	r.log.Info("ready", "after", time.Since(begun).Round(time.Millisecond).String())
	r.onReady(r.registryURL())
	return nil
}
