package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
)

// adminSocketMaxConns limits the concurrent connections to the admin socket.
const adminSocketMaxConns = 16

// adminSocketShutdownTimeout is how long running admin calls may take to finish at shutdown.
const adminSocketShutdownTimeout = time.Second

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
