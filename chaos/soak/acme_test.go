package soak

import (
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/runbook"
)

func countLogged(s *runbook.ACMESite, words string) int {
	log, err := os.ReadFile(filepath.Join(s.LogDir, s.Front.Name+"-pebble.log"))
	s.Must(err)
	return strings.Count(string(log), words)
}

func expectOrders(s *runbook.ACMESite, want int) {
	s.T.Helper()
	if got := countLogged(s, "Added order"); got != want {
		s.T.Fatalf("got %d orders, want %d", got, want)
	}
}

func TestOneNodeOrdersTheCertificateAndAllServeIt(t *testing.T) {
	t.Parallel()
	runbook.RunAtSite(t, "renewal", func(plain *runbook.Site) {
		plain.Configure("")
		s := runbook.WithPebble(plain, 90*time.Second)
		s.StartPebble()
		s.Start()
		first := s.WaitForCertificate(nil, s.Hosts...)
		expectOrders(s, 1)
		second := s.WaitForCertificate(first, s.Hosts...)
		expectOrders(s, 2)
		if age := second.NotBefore.Sub(first.NotBefore); age < 44*time.Second || age > 90*time.Second {
			s.T.Errorf("renewed after %v of 90 s", age)
		}
		s.Front.MustRun("systemctl stop pebble")
		s.Hosts[0].WaitForOutput("pontoon status", "attempt 2 failed")
		s.StartPebble()
		s.WaitForCertificate(second, s.Hosts...)
	})
	runbook.RunAtSite(t, "losses", func(plain *runbook.Site) {
		plain.Configure("")
		s := runbook.WithPebble(plain, 90*24*time.Hour)
		s.StartPebble()
		s.Start()
		restoreWithAnotherName(s, killAllNodes(s, killLeaderDuringValidation(s, s.WaitForCertificate(nil, s.Hosts...))))
	})
}

// killLeaderDuringValidation kills the leader while the CA's validation requests are stalled in the balancer.
func killLeaderDuringValidation(s *runbook.ACMESite, former *x509.Certificate) *x509.Certificate {
	leader, others := s.Leader()
	s.Front.MustRun("systemctl stop pebble") // so that it forgets the earlier validation
	s.StartPebble()
	s.Front.MustRun("systemctl kill --signal=STOP haproxy")
	leader.MustRun("pontoon certificate renew")
	s.Eventually("a second validation", func() error {
		if countLogged(s, "Pulled a task") < 2 {
			return errors.New("no validation has started")
		}
		return nil
	})
	leader.Crash()
	s.Front.MustRun("systemctl kill --signal=CONT haproxy")
	s.WaitForCertificate(former, others...)
	expectOrders(s, 2)
	leader.MustRun("systemctl start pontoon")
	return s.WaitForCertificate(former, s.Hosts...)
}

// killAllNodes kills the nodes as soon as they serve a certificate, and verifies that each serves it again when started
// alone, without the CA.
func killAllNodes(s *runbook.ACMESite, stored *x509.Certificate) *x509.Certificate {
	s.Front.MustRun("systemctl stop pebble")
	for _, h := range s.Hosts {
		h.Crash()
	}
	for _, h := range s.Hosts {
		if h.MustRun("systemctl start pontoon"); !s.WaitForCertificate(nil, h).Equal(stored) {
			s.T.Fatalf("%s reverted to an earlier certificate", h.Name)
		}
		h.Crash()
	}
	s.Start()
	return stored
}

// restoreWithAnotherName restores the cluster with an additional domain name, and verifies that it orders a certificate
// only on request.
func restoreWithAnotherName(s *runbook.ACMESite, stored *x509.Certificate) {
	first := s.Hosts[0]
	first.WaitForOutput("pontoon snapshot inspect latest --tags", s.Push(runbook.Repo, "last"))
	for _, h := range s.Hosts {
		h.Crash()
	}
	s.StartPebble()
	first.EditFile(runbook.ConfigPath, runbook.ACMEName, runbook.ACMEName+", drill.test")
	first.MustRun("find /var/lib/pontoon -mindepth 1 -delete && runuser -u pontoon -- pontoon snapshot restore latest && systemctl start pontoon")
	first.WaitForOutput("pontoon status --wait 2m", "may be a recovery test")
	harness.Sleep(s.T.Context(), 15*time.Second) // three of the leader's renewal checks
	expectOrders(s, 2)
	if !s.WaitForCertificate(nil, first).Equal(stored) {
		s.T.Error("the restored node does not serve the stored certificate")
	}
	first.MustRun("pontoon certificate renew")
	s.Must(s.WaitForCertificate(stored, first).VerifyHostname("drill.test"))
}
