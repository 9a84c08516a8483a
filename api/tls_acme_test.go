package api

import (
	"context"
	"crypto/tls"
	"io"
	"path/filepath"
	"sync/atomic"
	"testing"
)

type fakeACME struct {
	served atomic.Pointer[tls.Certificate]
	proof  *tls.Certificate
}

func (o *fakeACME) Certificate() *tls.Certificate { return o.served.Load() }

func (o *fakeACME) Challenge(context.Context, string) (*tls.Certificate, error) { return o.proof, nil }

func TestACMEChallengeNeedsNoClientCertificateAndServesNoHTTP(t *testing.T) {
	ca, clients := newTestCA(t), filepath.Join(t.TempDir(), "clients.pem")
	write(t, clients, ca.pem)
	pair := func(name string) *tls.Certificate {
		c, err := tls.X509KeyPair(ca.issue(t, name))
		if err != nil {
			t.Fatal(err)
		}
		c.Leaf.DNSNames = []string{"a.test"}
		return &c
	}
	o, issued := &fakeACME{proof: pair("proof")}, pair("issued")
	r := start(t, ok, func(c *Config) {
		c.TLS = &TLSConfig{Ordered: o, ClientCAs: []string{clients}, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return issued, nil }}
	})
	wantCertificate := func(want, host string, version uint16, protocols ...string) {
		t.Helper()
		conn, err := tls.Dial("tcp", r.registry.String(), &tls.Config{InsecureSkipVerify: true, ServerName: host, NextProtos: protocols, MaxVersion: version})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		io.WriteString(conn, "GET /v2/ HTTP/1.0\r\n\r\n")
		resp, _ := io.ReadAll(conn)
		if got := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; got != want || len(resp) > 0 {
			t.Errorf("%s %v: got %s and %q, want %s and no answer", host, protocols, got, resp, want)
		}
	}
	wantCertificate("issued", "a.test", tls.VersionTLS13)
	wantCertificate("proof", "a.test", tls.VersionTLS12, challengeProtocol) // TLS 1.2 would reject a client without a certificate during the handshake.
	o.served.Store(pair("ordered"))
	wantCertificate("ordered", "A.test", tls.VersionTLS13, challengeProtocol, "http/1.1")
	wantCertificate("issued", "", tls.VersionTLS13)
}
