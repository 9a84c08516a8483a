package acme

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// sealPurpose binds the ciphertext to this row, so that it cannot be decrypted as another kind of secret.
const sealPurpose = "acme"

// secrets is the decrypted part of the row, or the error that prevented decryption. It is immutable.
type secrets struct {
	keys        *metav1.AcmeKeys
	certificate *tls.Certificate
	unsealErr   error
}

func unseal(sealer Sealer, sealed []byte) secrets {
	if len(sealed) == 0 {
		return secrets{}
	}
	s := secrets{keys: &metav1.AcmeKeys{}}
	plain, _, err := sealer.Unseal(sealPurpose, sealed)
	if err == nil {
		err = proto.Unmarshal(plain, s.keys)
	}
	if err == nil && s.keys.GetServed() != nil {
		s.certificate, err = certificateOf(s.keys.GetServed())
	}
	if err != nil {
		return secrets{unsealErr: err}
	}
	return s
}

// certificateOf returns the order's certificate. It fails if the chain does not match the order's key and hosts.
func certificateOf(o *metav1.AcmeOrder) (*tls.Certificate, error) {
	key, err := parseKey(o.GetKey())
	if err != nil {
		return nil, err
	}
	if len(o.GetChain()) == 0 {
		return nil, errors.New("the chain is empty")
	}
	leaf, err := x509.ParseCertificate(o.GetChain()[0])
	if err != nil {
		return nil, err
	}
	if !key.PublicKey.Equal(leaf.PublicKey) {
		return nil, errors.New("the certificate is for another key")
	}
	for _, host := range o.GetHosts() {
		if err := leaf.VerifyHostname(host); err != nil {
			return nil, err
		}
	}
	return &tls.Certificate{Certificate: o.GetChain(), PrivateKey: key, Leaf: leaf}, nil
}

func newKey() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	return x509.MarshalPKCS8PrivateKey(key)
}

func parseKey(der []byte) (*ecdsa.PrivateKey, error) {
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	key, ok := parsed.(*ecdsa.PrivateKey)
	if err == nil && !ok {
		err = fmt.Errorf("got a key of type %T, expected ECDSA", parsed)
	}
	return key, err
}
