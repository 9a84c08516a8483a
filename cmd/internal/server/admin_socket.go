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
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// adminSocketMaxConns limits the concurrent connections to the admin socket.
const adminSocketMaxConns = 16

// adminSocketShutdownTimeout is how long running admin calls may take to finish at shutdown.
const adminSocketShutdownTimeout = time.Second

// openAdminListener creates the admin socket. It fails if another process uses the data directory.
func (r *registry) openAdminListener(ctx context.Context) (err error) {
	path := filepath.Join(r.cfg.Cluster.DataDir, config.SocketName)
	if sim := r.process.Simulation; sim != nil {
		r.adminListener = sim.Listen(path)
		return nil
	}
	r.adminListener, err = admin.Listen(ctx, path, r.log)
	return err
}

// closeAdminListener removes the admin socket, if it is open.
func (r *registry) closeAdminListener() error {
	if r.adminListener == nil {
		return nil
	}
	if err := r.adminListener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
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

// closeAdminSocket stops serving the admin socket. Running calls get a short time to send their responses.
func (r *registry) closeAdminSocket(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, adminSocketShutdownTimeout)
	defer cancel()
	if r.adminServer.Shutdown(ctx) == nil {
		return nil
	}
	return r.adminServer.Close()
}

// serveAdminSocket serves the admin socket until it is closed. On any other error it calls fail to shut the node down.
func (r *registry) serveAdminSocket(fail context.CancelCauseFunc) error {
	err := r.adminServer.Serve(api.Bound(r.adminServer, r.adminListener, adminSocketMaxConns, nil))
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	err = fmt.Errorf("admin socket: %w", err)
	fail(err)
	return err
}
