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

// maxKeys bounds the keys of a signer, each of which is tried on each signature.
const maxKeys = 16

// keys is a signer who holds one of these. As with cosign's --insecure-ignore-tlog, no log is asked for: a key has no time.
type keys []publicKey

type publicKey struct {
	crypto.PublicKey
	der []byte
}

func readKeys(text string) (keys, error) {
	blocks, err := readPEM(text, pemKey)
	if err != nil {
		return nil, err
	}
	if len(blocks) > maxKeys {
		return nil, fmt.Errorf("has %d keys, and at most %d are accepted", len(blocks), maxKeys)
	}
	var all keys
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

func (k keys) vouch(_ context.Context, s *signed) (proof, error) {
	if s.format == notationFormat {
		return proof{}, errStranger
	}
	for _, key := range k {
		if made(key.PublicKey, s.claim) {
			return proof{keys: [][]byte{keyID(key.der)}, said: s.message}, nil
		}
	}
	return proof{}, errStranger
}

// KeyIDs answers what judgements and revocations call each public key, or the key of each certificate, in a file.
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

// made says whether a key made a signature. A signature does not say how: cosign 2 hashes with SHA-256 for every curve, cosign 3
// with the hash that fits it, and key services pad RSA in either way.
func made(key crypto.PublicKey, c claim) bool {
	short, middle, long := c.short, c.middle, c.long
	switch key := key.(type) {
	case *ecdsa.PublicKey:
		fitting := map[int][]byte{384: middle[:], 521: long[:]}[key.Params().BitSize]
		return ecdsa.VerifyASN1(key, short[:], c.signature) || fitting != nil && ecdsa.VerifyASN1(key, fitting, c.signature)
	case *rsa.PublicKey:
		return rsa.VerifyPKCS1v15(key, crypto.SHA256, short[:], c.signature) == nil ||
			rsa.VerifyPKCS1v15(key, crypto.SHA384, middle[:], c.signature) == nil ||
			rsa.VerifyPKCS1v15(key, crypto.SHA512, long[:], c.signature) == nil ||
			rsa.VerifyPSS(key, crypto.SHA256, short[:], c.signature, nil) == nil
	case ed25519.PublicKey:
		return ed25519.Verify(key, c.message, c.signature) ||
			ed25519.VerifyWithOptions(key, long[:], c.signature, &ed25519.Options{Hash: crypto.SHA512}) == nil
	}
	return false
}
