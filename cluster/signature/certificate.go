package signature

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// certified is a signer who holds a certificate of the operator's own authority. Nobody attests when it signed, so the signature
// ends with the first certificate of its chain that does.
type certified struct {
	// roots may have intermediates too, which cosign 3 does not put into its bundles.
	roots, intermediates *x509.CertPool
	subject              subject
}

func readCertified(s *metav1.CertificateSigner) (c certified, err error) {
	all, err := readCertificates(s.GetRoots())
	if err != nil {
		return c, fmt.Errorf("roots: %w", err)
	}
	c.roots, c.intermediates = x509.NewCertPool(), x509.NewCertPool()
	for _, one := range all {
		// A chain goes on to the highest that was given, so that the revocation of its key finds the signature.
		above := func(other *x509.Certificate) bool {
			return !bytes.Equal(other.RawSubjectPublicKeyInfo, one.RawSubjectPublicKeyInfo) &&
				bytes.Equal(other.RawSubject, one.RawIssuer) && one.CheckSignatureFrom(other) == nil
		}
		if slices.ContainsFunc(all, above) {
			c.intermediates.AddCert(one)
		} else {
			c.roots.AddCert(one)
		}
	}
	c.subject, err = readSubject(s.GetSubject(), s.GetSubjectPattern())
	return c, err
}

func (c certified) vouch(_ context.Context, s *signed) (proof, error) {
	given, err := s.chain()
	if err != nil {
		return proof{}, err
	}
	leaf, now := given[0], time.Now()
	chain, err := c.chainAt(now, given)
	current := err == nil
	if !current { // it may be the signer's all the same, of another time
		if chain, _ = c.chainAt(leaf.NotBefore, given); chain == nil {
			return proof{}, fmt.Errorf("has a certificate of %q that does not lead to the roots, which need the intermediates too: %w", leaf.Issuer, err)
		}
	}
	names := namesOf(leaf)
	i := slices.IndexFunc(names, c.subject.matches)
	if i < 0 {
		return proof{}, fmt.Errorf("names %q, expected %s", names, c.subject)
	}
	if !made(leaf.PublicKey, s.claim) {
		return proof{}, errors.New("was not made with the key of its certificate")
	}
	p := proof{identity: names[i], keys: idsOf(chain), said: s.message, until: endOf(chain)}
	switch {
	case current:
		return p, nil
	case now.Before(leaf.NotBefore):
		return proof{}, early{leaf.NotBefore}
	}
	return p.ended(p.until), nil
}

func (c certified) chainAt(t time.Time, given []*x509.Certificate) ([]*x509.Certificate, error) {
	intermediates := c.intermediates.Clone()
	for _, one := range given[1:] {
		intermediates.AddCert(one)
	}
	chains, err := given[0].Verify(x509.VerifyOptions{
		Roots: c.roots, Intermediates: intermediates, CurrentTime: t, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning},
	})
	if err != nil {
		return nil, err
	}
	return chains[0], nil
}

func namesOf(c *x509.Certificate) []string {
	names := slices.Concat(c.EmailAddresses, c.DNSNames)
	for _, uri := range c.URIs {
		names = append(names, uri.String())
	}
	return append(names, c.Subject.String())
}

func endOf(chain []*x509.Certificate) (end time.Time) {
	for _, c := range chain {
		end = earlier(end, c.NotAfter)
	}
	return end
}

// earlier takes zero for never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
