package chaos

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	acmeName    = "registry.test"
	acmeBinding = "dGhlIGtleSBvZiB0aGUgZXh0ZXJuYWwgYWNjb3VudC4"
)

// acmeSite has pebble, the ACME test server, on its front host. That validates through HAProxy, which speaks the PROXY protocol.
type acmeSite struct {
	*site
	roots *x509.CertPool
}

// withPebble puts the settings of the page into the files of the hosts. It starts neither them nor pebble.
func withPebble(s *site, lifetime time.Duration) *acmeSite {
	ca := newOperatorsCA(s.t)
	ca.sign("tls", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.ParseIP(s.front.addr)}})
	s.front.write("home/pebble.json", fmt.Sprintf(`{"pebble": {"listenAddress": "%[1]s:14000", "managementListenAddress": "%[1]s:15000",
		"certificate": "%[2]s/tls.crt", "privateKey": "%[2]s/tls.key", "tlsPort": 5000, "certificateValidityPeriod": %.0[3]f,
		"externalAccountBindingRequired": true, "externalAccountMACKeys": {"ops": %[4]q}}}`, s.front.addr, ca.dir, lifetime.Seconds(), acmeBinding), 0o600)
	s.front.unit("pebble", "PEBBLE_VA_NOSLEEP=1 PEBBLE_AUTHZREUSE=0 exec "+need(s.t, "pebble")+" -config ~/pebble.json -dnsserver 127.0.0.1:8053")
	s.front.unit("dns", "exec pebble-challtestsrv -dns01=127.0.0.1:8053 -management=127.0.0.1:8055 -http01= -https01= -tlsalpn01= -defaultIPv6= -defaultIPv4="+s.front.addr)
	s.front.must("systemctl start dns && grep send-proxy-v2 /etc/pontoon/haproxy.cfg && cp " + ca.dir + "/ca.crt pebble.crt")
	settings := strings.Replace(runnableBlock.FindStringSubmatch(readTask(s.t, "acme").text)[1], "registry.example.com", acmeName, 1) +
		"      directoryurl: https://" + s.front.addr + ":14000/dir\n      cafile: /etc/pontoon/pebble.crt\n      eab: {keyid: ops, hmackey: " + acmeBinding + "}\n"
	for _, h := range s.hosts {
		h.must("install -m 0644 " + ca.dir + "/ca.crt /etc/pontoon/pebble.crt")
		h.edit(siteConfig, "  tls:\n", "  tls:\n"+settings)
	}
	return &acmeSite{s, x509.NewCertPool()}
}

// open starts pebble, which has a new root and no account each time.
func (s *acmeSite) open() {
	root := "curl -s --cacert pebble.crt https://" + s.front.addr + ":15000/roots/0"
	s.front.must("systemctl start pebble")
	s.front.says(root, "BEGIN CERTIFICATE")
	s.roots.AppendCertsFromPEM([]byte(s.front.must(root)))
}

func (s *acmeSite) logged(words string) int {
	log, err := os.ReadFile(filepath.Join(s.logs, s.front.name+"-pebble.log"))
	s.check(err)
	return strings.Count(string(log), words)
}

func (s *acmeSite) ordered(want int) {
	s.t.Helper()
	if got := s.logged("Added order"); got != want {
		s.t.Fatalf("got %d orders, want %d", got, want)
	}
}

// shown waits until the hosts show one valid certificate that is not the former.
func (s *acmeSite) shown(former *x509.Certificate, hosts ...*siteHost) (leaf *x509.Certificate) {
	s.t.Helper()
	s.await("one new certificate", func() error {
		for i, h := range hosts {
			raw, err := s.dial(s.t.Context(), h.addr+":5000")
			if err != nil {
				return err
			}
			conn := tls.Client(raw, &tls.Config{RootCAs: s.roots, ServerName: acmeName})
			if err := errors.Join(conn.SetDeadline(time.Now().Add(time.Minute)), conn.Handshake(), conn.Close()); err != nil {
				return err
			}
			got := conn.ConnectionState().PeerCertificates[0]
			if got.Equal(former) || i > 0 && !got.Equal(leaf) {
				return fmt.Errorf("%s shows %x", h.name, got.SerialNumber)
			}
			leaf = got
		}
		return nil
	})
	return leaf
}

