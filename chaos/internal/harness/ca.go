package harness

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// CA is a certificate authority whose certificates and keys are files in Dir.
type CA struct {
	T    testing.TB
	Dir  string
	Cert *x509.Certificate
	Key  *ecdsa.PrivateKey
}

// NewCA creates a CA, with the files ca.crt and ca.key.
func NewCA(t testing.TB) *CA {
	t.Helper()
	ca := &CA{T: t, Dir: t.TempDir()}
	ca.Cert, ca.Key = ca.Sign("ca", &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "operator"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign,
	})
	return ca
}

// Sign issues a certificate with a new key and writes name.crt and name.key. It is valid for a day unless the template
// sets NotAfter.
func (ca *CA) Sign(name string, template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	ca.T.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		ca.T.Fatal(err)
	}
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), cmp.Or(template.NotAfter, time.Now().Add(24*time.Hour))
	parent, signer := ca.Cert, ca.Key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	if err != nil {
		ca.T.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		ca.T.Fatal(err)
	}
	for file, block := range map[string]*pem.Block{
		name + ".crt": {Type: "CERTIFICATE", Bytes: der}, name + ".key": {Type: "PRIVATE KEY", Bytes: private},
	} {
		if err := os.WriteFile(filepath.Join(ca.Dir, file), pem.EncodeToMemory(block), 0o600); err != nil {
			ca.T.Fatal(err)
		}
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		ca.T.Fatal(err)
	}
	return cert, key
}
