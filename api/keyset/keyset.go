// Package keyset holds the public keys of external token issuers and verifies JWT signatures with them.
//
// # Guarantees
//
//   - Only asymmetric keys and algorithms are accepted, so a public key can never be used as an HMAC secret.
//
// # Non-guarantees
//
//   - The package does not validate claims and does not fetch keys from a server.
package keyset

import (
	"bytes"
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base32"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
)

const (
	// MaxBytes is the size limit that callers apply to a key set document.
	MaxBytes = 1 << 20
	// maxTokenBytes is the maximum size of a token.
	maxTokenBytes = 48 << 10
	// maxTries limits both the number of keys that are tried for a token and the length of its certificate chain.
	maxTries = 8
)

// Algorithms returns all accepted signature algorithms.
func Algorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{
		jose.RS256, jose.RS384, jose.RS512,
		jose.PS256, jose.PS384, jose.PS512,
		jose.ES256, jose.ES384, jose.ES512,
		jose.EdDSA,
	}
}

// ParseToken parses a JWT without verifying it. Its error messages complete a sentence that starts with "the token".
func ParseToken(token string, algorithms []jose.SignatureAlgorithm) (*jose.JSONWebSignature, error) {
	if len(token) > maxTokenBytes {
		return nil, fmt.Errorf("is longer than %d bytes", maxTokenBytes)
	}
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if algErr, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, fmt.Errorf("is signed with %.12q, expected a key pair and one of %v", algErr.Got, algorithms)
	}
	if err != nil {
		return nil, errors.New("is not a signed JWT") // the underlying error may quote the token
	}
	return signed, nil
}

// Set is an immutable set of public keys. A nil *Set is empty.
type Set struct {
	// byID indexes each key by its kid, its thumbprint and its libtrust ID. The entry for "" lists all keys.
	byID  map[string][]jose.JSONWebKey
	roots *x509.CertPool
}

// ParseJWKS parses a JSON Web Key Set, or the JWT keys of a SPIFFE bundle. It skips keys that it cannot use (RFC 7517,
// section 5), and returns an error if none remains.
func ParseJWKS(body []byte) (*Set, error) {
	var doc struct{ Keys []json.RawMessage }
	if json.Unmarshal(body, &doc) != nil {
		return nil, errors.New(`is no key set: expected JSON such as {"keys": [...]}`)
	}
	s := &Set{byID: map[string][]jose.JSONWebKey{}}
	for _, raw := range doc.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) == nil && (key.Use == "" || key.Use == "sig" || key.Use == "jwt-svid") {
			s.add(key.Public())
		}
	}
	if len(s.byID) == 0 {
		return nil, errors.New("has no RSA, EC or Ed25519 key for signatures (shared secrets, as for HS256, are rejected)")
	}
	return s, nil
}

// ParseBundle parses PEM certificates. Each certificate contributes its public key, regardless of its validity period,
// and is a trusted root for Certified.
func ParseBundle(body []byte) (*Set, error) {
	certs, damaged := pemfile.Certificates(body)
	if damaged > 0 {
		return nil, fmt.Errorf("has certificates that are cut short or damaged: %d of %d", damaged, damaged+len(certs))
	}
	s := &Set{byID: map[string][]jose.JSONWebKey{}, roots: x509.NewCertPool()}
	for _, cert := range certs {
		s.roots.AddCert(cert)
		s.add(jose.JSONWebKey{Key: cert.PublicKey})
	}
	if len(s.byID) == 0 {
		return nil, errors.New("has no certificate in PEM")
	}
	return s, nil
}

func (s *Set) add(key jose.JSONWebKey) {
	der, err := x509.MarshalPKIXPublicKey(key.Key)
	if err != nil || !key.Valid() {
		return
	}
	for id := range map[string]bool{"": true, key.KeyID: true, thumbprint(&key): true, libtrustID(der): true} {
		s.byID[id] = append(s.byID[id], key)
	}
}

// thumbprint returns the RFC 7638 thumbprint, which distribution 3 uses as the kid.
func thumbprint(key *jose.JSONWebKey) string {
	sum, _ := key.Thumbprint(crypto.SHA256) // on error, the thumbprint is empty
	return base64.RawURLEncoding.EncodeToString(sum)
}

// libtrustID returns the kid in the format of distribution 2, which GitLab, Harbor and docker_auth send.
func libtrustID(der []byte) string {
	sum := sha256.Sum256(der)
	return string(bytes.Join(slices.Collect(slices.Chunk(base32.StdEncoding.AppendEncode(nil, sum[:30]), 4)), []byte(":")))
}

// Names reports whether the token's kid identifies a key in the set.
func (s *Set) Names(token *jose.JSONWebSignature) bool {
	id := token.Signatures[0].Header.KeyID
	return s != nil && id != "" && s.byID[id] != nil
}

// Signed reports whether a key in the set has signed the token. A key that is embedded in the token's header is not
// trusted; it only selects a key from the set.
func (s *Set) Signed(token *jose.JSONWebSignature) bool {
	if s == nil {
		return false
	}
	header := token.Signatures[0].Header
	keys := s.byID[header.KeyID]
	if header.JSONWebKey != nil {
		keys = s.byID[thumbprint(header.JSONWebKey)]
	}
	return slices.ContainsFunc(keys[:min(len(keys), maxTries)], func(key jose.JSONWebKey) bool {
		return (key.Algorithm == "" || key.Algorithm == header.Algorithm) && signedBy(token, key.Key)
	})
}

// Certified reports whether the token is signed by a certificate that it includes (x5c), and that certificate currently
// chains to a root in the bundle. The chain is verified starting at the root. This avoids any computation with an
// untrusted key, which an attacker could make huge to waste CPU time.
func (s *Set) Certified(token *jose.JSONWebSignature) bool {
	chain := certificateChain(token)
	if s == nil || s.roots == nil || len(chain) == 0 || len(chain) > maxTries { // nil roots would select the system's roots
		return false
	}
	options := x509.VerifyOptions{Roots: s.roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, cert := range slices.Backward(chain[1:]) {
		if _, err := cert.Verify(options); err == nil {
			options.Intermediates.AddCert(cert)
		}
	}
	_, err := chain[0].Verify(options)
	return err == nil && signedBy(token, chain[0].PublicKey)
}

// certificateChain returns the x5c certificates of the token's header, or else those of the embedded key. It parses the
// header itself, because go-jose does not expose the unverified chain.
func certificateChain(token *jose.JSONWebSignature) []*x509.Certificate {
	var header struct{ X5c [][]byte }
	text, _ := token.DetachedCompactSerialize() // cannot fail: the token was parsed from the compact form
	first, _, _ := strings.Cut(text, ".")
	raw, _ := base64.RawURLEncoding.DecodeString(first)
	_ = json.Unmarshal(raw, &header) // a malformed header yields no certificates
	if key := token.Signatures[0].Header.JSONWebKey; key != nil && len(header.X5c) == 0 {
		return key.Certificates
	}
	chain, _ := x509.ParseCertificates(bytes.Join(header.X5c, nil))
	return chain
}

func signedBy(token *jose.JSONWebSignature, key any) bool {
	_, err := token.Verify(key)
	return err == nil
}
