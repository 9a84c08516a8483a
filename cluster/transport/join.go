package transport

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"runtime/debug"
	"slices"
	"time"
)

// JoinProtocol is the ALPN name with which a host that has no certificate connects to redeem a join token.
const JoinProtocol = "pontoon-join/1"

const (
	// maxJoinConns limits the connections that JoinHandler.Serve handles at a time. Further connections are closed.
	maxJoinConns = 8
	// joinTimeout limits one call of JoinHandler.Serve.
	joinTimeout = 30 * time.Second
)

// JoinHandler serves the connections that select JoinProtocol. Their clients are not authenticated (TRANSPORT-10).
type JoinHandler interface {
	// Certificate returns the server's certificate.
	Certificate(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// Serve handles one connection, which the host closes afterwards. The deadline of the handshake still applies to reads.
	Serve(ctx context.Context, conn net.Conn)
}

// joinEndpoint passes the connections of joining hosts to a handler.
type joinEndpoint struct {
	handler JoinHandler
	slots   chan struct{}
	// running is the context of Host.Run, because gRPC passes none to a handshake.
	running context.Context
}

// HandleJoins makes the host accept JoinProtocol. Call it before Run.
func (h *Host) HandleJoins(handler JoinHandler) {
	h.joins.handler, h.joins.slots = handler, make(chan struct{}, maxJoinConns)
}

// configForClient returns the TLS configuration for a joining host, or nil to use mutual TLS.
func (j *joinEndpoint) configForClient(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if j.handler == nil || !slices.Contains(hello.SupportedProtos, JoinProtocol) {
		return nil, nil
	}
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{JoinProtocol},
		SessionTicketsDisabled: true,
		GetCertificate:         j.handler.Certificate,
	}, nil
}

// serve handles and closes one connection. raw is the connection below TLS, whose Close does not wait for the client.
func (j *joinEndpoint) serve(conn, raw net.Conn, log *slog.Logger) {
	defer raw.Close()
	defer func() { // TRANSPORT-7
		if p := recover(); p != nil {
			log.Error("panic in a join request", "panic", p, "stack", string(debug.Stack()))
		}
	}()
	select {
	case j.slots <- struct{}{}:
		defer func() { <-j.slots }()
	default:
		return
	}
	ctx, cancel := context.WithTimeout(j.running, joinTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	defer stop()
	if conn.SetWriteDeadline(time.Time{}) == nil {
		j.handler.Serve(ctx, conn)
	}
}
