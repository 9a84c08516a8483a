package ldap

import (
	"crypto/tls"
	"encoding/pem"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

func TestRSAKeyExchangeNeedsItsSetting(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, company())
	allowRSA := func(c *Config) { c.RSAKeyExchange = true }
	rsaOnly := behindTLS12(t, s.Addr, tls.TLS_RSA_WITH_AES_256_GCM_SHA384)
	ecdheOnly := behindTLS12(t, s.Addr, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384)

	wantUnavailable(t, open(t, s, rsaOnly), "ann", "needs auth.ldap.rsakeyexchange")
	wantPerson(t, open(t, s, rsaOnly, allowRSA), "ann", nil)
	wantPerson(t, open(t, s, ecdheOnly, allowRSA), "ann", nil)
}

// behindTLS12 serves LDAPS with one cipher suite in front of a plain server. It returns the settings that use this address.
func behindTLS12(t *testing.T, plainAddr string, suite uint16) func(*Config) {
	t.Helper()
	source := httptest.NewTLSServer(nil) // only for its RSA certificate
	source.Close()
	ca := filepath.Join(t.TempDir(), "ca.crt")
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}), 0o600))
	config := &tls.Config{Certificates: source.TLS.Certificates, CipherSuites: []uint16{suite}, MaxVersion: tls.VersionTLS12}
	listener, err := tls.Listen("tcp", "127.0.0.1:0", config)
	must(t, err)

	var running sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", plainAddr)
			if err != nil {
				t.Error(err)
				client.Close()
				return
			}
			running.Go(func() { copyAndClose(server, client) })
			running.Go(func() { copyAndClose(client, server) })
		}
	})
	return func(c *Config) { c.URLs, c.CAFile = []string{"ldaps://" + listener.Addr().String()}, ca }
}

func copyAndClose(to, from net.Conn) {
	io.Copy(to, from)
	to.Close()
}
