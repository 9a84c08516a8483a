package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// newAdminAPI returns the handler of the admin API. If admin.allow lists networks, it also adds the API to mounts, the
// extra paths of the registry's listener.
func (r *registry) newAdminAPI(mounts map[string]http.Handler) (http.Handler, error) {
	c := r.adminConfig
	r.configureStorageAdmin(&c)
	members := membership{r.node, r.shutdown.departure, r.log}
	c.Ledger, c.Applied, c.Draining = r.storage.LedgerForImages(), r.node.Wait, r.shutdown.draining
	c.Membership, c.Trust = members, members
	c.Members, c.Protection, c.Doctor = r.status, r.status, r.doctor
	c.NoRules, c.HasTokenServer = r.cfg.NoTokens(), r.cfg.Auth.Has("token")
	c.NoDelete, c.ReadOnly = !r.cfg.Storage.Delete, r.cfg.ReadOnly()
	c.Audit, c.Notifier, c.Remotes = r.audit, r.notifier, r.outbound.remotes
	c.Fetcher, c.Images = r.ociConfig.Proxy, r.ociConfig.Proxy
	c.Pusher, c.Memory = r.oci.Pusher(), r.ociConfig.Memory
	c.Fingerprint, c.NoACME = r.secrets.trust.Fingerprint, !r.acme.On()
	c.Lifecycle = adminLifecycle(r.cfg)
	c.ProjectCreators = r.cfg.Projects.Creators
	c.Preheaters = r.cfg.Agents.Preheat
	if r.cfg.Auth.Login() {
		c.Users, c.HasUser, c.HtpasswdUsers, c.Elsewhere = r.auth.Users, r.auth.HasUser, r.auth.HtpasswdUsers, r.auth
		c.Providers = identityResolver{r.providers, r.ledger, r.auth.HasUser}
		c.Identities, c.LocalLoginsDisabled = r.auth, r.cfg.Auth.LocalDisabled
		c.LocalUsers = localUsers{r.auth, r.secrets.trust, r.cfg.HTTP.TLS.Mode == "issued"}
	}
	handler, err := admin.New(c)
	if err != nil {
		return nil, err
	}
	allowed, err := r.cfg.Admin.Ranges()
	if len(allowed) > 0 {
		mounts[admin.PathPrefix] = api.AllowFrom(allowed, admin.Remote(handler, r.auth))
	}
	return handler, err
}

// adminSocketMaxConns limits the concurrent connections to the admin socket.
const adminSocketMaxConns = 16

// adminSocketShutdownTimeout is how long running admin calls may take to finish at shutdown.
const adminSocketShutdownTimeout = time.Second

// adminSocket serves local commands on a Unix socket in the data directory.
type adminSocket struct {
	listener net.Listener
	server   *http.Server
	// oci is the registry API that receives imports. It is nil on a standby.
	oci *oci.Handler
}

// listen creates the admin socket. It fails if another process uses the data directory.
func (s *adminSocket) listen(ctx context.Context, dataDir string, sim Simulation, log *slog.Logger) (err error) {
	path := filepath.Join(dataDir, config.SocketName)
	if sim != nil {
		s.listener = sim.Listen(path)
		return nil
	}
	s.listener, err = admin.Listen(ctx, path, log)
	return err
}

// remove removes the admin socket, if it is open.
func (s *adminSocket) remove() error {
	if s.listener == nil {
		return nil
	}
	if err := s.listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("close the admin socket: %w", err)
	}
	return nil
}

// newAdminSocketServer returns the HTTP server for the admin socket.
func newAdminSocketServer(handler http.Handler, log *slog.Logger) *http.Server {
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true) // for gRPC clients; only the socket allows this
	return &http.Server{
		Handler: handler, ConnContext: admin.ConnContext, Protocols: &protocols,
		ReadHeaderTimeout: 10 * time.Second, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}

// stop stops serving the admin socket. Running calls get a short time to send their responses.
func (s *adminSocket) stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, adminSocketShutdownTimeout)
	defer cancel()
	if s.server.Shutdown(ctx) == nil {
		return nil
	}
	return s.server.Close()
}

// serve serves the admin socket until it is closed. On any other error it calls fail to shut the node down.
func (s *adminSocket) serve(fail context.CancelCauseFunc) error {
	err := s.server.Serve(api.Bound(s.server, s.listener, adminSocketMaxConns, nil))
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	err = fmt.Errorf("admin socket: %w", err)
	fail(err)
	return err
}
