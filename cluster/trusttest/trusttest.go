// Package trusttest creates operator-style CAs and certificates for tests. Product code must not import it.
package trusttest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"
)

const days = 24 * time.Hour

// CA is a certificate authority for tests.
type CA struct {
	T    testing.TB
	Cert *x509.Certificate
	Key  *ecdsa.PrivateKey
	// Parent is nil for a root.
	Parent *CA
}

// New returns a root CA, or an intermediate CA if parent is not nil.
func New(t testing.TB, name string, parent *CA) *CA {
	t.Helper()
	ca := &CA{T: t, Parent: parent}
	ca.Key = ca.newKey()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name},
		NotBefore: time.Now().Add(-365 * days), NotAfter: time.Now().Add(3650 * days),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	ca.Cert = ca.Sign(template, ca.Key)
	return ca
}

func (ca *CA) newKey() *ecdsa.PrivateKey {
	ca.T.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		ca.T.Fatal(err)
	}
	return key
}

// Sign signs template for key. While the CA has no certificate yet, its parent signs; without a parent, the result is
// self-signed.
func (ca *CA) Sign(template *x509.Certificate, key *ecdsa.PrivateKey) *x509.Certificate {
	ca.T.Helper()
	by, signer := ca.Cert, ca.Key
	switch {
	case by == nil && ca.Parent != nil:
		by, signer = ca.Parent.Cert, ca.Parent.Key
	case by == nil:
		by = template
	}
	der, err := x509.CreateCertificate(rand.Reader, template, by, key.Public(), signer)
	if err != nil {
		ca.T.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		ca.T.Fatal(err)
	}
	return cert
}

// WritePEM writes each part to path as a PEM block of the given type.
func WritePEM(t testing.TB, path, kind string, parts ...[]byte) {
	t.Helper()
	var text []byte
	for _, p := range parts {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: p})...)
	}
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Issue writes a node's certificate chain and key to tls.crt and tls.key in dir.
func (ca *CA) Issue(dir, name string, change ...func(*x509.Certificate)) {
	ca.T.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), DNSNames: []string{name},
		NotBefore: time.Now().Add(-days), NotAfter: time.Now().Add(90 * days), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, c := range change {
		c(template)
	}
	key := ca.newKey()
	chain := [][]byte{ca.Sign(template, key).Raw}
	if ca.Parent != nil {
		chain = append(chain, ca.Cert.Raw)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		ca.T.Fatal(err)
	}
	WritePEM(ca.T, filepath.Join(dir, "tls.crt"), "CERTIFICATE", chain...)
	WritePEM(ca.T, filepath.Join(dir, "tls.key"), "PRIVATE KEY", der)
}

// Trust writes the certificates of ca and others to ca.crt in dir.
func (ca *CA) Trust(dir string, others ...*CA) {
	parts := [][]byte{ca.Cert.Raw}
	for _, o := range others {
		parts = append(parts, o.Cert.Raw)
	}
	WritePEM(ca.T, filepath.Join(dir, "ca.crt"), "CERTIFICATE", parts...)
}

// ID returns the CA's ID as nodes compute it, from its public key.
func (ca *CA) ID() string {
	sum := sha256.Sum256(ca.Cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:4])
}
