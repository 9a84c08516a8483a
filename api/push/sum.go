package push

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding"
	"hash"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Sum is a running hash (BLOB-2). An upload's hash state is saved in the metadata, so any node can resume it (BLOB-4).
type Sum struct {
	algorithm byte
	hash.Hash
}

// NewSum returns a new hash, or nil for an unknown algorithm. algorithm comes from meta.ParseAlgorithm or a Digest.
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

// resumeSum restores a hash from its state. It returns nil if the state cannot be unmarshaled, for example in another Go
// release or in FIPS mode. The finished object is then hashed again.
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

// state returns the hash state for SaveUpload, or nil if it is unavailable.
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

// Digest returns the digest of the bytes written so far.
func (s *Sum) Digest() (meta.Digest, error) { return meta.PackDigest(s.algorithm, s.Sum(nil)) }

// Verify returns a Mismatch error if body does not match d.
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
