package join

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// ErrDenied reports a token that cannot be used. After any other error, the host can retry with the same token.
var ErrDenied = errors.New("run `pontoon cluster token create` on a node for a new token")

// Redeem exchanges the token for the cluster's configuration. raw is a connection to the cluster port of a node, which the
// caller must close.
func (t Token) Redeem(ctx context.Context, raw net.Conn, host Host) (*config.Bundle, error) {
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	defer stop()
	conn := tls.Client(raw, t.ca.JoinTLS())
	var invalid x509.CertificateInvalidError
	switch err := conn.HandshakeContext(ctx); {
	case errors.Is(err, trust.ErrOtherCA):
		return nil, fmt.Errorf("%w, so the token was not sent. The server belongs to another cluster, or the secret was rotated: %w",
			err, ErrDenied)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return nil, fmt.Errorf("connect with TLS: %w: synchronize the clocks of this host and the node", err)
	case err != nil:
		return nil, fmt.Errorf("connect with TLS: %w: check that this is the cluster port of a node, by default 7947", err)
	}
	if err := json.NewEncoder(conn).Encode(request{t.Encode(), host}); err != nil {
		return nil, fmt.Errorf("send the join token: %w", err)
	}
	var res response
	err := json.NewDecoder(io.LimitReader(conn, maxResponseBytes)).Decode(&res)
	switch {
	case err != nil:
		return nil, fmt.Errorf("receive the configuration (at most %d MiB): %w", maxResponseBytes>>20, err)
	case res.Denied:
		return nil, fmt.Errorf("%s: %w", res.Error, ErrDenied)
	case res.Config == nil:
		return nil, errors.New(res.Error)
	}
	return res.Config, nil
}
