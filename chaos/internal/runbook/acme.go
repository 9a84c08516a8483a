package runbook

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	// ACMEName is the host name for which an ACMESite requests certificates.
	ACMEName = "registry.test"
	// acmeBindingKey is the HMAC key of the external account binding.
	acmeBindingKey = "dGhlIGtleSBvZiB0aGUgZXh0ZXJuYWwgYWNjb3VudC4"
)

// ACMESite is a site with pebble, the ACME test server, on its front host. Pebble validates through HAProxy, which uses
// the PROXY protocol.
type ACMESite struct {
	*Site
	roots *x509.CertPool
}

// WithPebble adds the settings of the ACME runbook to the hosts' configuration. It starts neither the nodes nor pebble.
func WithPebble(s *Site, lifetime time.Duration) *ACMESite {
	ca := harness.NewCA(s.T)
	ca.Sign("tls", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.ParseIP(s.Front.Addr)}})
	s.Front.WriteFile("home/pebble.json", fmt.Sprintf(`{"pebble": {"listenAddress": "%[1]s:14000", "managementListenAddress": "%[1]s:15000",
		"certificate": "%[2]s/tls.crt", "privateKey": "%[2]s/tls.key", "tlsPort": 5000, "certificateValidityPeriod": %.0[3]f,
		"externalAccountBindingRequired": true, "externalAccountMACKeys": {"ops": %[4]q}}}`, s.Front.Addr, ca.Dir, lifetime.Seconds(), acmeBindingKey), 0o600)
	s.Front.AddUnit("pebble", "PEBBLE_VA_NOSLEEP=1 PEBBLE_AUTHZREUSE=0 exec "+harness.RequireProgram(s.T, "pebble")+" -config ~/pebble.json -dnsserver 127.0.0.1:8053")
	s.Front.AddUnit("dns", "exec pebble-challtestsrv -dns01=127.0.0.1:8053 -management=127.0.0.1:8055 -http01= -https01= -tlsalpn01= -defaultIPv6= -defaultIPv4="+s.Front.Addr)
	s.Front.MustRun("systemctl start dns && grep send-proxy-v2 /etc/pontoon/haproxy.cfg && cp " + ca.Dir + "/ca.crt pebble.crt")
	settings := strings.Replace(docpage.RunnableBlock.FindStringSubmatch(ReadPage(s.T, "acme").Text)[1], "registry.example.com", ACMEName, 1) +
		"      directoryurl: https://" + s.Front.Addr + ":14000/dir\n      cafile: /etc/pontoon/pebble.crt\n      eab: {keyid: ops, hmackey: " + acmeBindingKey + "}\n"
	for _, h := range s.Hosts {
		h.MustRun("install -m 0644 " + ca.Dir + "/ca.crt /etc/pontoon/pebble.crt")
		h.EditFile(ConfigPath, "  tls:\n", "  tls:\n"+settings)
	}
	return &ACMESite{s, x509.NewCertPool()}
}

// StartPebble starts pebble, which has a new root certificate and no accounts after each start.
func (s *ACMESite) StartPebble() {
	root := "curl -s --cacert pebble.crt https://" + s.Front.Addr + ":15000/roots/0"
	s.Front.MustRun("systemctl start pebble")
	s.Front.WaitForOutput(root, "BEGIN CERTIFICATE")
	s.roots.AppendCertsFromPEM([]byte(s.Front.MustRun(root)))
}

// WaitForCertificate waits until all the hosts present the same valid certificate, which differs from former, and returns
// it.
func (s *ACMESite) WaitForCertificate(former *x509.Certificate, hosts ...*Host) (leaf *x509.Certificate) {
	s.T.Helper()
	s.Eventually("one new certificate", func() error {
		for i, h := range hosts {
			raw, err := s.dial(s.T.Context(), h.Addr+":5000")
			if err != nil {
				return err
			}
			conn := tls.Client(raw, &tls.Config{RootCAs: s.roots, ServerName: ACMEName})
			if err := errors.Join(conn.SetDeadline(time.Now().Add(time.Minute)), conn.Handshake(), conn.Close()); err != nil {
				return err
			}
			got := conn.ConnectionState().PeerCertificates[0]
			if got.Equal(former) || i > 0 && !got.Equal(leaf) {
				return fmt.Errorf("%s shows %x", h.Name, got.SerialNumber)
			}
			leaf = got
		}
		return nil
	})
	return leaf
}

func orderByACME(plain *Site, p *docpage.Page) {
	plain.bootstrap()
	first := plain.Hosts[0]
	first.WaitForOutput(p.Command(2), "does not request certificates")
	s := WithPebble(plain, 90*24*time.Hour)
	leader, others := s.Leader()
	for _, h := range append(others, leader) {
		h.MustRun(p.Command(1))
	}
	first.WaitForOutput("pontoon status", p.Code("problem http.tls"))
	first.WaitForOutput(p.Code("pontoon doctor"), "connection refused; the next is at")
	s.ExpectServing(3, s.Hosts...)
	s.StartPebble()
	first.MustRun(p.Command(2))
	leaf := s.WaitForCertificate(nil, s.Hosts...)
	first.WaitForOutput("pontoon status", "ends at "+leaf.NotAfter.UTC().Format(time.DateOnly))
	first.WaitForOutput("pontoon doctor", "is valid until "+leaf.NotAfter.UTC().Format(time.DateOnly))
	first.WaitForOutput("curl -s 127.0.0.1:5001/metrics", p.Code("pontoon_public")+" 7.77")
	s.ExpectServing(3, s.Hosts...)
}
