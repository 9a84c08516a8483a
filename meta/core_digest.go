package meta

import (
	"encoding/hex"
	"strings"

	// The digest's grammar and its registered algorithms, as the OCI specs publish them.
	_ "crypto/sha256"
	"crypto/sha512"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Digest is a content digest in the packed form used in keys and commands: one algorithm byte followed by the raw hash
// (33 bytes for sha256). It is comparable and sorts like its key. The empty Digest means none. ParseDigest and
// UnpackDigest return only well-formed values.
type Digest string

// Algorithm bytes. They are part of the key format, so existing values must never change (META-7).
const (
	SHA256 byte = 1
	SHA512 byte = 2
	SHA384 byte = 3
)

// algorithmOf returns the algorithm for an algorithm byte, or "" if it is unknown.
func algorithmOf(b byte) godigest.Algorithm {
	switch b {
	case SHA256:
		return godigest.SHA256
	case SHA512:
		return godigest.SHA512
	case SHA384:
		return godigest.SHA384
	}
	return ""
}

// ParseAlgorithm returns the algorithm byte for a name such as "sha256".
func ParseAlgorithm(name string) (byte, error) {
	switch name {
	case "sha256":
		return SHA256, nil
	case "sha512":
		return SHA512, nil
	case "sha384":
		return SHA384, nil
	}
	return 0, Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_DIGEST,
		"digest algorithm: got %q, expected sha256, sha512 or sha384", clip(name))
}

// ParseDigest parses the OCI form "algorithm:hex". It returns KIND_INVALID for uppercase hex, a wrong length or an
// unregistered algorithm.
func ParseDigest(s string) (Digest, error) {
	name, encoded, _ := strings.Cut(s, ":")
	algorithm, unregistered := ParseAlgorithm(name)
	if unregistered == nil && len(encoded) == 2*algorithmOf(algorithm).Size() && !strings.ContainsAny(encoded, "ABCDEF") {
		var room [1 + sha512.Size]byte
		if packed, err := hex.AppendDecode(append(room[:0], algorithm), []byte(encoded)); err == nil {
			return Digest(packed), nil
		}
	}
	if _, err := godigest.Parse(s); err != nil { // has the best messages, but its regular expressions are too slow for every pull
		return "", Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_DIGEST,
			"digest: got %q, expected <algorithm>:<lowercase hex>: %s", clip(s), err)
	}
	return "", unregistered
}

// UnpackDigest validates a packed digest from a command or a key.
func UnpackDigest(b []byte) (Digest, error) {
	if len(b) > 0 {
		if a := algorithmOf(b[0]); a != "" && len(b) == 1+a.Size() {
			return Digest(b), nil
		}
	}
	return "", Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_DIGEST,
		"digest: got %d packed bytes of no known algorithm", len(b))
}

// PackDigest returns the Digest for an algorithm byte and a raw hash.
func PackDigest(algorithm byte, sum []byte) (Digest, error) {
	return UnpackDigest(append([]byte{algorithm}, sum...))
}

// Algorithm returns the algorithm byte, or 0 for the empty Digest.
func (d Digest) Algorithm() byte {
	if d == "" {
		return 0
	}
	return d[0]
}

// String returns "algorithm:hex", or "" for the empty Digest.
func (d Digest) String() string {
	if d == "" {
		return ""
	}
	var room [len("sha512:") + 2*sha512.Size]byte
	return string(hex.AppendEncode(append(append(room[:0], algorithmOf(d[0])...), ':'), []byte(d[1:])))
}

// Bytes returns the packed form.
func (d Digest) Bytes() []byte { return []byte(d) }

// clip shortens a caller's input so that it can be quoted in a message.
func clip(s string) string { return units.Excerpt(s, 128) }
