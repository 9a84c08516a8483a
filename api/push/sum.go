package push

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding"
	"hash"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Sum is a running hash (BLOB-2). That of an upload travels in the ledger (BLOB-4).
type Sum struct {
	algorithm byte
	hash.Hash
}

// NewSum begins a hash; algorithm comes from meta.ParseAlgorithm or a Digest.
func NewSum(algorithm byte) *Sum {
	switch algorithm {
	case meta.SHA256:
		return &Sum{algorithm, sha256.New()}
	case meta.SHA384:
		return &Sum{algorithm, sha512.New384()}
	case meta.SHA512:
		return &Sum{algorithm, sha512.New()}
	}
	return nil
}

// resumeSum continues a hash from its state; nil when the state does not
// unmarshal (another Go release, FIPS mode): the bytes are then read again.
func resumeSum(algorithm byte, state []byte) *Sum {
	s := NewSum(algorithm)
	if s == nil || len(state) == 0 {
		return nil
	}
	u, ok := s.Hash.(encoding.BinaryUnmarshaler)
	if !ok || u.UnmarshalBinary(state) != nil {
		return nil
	}
	return s
}

// state answers the hash state as SaveUpload carries it; nil for no hash.
func (s *Sum) state() []byte {
	if s == nil {
		return nil
	}
	m, ok := s.Hash.(encoding.BinaryMarshaler)
	if !ok {
		return nil
	}
	b, err := m.MarshalBinary()
	if err != nil {
		return nil
	}
	return b
}

// Digest answers the digest of what was written.
func (s *Sum) Digest() (meta.Digest, error) { return meta.PackDigest(s.algorithm, s.Sum(nil)) }

// Verify answers Mismatch unless body is what d says.
func Verify(d meta.Digest, body []byte) error {
	computed, err := digestOf(d.Algorithm(), body)
	if err == nil && computed != d {
		return Mismatch(d, computed)
	}
	return err
}

func digestOf(algorithm byte, body []byte) (meta.Digest, error) {
	s := NewSum(algorithm)
	if s == nil {
		return "", invalid(metav1.Noun_NOUN_DIGEST, "digest: expected one of sha256, sha384 or sha512")
	}
	_, _ = s.Write(body) // a hash never fails
	return s.Digest()
}
