package trust

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"net"
	"sync"
	"time"
)

const (
	// Leaf certificates are backdated by a week to tolerate clock skew.
	leafBackdate   = 7 * 24 * time.Hour
	nodeLeafLife   = 30 * 24 * time.Hour
	publicLeafLife = 90 * 24 * time.Hour
)

// renewingCert is a certificate that is reissued on demand once two thirds of its lifetime have passed, or if the clock
// was set back to more than an hour before it was issued.
type renewingCert struct {
	now   func() time.Time
	issue func(now time.Time) (*tls.Certificate, error)

	mu     sync.Mutex // guards the fields below
	cert   *tls.Certificate
	issued time.Time
}

func (r *renewingCert) get() (*tls.Certificate, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	if r.cert != nil && !now.Before(r.issued.Add(-time.Hour)) && now.Before(r.issued.Add(r.cert.Leaf.NotAfter.Sub(r.issued)*2/3)) {
		return r.cert, nil
	}
	c, err := r.issue(now)
	if err != nil {
		return nil, err
	}
	r.cert, r.issued = c, now.Round(0) // strip the monotonic clock, because validity is in wall time
	return c, nil
}

// authority is a CA derived from a secret.
type authority struct {
	cert *x509.Certificate
	key  crypto.Signer
	// pool contains only cert. id identifies the CA to operators and reveals nothing about the secret.
	pool *x509.CertPool
	id   string

	verified verifiedSet
}

func deriveNodeCA(secret string) (*authority, error) {
	seed, err := deriveKey(secret, labelNodeCA, ed25519.SeedSize)
	if err != nil {
		return nil, err
	}
	return newAuthority("Pontoon cluster CA", ed25519.NewKeyFromSeed(seed))
}

// derivePublicCA derives a CA with a P-256 key, because many clients do not support Ed25519. A private key must be less
// than the order of the curve, so every node uses the first candidate that is (all but one in 2^32 are).
func derivePublicCA(secret string) (*authority, error) {
	for n := range 16 {
		d, err := deriveKey(secret, fmt.Sprintf("%s %d", labelPublicCA, n), 32)
		if err != nil {
			return nil, err
		}
		if key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), d); err == nil {
			return newAuthority("Pontoon public CA", key)
		}
	}
	return nil, errors.New("derive public CA: no usable key")
}

// newAuthority creates a CA certificate that is identical on every node. All fields are constant or derived from the key,
// and both signature schemes are deterministic: Ed25519 always, and ECDSA by RFC 6979 when it is given no random source.
// Differing signatures would be harmless, because verification uses the subject and key.
func newAuthority(name string, key crypto.Signer) (*authority, error) {
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	id := sha256.Sum256(spki)
	template := &x509.Certificate{
		SerialNumber:          new(big.Int).SetBytes(id[:15]), // positive whatever the first bit
		Subject:               pkix.Name{CommonName: name + " " + hex.EncodeToString(id[:4])},
		NotBefore:             time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:              time.Date(2120, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		SubjectKeyId:          id[:20],
	}
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	a := &authority{cert: cert, key: key, pool: x509.NewCertPool(), id: hex.EncodeToString(id[:4])}
	a.pool.AddCert(cert)
	return a, nil
}

func (a *authority) issueNode(nodeID string, now time.Time) (*tls.Certificate, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("certificate of node %s: %w", nodeID, err)
	}
	return a.issue(key, now, nodeLeafLife, &x509.Certificate{
		Subject:     pkix.Name{CommonName: nodeID},
		DNSNames:    []string{nodeID + nodeSuffix},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
}

func (a *authority) issuePublic(names []string, now time.Time) (*tls.Certificate, error) {
	if len(names) == 0 {
		return nil, errors.New("public certificate: at least one name is needed")
	}
	template := &x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, n := range names {
		if ip := net.ParseIP(n); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, n)
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("public certificate: %w", err)
	}
	return a.issue(key, now, publicLeafLife, template)
}

// issue sets the fields common to all leaf certificates and signs the template.
func (a *authority) issue(key crypto.Signer, now time.Time, life time.Duration, template *x509.Certificate) (*tls.Certificate, error) {
	template.NotBefore, template.NotAfter = now.Add(-leafBackdate), now.Add(life)
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.BasicConstraintsValid = true
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key.Public(), a.key)
	if err != nil {
		return nil, fmt.Errorf("certificate for %s %s: %w", template.DNSNames, template.IPAddresses, err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("certificate for %s %s: %w", template.DNSNames, template.IPAddresses, err)
	}
	return &tls.Certificate{Certificate: [][]byte{der, a.cert.Raw}, PrivateKey: key, Leaf: leaf}, nil
}
