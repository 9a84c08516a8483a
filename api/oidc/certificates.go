package oidc

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/spiffe/go-spiffe/v2/bundle/spiffebundle"
	"github.com/spiffe/go-spiffe/v2/bundle/x509bundle"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// maxChain limits the certificates that a client may send, including its own.
const maxChain = 8

// maxExpiryWarning is the longest time before the expiry of a CA at which it is reported.
const maxExpiryWarning = 30 * 24 * time.Hour

var _ auth.Certificates = (*Issuers)(nil)

// loadClientCA reads the file ClientCA, if the entry has one.
func (e *entry) loadClientCA(log *slog.Logger) (err error) {
	if e.clientCAs, err = reread.Load(e.ClientCA, e.parseClientCA, time.Second, log); err != nil {
		return field.Errorf("clientca", "%w", err)
	}
	if e.ClientCA != "" && len(e.clientCAs.Value()) == 0 {
		return field.Errorf("clientca", `%s has no key with "use": "x509-svid"`, e.ClientCA)
	}
	return nil
}

// parseClientCA parses PEM certificates or a SPIFFE bundle. A bundle may be empty, as in parseKeys.
func (e Entry) parseClientCA(body []byte) ([]*x509.Certificate, error) {
	if !bytes.HasPrefix(bytes.TrimSpace(body), []byte("{")) {
		if _, err := reread.Authorities(body); err != nil {
			return nil, err
		}
		certs, _ := pemfile.Certificates(body)
		return certs, nil
	}
	if e.TrustDomain == "" {
		return nil, errors.New("is JSON: expected PEM certificates, or set trustdomain for a SPIFFE bundle")
	}
	bundle, err := spiffebundle.Parse(e.trustDomain(), body)
	if err != nil {
		return nil, fmt.Errorf("is not a SPIFFE bundle: %w", err)
	}
	return bundle.X509Authorities(), nil
}

// ClientCAs returns the current CA certificates of all entries.
func (s *Issuers) ClientCAs() *x509.CertPool {
	var all []*x509.Certificate
	for _, e := range s.entries {
		all = append(all, e.clientCAs.Value()...)
	}
	return poolOf(all)
}

