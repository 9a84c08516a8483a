// Package keyset holds the public keys with which others sign tokens, and proves signatures by them. It takes no shared
// secret, so no public key can be mistaken for one. It does not judge claims, and asks no server.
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
	// MaxBytes bounds a document of keys.
	MaxBytes = 1 << 20
	// maxToken is in bytes.
	maxToken = 48 << 10
	// maxTries bounds the keys that are tried on a token, and the certificates that it brings.
	maxTries = 8
)

// Algorithms are all that are accepted.
func Algorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}
}

// ParseToken reads a JWT, and proves nothing. Its errors go on a sentence that begins "the token".
func ParseToken(token string, algorithms []jose.SignatureAlgorithm) (*jose.JSONWebSignature, error) {
	if len(token) > maxToken {
		return nil, fmt.Errorf("is longer than %d bytes", maxToken)
	}
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if other, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, fmt.Errorf("is signed with %.12q, expected a key pair and one of %v", other.Got, algorithms)
	}
	if err != nil {
		return nil, errors.New("is not a signed JWT") // the cause may repeat a part of it
	}
	return signed, nil
}

// Set is some keys. It never changes. Nil has none.
type Set struct {
	// byID has each key under all its names, and under none.
	byID  map[string][]jose.JSONWebKey
	roots *x509.CertPool
}

// ParseJWKS reads a key set. It passes over keys that it cannot use (RFC 7517, section 5), and refuses a set of only such.
func ParseJWKS(body []byte) (*Set, error) {
	var doc struct{ Keys []json.RawMessage }
	if json.Unmarshal(body, &doc) != nil {
		return nil, errors.New(`is no key set: expected JSON such as {"keys": [...]}`)
	}
	s := &Set{byID: map[string][]jose.JSONWebKey{}}
	for _, raw := range doc.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) == nil && (key.Use == "" || key.Use == "sig") {
			s.add(key.Public())
		}
	}
	if len(s.byID) == 0 {
		return nil, errors.New("has no RSA, EC or Ed25519 key for signatures (shared secrets, as for HS256, are refused)")
	}
	return s, nil
}

// ParseBundle reads certificates in PEM. Each is a key, whatever its dates, and an authority for Certified.
func ParseBundle(body []byte) (*Set, error) {
	all, damaged := pemfile.Certificates(body)
	if damaged > 0 {
		return nil, fmt.Errorf("has certificates that are cut short or damaged: %d of %d", damaged, damaged+len(all))
	}
	s := &Set{byID: map[string][]jose.JSONWebKey{}, roots: x509.NewCertPool()}
	for _, cert := range all {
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

// thumbprint is the kid of distribution 3 (RFC 7638).
func thumbprint(key *jose.JSONWebKey) string {
	sum, _ := key.Thumbprint(crypto.SHA256) // a key without one has no such name
	return base64.RawURLEncoding.EncodeToString(sum)
}

// libtrustID is the kid of distribution 2, which GitLab, Harbor and docker_auth send.
func libtrustID(der []byte) string {
	sum := sha256.Sum256(der)
	return string(bytes.Join(slices.Collect(slices.Chunk(base32.StdEncoding.AppendEncode(nil, sum[:30]), 4)), []byte(":")))
}

// Names says whether the kid of a token is that of a key of the set.
func (s *Set) Names(token *jose.JSONWebSignature) bool {
	id := token.Signatures[0].Header.KeyID
	return s != nil && id != "" && s.byID[id] != nil
}

// Signed says whether a key of the set has signed the token. A key in the token's header only names one of the set.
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

// Certified says whether the token is signed by a certificate that it brings (x5c), and that a bundle vouches for now.
// The chain is followed from its end, so that nothing is computed with a key of a stranger, who would choose a huge one.
func (s *Set) Certified(token *jose.JSONWebSignature) bool {
	chain := chainOf(token)
	if s == nil || s.roots == nil || len(chain) == 0 || len(chain) > maxTries { // no roots would mean the system's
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

// chainOf answers the certificates of a token's header, or else those of the key in it. The library hides the former.
func chainOf(token *jose.JSONWebSignature) []*x509.Certificate {
	var header struct{ X5c [][]byte }
	text, _ := token.DetachedCompactSerialize() // it was read from that form
	first, _, _ := strings.Cut(text, ".")
	raw, _ := base64.RawURLEncoding.DecodeString(first)
	_ = json.Unmarshal(raw, &header) // what cannot be read is no certificate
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
