package api

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// maxExpiryWarning is the longest time before a certificate's expiry at which a warning is reported.
const maxExpiryWarning = 30 * 24 * time.Hour

// Expiring returns an error if a client CA or a certificate in the configured chain has expired or expires soon. Soon means within the
// last sixth of its lifetime and within 30 days; automatic renewal usually happens at the start of the last third.
// Expiring returns nil if no certificate files are configured.
func (s *Server) Expiring() error {
	if s.tls == nil || s.tls.current.Load() == nil {
		return nil
	}
	return errors.Join(s.checkChain(), checkClientCAs(*s.tls.clientCAs.Load()))
}

// checkClientCAs reports the first expiring CA that has no successor with the same subject or SPIFFE trust domain.
func checkClientCAs(all []*x509.Certificate) error {
	name := func(c *x509.Certificate) string {
		if len(c.URIs) > 0 {
			return c.URIs[0].String()
		}
		return c.Subject.String()
	}
	for _, c := range all {
		isSuccessor := func(other *x509.Certificate) bool { return other.NotAfter.After(c.NotAfter) && name(other) == name(c) }
		if checkExpiry(c, time.Now()) != nil && !slices.ContainsFunc(all, isSuccessor) {
			return fmt.Errorf("http.tls.clientcas: certificates of the CA %s are rejected from %s, when it expires: "+
				"renew the CA, or remove it if no client uses it", name(c), c.NotAfter.UTC().Format(time.RFC3339))
		}
	}
	return nil
}

func (s *Server) checkChain() error {
	conf := s.tls.current.Load()
	if len(conf.Certificates) == 0 {
		return nil
	}
	for i, der := range conf.Certificates[0].Certificate {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return fmt.Errorf("http.tls.certificate: certificate %d in %s: %w", i+1, s.tls.cfg.CertFile, err)
		}
		if err := checkExpiry(c, time.Now()); err != nil {
			return fmt.Errorf("http.tls.certificate: %s in %s %w: renew it, a running node reads the file again",
				describeCertificate(c), s.tls.cfg.CertFile, err)
		}
	}
	return nil
}

// checkExpiry returns an error if c has expired or expires soon. The message completes a sentence whose subject is the
// certificate.
func checkExpiry(c *x509.Certificate, now time.Time) error {
	notAfter, left := c.NotAfter.UTC().Format(time.RFC3339), c.NotAfter.Sub(now)
	switch {
	case left <= 0:
		return fmt.Errorf("expired at %s, and clients reject it", notAfter)
	case left < min(maxExpiryWarning, c.NotAfter.Sub(c.NotBefore)/6):
		return fmt.Errorf("expires in %s, at %s", left.Round(time.Hour), notAfter)
	}
	return nil
}

func describeCertificate(c *x509.Certificate) string {
	switch {
	case len(c.DNSNames) > 0:
		return "the one for " + c.DNSNames[0]
	case len(c.IPAddresses) > 0:
		return "the one for " + c.IPAddresses[0].String()
	}
	return "that of " + c.Subject.String()
}
