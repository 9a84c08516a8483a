package signature

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// certificateVerifier verifies signatures made with a certificate from the operator's own certificate authority. Nothing
// attests the time of signing, so a signature expires as soon as any certificate in its chain does.
type certificateVerifier struct {
	// The configured roots may include intermediates, because cosign 3 omits them from its bundles.
	roots, intermediates *x509.CertPool
	subject              subject
}

func newCertificateVerifier(s *metav1.CertificateSigner) (c certificateVerifier, err error) {
	all, err := readCertificates(s.GetRoots())
	if err != nil {
		return c, fmt.Errorf("roots: %w", err)
	}
	c.roots, c.intermediates = x509.NewCertPool(), x509.NewCertPool()
	for _, cert := range all {
		// Extend chains to the highest configured certificate, so that revoking its key affects the signature.
		isIssuer := func(other *x509.Certificate) bool {
			return !bytes.Equal(other.RawSubjectPublicKeyInfo, cert.RawSubjectPublicKeyInfo) &&
				bytes.Equal(other.RawSubject, cert.RawIssuer) && cert.CheckSignatureFrom(other) == nil
		}
		if slices.ContainsFunc(all, isIssuer) {
			c.intermediates.AddCert(cert)
		} else {
			c.roots.AddCert(cert)
		}
	}
	c.subject, err = readSubject(s.GetSubject(), s.GetSubjectPattern())
	return c, err
}

func (c certificateVerifier) verify(_ context.Context, s *parsedSignature) (match, error) {
	given, err := s.chain()
	if err != nil {
		return match{}, err
	}
	leaf, now := given[0], time.Now()
	chain, err := c.chainAt(now, given)
	validNow := err == nil
	if !validNow { // The certificate may be the signer's, but expired or not yet valid.
		chain, _ = c.chainAt(leaf.NotBefore, given)
		if chain == nil {
			return match{}, fmt.Errorf("has a certificate of %q that does not lead to the roots, which need the intermediates too: %w",
				leaf.Issuer, err)
		}
	}
	names := namesOf(leaf)
	i := slices.IndexFunc(names, c.subject.matches)
	if i < 0 {
		return match{}, fmt.Errorf("names %q, expected %s", names, c.subject)
	}
	if !isSignedBy(leaf.PublicKey, s.cosignSignature) {
		return match{}, errors.New("was not made with the key of its certificate")
	}
	m := match{identity: names[i], keys: idsOf(chain), payload: s.message, until: chainExpiry(chain)}
	switch {
	case validNow:
		return m, nil
	case now.Before(leaf.NotBefore):
		return match{}, notYetValidError{leaf.NotBefore}
	}
	return m.expiredAt(m.until), nil
}

func (c certificateVerifier) chainAt(t time.Time, given []*x509.Certificate) ([]*x509.Certificate, error) {
	intermediates := c.intermediates.Clone()
	for _, cert := range given[1:] {
		intermediates.AddCert(cert)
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
	return append(names, pemfile.Subject(c))
}

func chainExpiry(chain []*x509.Certificate) (end time.Time) {
	for _, c := range chain {
		end = earlier(end, c.NotAfter)
	}
	return end
}

// earlier returns the earlier of two times. The zero time means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