func orderByACME(plain *site, p *taskPage) {
	plain.found()
	first := plain.hosts[0]
	first.says(p.command(2), "does not request certificates")
	s := withPebble(plain, 90*24*time.Hour)
	leader, others := s.leader()
	for _, h := range append(others, leader) {
		h.must(p.command(1))
	}
	first.says("pontoon status", p.quoted("problem certificate"))
	first.says(p.quoted("pontoon doctor"), "connection refused; the next is at")
	s.serves(3, s.hosts...)
	s.open()
	first.must(p.command(2))
	leaf := s.shown(nil, s.hosts...)
	first.says("pontoon status", "ends at "+leaf.NotAfter.UTC().Format(time.DateOnly))
	first.says("pontoon doctor", "is valid until "+leaf.NotAfter.UTC().Format(time.DateOnly))
	first.says("curl -s 127.0.0.1:5001/metrics", p.quoted("pontoon_public")+" 7.77")
	s.serves(3, s.hosts...)
}

func TestOneNodeOrdersTheCertificateAndAllServeIt(t *testing.T) {
	t.Parallel()
	atSite(t, "renewal", func(plain *site) {
		plain.configure("")
		s := withPebble(plain, 90*time.Second)
		s.open()
		s.start()
		first := s.shown(nil, s.hosts...)
		s.ordered(1)
		second := s.shown(first, s.hosts...)
		s.ordered(2)
		if age := second.NotBefore.Sub(first.NotBefore); age < 59*time.Second || age > 90*time.Second {
			s.t.Errorf("renewed after %v of 90 s", age)
		}
		s.front.must("systemctl stop pebble")
		s.hosts[0].says("pontoon status", "attempt 2 failed")
		s.open()
		s.shown(second, s.hosts...)
	})
	atSite(t, "losses", func(plain *site) {
		plain.configure("")
		s := withPebble(plain, 90*24*time.Hour)
		s.open()
		s.start()
		s.drill(s.loseAll(s.loseTheLeader(s.shown(nil, s.hosts...))))
	})
}

// loseTheLeader kills it while the authority's connections wait in the balancer.
func (s *acmeSite) loseTheLeader(former *x509.Certificate) *x509.Certificate {
	leader, others := s.leader()
	s.front.must("systemctl stop pebble") // or it might remember that the name is proven
	s.open()
	s.front.must("systemctl kill --signal=STOP haproxy")
	leader.must("pontoon certificate renew")
	s.await("a second validation", func() error {
		if s.logged("Pulled a task") < 2 {
			return errors.New("none has begun")
		}
		return nil
	})
	leader.crash()
	s.front.must("systemctl kill --signal=CONT haproxy")
	s.shown(former, others...)
	s.ordered(2)
	leader.must("systemctl start pontoon")
	return s.shown(former, s.hosts...)
}

// loseAll kills the nodes as soon as they show a certificate, and starts each alone, without the authority.
func (s *acmeSite) loseAll(stored *x509.Certificate) *x509.Certificate {
	s.front.must("systemctl stop pebble")
	for _, h := range s.hosts {
		h.crash()
	}
	for _, h := range s.hosts {
		if h.must("systemctl start pontoon"); !s.shown(nil, h).Equal(stored) {
			s.t.Fatalf("%s is back at an earlier certificate", h.name)
		}
		h.crash()
	}
	s.start()
	return stored
}

// drill restores the cluster with one more name.
func (s *acmeSite) drill(stored *x509.Certificate) {
	first := s.hosts[0]
	first.says("pontoon snapshot inspect latest --tags", s.push(siteRepo, "last"))
	for _, h := range s.hosts {
		h.crash()
	}
	s.open()
	first.edit(siteConfig, acmeName, acmeName+", drill.test")
	first.must("find /var/lib/pontoon -mindepth 1 -delete && runuser -u pontoon -- pontoon snapshot restore latest && systemctl start pontoon")
	first.says("pontoon status --wait 2m", "may be a recovery test")
	pause(s.t.Context(), 15*time.Second) // three looks of the leader
	s.ordered(2)
	if !s.shown(nil, first).Equal(stored) {
		s.t.Error("it does not show the stored certificate")
	}
	first.must("pontoon certificate renew")
	s.check(s.shown(stored, first).VerifyHostname("drill.test"))
}
