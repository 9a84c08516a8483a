package policy

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"hash/crc32"
	"strings"
)

// A generated secret is a prefix for its kind, followed by 256 random bits and their CRC-32 in base32. Secret scanners
// can match it with
//
//	pontoon(robot|token)[A-Z2-7]{58}
const (
	robotPrefix    = "pontoonrobot"
	personalPrefix = "pontoontoken"
)

// ExpiresSoon is how long before a secret expires that warnings begin, in nanoseconds (14 days).
const ExpiresSoon int64 = 14 * 24 * 3600 * 1e9

var secretEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// NewSecret encodes random bytes as a secret for subject. It returns the secret and the hash to store.
func NewSecret(subject string, random [32]byte) (secret string, sum [sha256.Size]byte) {
	secret = personalPrefix
	if strings.HasPrefix(subject, KindRobot) {
		secret = robotPrefix
	}
	secret += secretEncoding.EncodeToString(binary.BigEndian.AppendUint32(random[:], crc32.ChecksumIEEE(random[:])))
	return secret, sha256.Sum256([]byte(secret))
}

// ParseSecret returns the kind of a secret, KindRobot or KindUser, and its hash. ok is false for any text that NewSecret
// cannot produce, such as a password.
func ParseSecret(secret string) (kind string, sum [sha256.Size]byte, ok bool) {
	kind = KindRobot
	rest, ok := strings.CutPrefix(secret, robotPrefix)
	if !ok {
		kind = KindUser
		rest, ok = strings.CutPrefix(secret, personalPrefix)
	}
	if !ok {
		return "", sum, false
	}
	raw, err := secretEncoding.DecodeString(rest)
	if err != nil || len(raw) < 32 {
		return "", sum, false
	}
	encoded, sum := NewSecret(kind, [32]byte(raw))
	return kind, sum, encoded == secret
}
