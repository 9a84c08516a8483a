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
