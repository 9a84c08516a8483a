package api

import (
	"context"
	"crypto/tls"
	"slices"
	"time"
)

const (
	// challengeProtocol is the only ALPN protocol that a CA offers when it validates a TLS-ALPN-01 challenge (RFC 8737).
	challengeProtocol = "acme-tls/1"
	// challengeTimeout limits the lookup of the challenge certificate.
	challengeTimeout = 5 * time.Second
)

// Ordered provides the certificate that the cluster obtains through ACME. Implementations must be safe for concurrent
// use.
type Ordered interface {
	// Certificate returns the current certificate with its Leaf set, or nil if none has been issued yet.
	Certificate() *tls.Certificate
	// Challenge returns the TLS-ALPN-01 challenge certificate for host, or an error if no challenge is pending.
	Challenge(ctx context.Context, host string) (*tls.Certificate, error)
}

// certificate returns the ACME certificate if it is valid for the requested name. Other clients, such as a load balancer
// that connects by IP address, get the certificate that the cluster issued.
func (c TLSConfig) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if cert := c.acmeCertificate(); cert != nil && cert.Leaf.VerifyHostname(hello.ServerName) == nil {
		return cert, nil
	}
	return c.GetCertificate(hello)
}

func (c TLSConfig) acmeCertificate() *tls.Certificate {
	if c.Ordered == nil {
		return nil
	}
	return c.Ordered.Certificate()
}

func (c TLSConfig) isChallenge(hello *tls.ClientHelloInfo) bool {
	return c.Ordered != nil && slices.Equal(hello.SupportedProtos, []string{challengeProtocol})
}

// challengeConfig returns the TLS configuration for an ACME challenge. It does not require a client certificate, because
// the CA has none. This does not bypass client authentication: net/http closes a connection with an unknown ALPN
// protocol, and session resumption is disabled.
func (c TLSConfig) challengeConfig(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	ctx, cancel := context.WithTimeout(hello.Context(), challengeTimeout)
	defer cancel()
	cert, err := c.Ordered.Challenge(ctx, hello.ServerName)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion:             tls.VersionTLS12,
		NextProtos:             []string{challengeProtocol},
		Certificates:           []tls.Certificate{*cert},
		SessionTicketsDisabled: true,
	}, nil
}
