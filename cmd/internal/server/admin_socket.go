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

// doorConnections bounds the connections to the operators' socket.
const doorConnections = 16

// doorTime is how long calls of operators that are under way at the end may take.
const doorTime = time.Second

// operatorsServer serves the operators' socket.
func operatorsServer(handler http.Handler, log *slog.Logger) *http.Server {
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true) // gRPC clients, over the socket only
	return &http.Server{
		Handler: handler, ConnContext: admin.ConnContext, Protocols: &protocols,
		ReadHeaderTimeout: 10 * time.Second, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}

// closeDoor closes the operators' door: a call that has its answer may take it home.
func (r *registry) closeDoor(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, doorTime)
	defer cancel()
	if r.admin.Shutdown(ctx) == nil {
		return nil
	}
	return r.admin.Close()
}

// serveSocket serves the operators' door until it is closed.
func (r *registry) serveSocket(fail context.CancelCauseFunc) error {
	err := r.admin.Serve(api.Bound(r.admin, r.door, doorConnections, nil))
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	err = fmt.Errorf("admin socket: %w", err)
	fail(err)
	return err
}