// Expiring reports the entries whose last CA certificate has expired, or is in the last sixth of its lifetime and expires within
// 30 days. The CAs of a trust domain rotate automatically, and are reported only after their expiry.
func (s *Issuers) Expiring() (err error) {
	for _, e := range s.entries {
		all := e.clientCAs.Value()
		if len(all) == 0 {
			continue
		}
		last := slices.MaxFunc(all, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		var notice time.Duration
		if e.TrustDomain == "" {
			notice = min(maxExpiryWarning, last.NotAfter.Sub(last.NotBefore)/6)
		}
		if time.Until(last.NotAfter) < notice {
			err = errors.Join(err, fmt.Errorf("auth.oidc.%s: certificate logins fail from %s, the expiry of the last CA in %s: "+
				"add a new CA to the file", e.Name, last.NotAfter.UTC().Format(time.RFC3339), e.ClientCA))
		}
	}
	return err
}

// VerifyCertificate implements auth.Certificates.
func (s *Issuers) VerifyCertificate(chain []*x509.Certificate) (*auth.IDToken, error) {
	if len(chain) == 0 || !s.acceptsCertificates {
		return nil, nil
	}
	if len(chain) > maxChain {
		return nil, fmt.Errorf("the client sent %d certificates, at most %d are accepted", len(chain), maxChain)
	}
	verified, err := s.verifyChain(chain)
	if err != nil {
		return nil, fmt.Errorf("the client certificate %.200q %w", describeCertificate(chain[0]), err)
	}
	return verified, nil
}

// verifyChain selects the entry for a certificate and verifies it (OIDC-8).
func (s *Issuers) verifyChain(chain []*x509.Certificate) (found *auth.IDToken, _ error) {
	leaf, foreignDomain := chain[0], ""
	for _, e := range s.entries {
		if e.ClientCA == "" || e.TrustDomain == "" {
			continue
		}
		for _, uri := range leaf.URIs {
			switch {
			case uri.Scheme != "spiffe":
			case uri.Host == e.TrustDomain:
				return e.verifySVID(chain)
			default:
				foreignDomain = uri.Host
			}
		}
	}
	for _, e := range s.entries {
		if e.ClientCA == "" || e.TrustDomain != "" {
			continue
		}
		switch verified, err := e.verifyOrdinary(chain); {
		case err != nil:
			return nil, err
		case verified != nil && found != nil:
			return nil, fmt.Errorf("is valid for both %s and %s: give each entry of auth.oidc its own CA", found.Issuer, e.Name)
		case verified != nil:
			found = verified
		}
	}
	if found == nil && foreignDomain != "" {
		return nil, fmt.Errorf("has the trust domain %.80q, which has no clientca in auth.oidc", foreignDomain)
	}
	return found, nil
}

func (e *entry) verifySVID(chain []*x509.Certificate) (*auth.IDToken, error) {
	if err := checkValidity(chain[0]); err != nil {
		return nil, err
	}
	id, chains, err := x509svid.Verify(chain, x509bundle.FromX509Authorities(e.trustDomain(), e.clientCAs.Value()))
	if err != nil {
		return nil, fmt.Errorf("is not a valid X.509-SVID of %s: %.300s", e.TrustDomain, err.Error())
	}
	if !e.isWorkloadID(id.String()) {
		return nil, errors.New("identifies a trust domain, expected the SPIFFE ID of a workload")
	}
	return &auth.IDToken{Issuer: e.Name, Expires: expiryOf(chains), Claims: claims{"sub": {id.String()}}}, nil
}

// verifyOrdinary returns nil and no error if the certificate is from another CA.
func (e *entry) verifyOrdinary(chain []*x509.Certificate) (*auth.IDToken, error) {
	leaf, roots := chain[0], e.clientCAs.Value()
	chains, err := leaf.Verify(x509.VerifyOptions{
		Roots: poolOf(roots), Intermediates: poolOf(chain[1:]), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return nil, nil
	}
	if err != nil {
		if err := checkValidity(leaf); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("is not valid for client authentication: %.300s", err.Error())
	}
	c := claims{
		"sub":   {pemfile.Subject(leaf)},
		"cn":    {leaf.Subject.CommonName},
		"o":     leaf.Subject.Organization,
		"ou":    leaf.Subject.OrganizationalUnit,
		"dns":   leaf.DNSNames,
		"email": leaf.EmailAddresses,
	}
	for _, uri := range leaf.URIs {
		c["uri"] = append(c["uri"], uri.String())
	}
	return &auth.IDToken{Issuer: e.Name, Expires: expiryOf(chains), Claims: c}, nil
}

func checkValidity(leaf *x509.Certificate) error {
	switch now := time.Now(); {
	case now.After(leaf.NotAfter):
		return fmt.Errorf("expired at %s: renew it and connect again", leaf.NotAfter.UTC().Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		return errors.New("is not valid yet: compare the clocks of the registry and the CA")
	}
	return nil
}

// expiryOf returns the time until which at least one of the verified chains is valid.
func expiryOf(chains [][]*x509.Certificate) (latest time.Time) {
	for _, chain := range chains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(latest) {
			latest = first.NotAfter
		}
	}
	return latest
}

// describeCertificate returns the first URI of a certificate, or else its subject.
func describeCertificate(leaf *x509.Certificate) string {
	if len(leaf.URIs) > 0 {
		return leaf.URIs[0].Redacted()
	}
	return pemfile.Subject(leaf)
}

// poolOf never returns nil, which would select the system's CAs.
func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range certs {
		pool.AddCert(cert)
	}
	return pool
}
