package signature

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
)

// maxKeys limits the keys of a signer, because each key is tried on each signature.
const maxKeys = 16

// keyVerifier verifies signatures made with one of a list of keys. As with cosign's --insecure-ignore-tlog, it requires
// no transparency log, because a key has no validity period.
type keyVerifier []publicKey

type publicKey struct {
	crypto.PublicKey
	der []byte
}

func readKeys(text string) (keyVerifier, error) {
	blocks, err := readPEM(text, pemKey)
	if err != nil {
		return nil, err
	}
	if len(blocks) > maxKeys {
		return nil, fmt.Errorf("has %d keys, and at most %d are accepted", len(blocks), maxKeys)
	}
	var all keyVerifier
	for i, der := range blocks {
		key, err := x509.ParsePKIXPublicKey(der)
		if err != nil {
			return nil, fmt.Errorf("key %d is damaged: %w", i+1, err)
		}
		switch key := key.(type) {
		case *ecdsa.PublicKey, ed25519.PublicKey:
		case *rsa.PublicKey:
			if bits := key.N.BitLen(); bits < 2048 || bits > maxBits {
				return nil, fmt.Errorf("key %d is RSA with %d bits, expected 2048 to %d", i+1, bits, maxBits)
			}
		default:
			return nil, fmt.Errorf("key %d cannot sign: expected ECDSA, RSA or Ed25519", i+1)
		}
		all = append(all, publicKey{key, der})
	}
	return all, nil
}

func (k keyVerifier) verify(_ context.Context, s *parsedSignature) (match, error) {
	if s.format == notationFormat {
		return match{}, errUnknownSigner
	}
	for _, key := range k {
		if isSignedBy(key.PublicKey, s.cosignSignature) {
			return match{keys: [][]byte{keyID(key.der)}, payload: s.message}, nil
		}
	}
	return match{}, errUnknownSigner
}

// KeyIDs returns the IDs, as used in results and revocations, of the public keys or of the certificates' keys in a file.
func KeyIDs(file []byte) (ids [][]byte, err error) {
	text, err := Text(file)
	if err != nil {
		return nil, err
	}
	if strings.Contains(text, "BEGIN "+pemCertificate) {
		all, err := readCertificates(text)
		return idsOf(all), err
	}
	all, err := readKeys(text)
	for _, key := range all {
		ids = append(ids, keyID(key.der))
	}
	return ids, err
}

func keyID(der []byte) []byte {
	sum := sha256.Sum256(der)
	return sum[:]
}

func idsOf(chain []*x509.Certificate) (ids [][]byte) {
	for _, c := range chain {
		ids = append(ids, keyID(c.RawSubjectPublicKeyInfo))
	}
	return ids
}

// isSignedBy reports whether key made the signature. A signature does not name its algorithm, so several are tried:
// cosign 2 uses SHA-256 for every curve, cosign 3 uses the hash that matches the curve, and key services use either RSA
// padding.
func isSignedBy(key crypto.PublicKey, c cosignSignature) bool {
	sum256, sum384, sum512 := c.sum256, c.sum384, c.sum512
	switch key := key.(type) {
	case *ecdsa.PublicKey:
		curveSum := map[int][]byte{384: sum384[:], 521: sum512[:]}[key.Params().BitSize]
		return ecdsa.VerifyASN1(key, sum256[:], c.signature) || (curveSum != nil && ecdsa.VerifyASN1(key, curveSum, c.signature))
	case *rsa.PublicKey:
		return rsa.VerifyPKCS1v15(key, crypto.SHA256, sum256[:], c.signature) == nil ||
			rsa.VerifyPKCS1v15(key, crypto.SHA384, sum384[:], c.signature) == nil ||
			rsa.VerifyPKCS1v15(key, crypto.SHA512, sum512[:], c.signature) == nil ||
			rsa.VerifyPSS(key, crypto.SHA256, sum256[:], c.signature, nil) == nil
	case ed25519.PublicKey:
		return ed25519.Verify(key, c.message, c.signature) ||
			ed25519.VerifyWithOptions(key, sum512[:], c.signature, &ed25519.Options{Hash: crypto.SHA512}) == nil
	}
	return false
}
