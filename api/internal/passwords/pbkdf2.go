package passwords

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/hex"
	"regexp"
)

// The schemes of Harbor: PBKDF2 with a result of 16 bytes in hex, and a salt that is used as text. See src/common/utils/encrypt.go
// in https://github.com/goharbor/harbor.
const (
	// HarborSecret is the scheme of robot secrets, and of passwords with the version sha256.
	HarborSecret = "pbkdf2-sha256$4096"

	harborSHA1    = "pbkdf2-sha1$4096"
	harborStrong  = "pbkdf2-sha256$600000"
	pbkdf2Scheme  = "pbkdf2-"
	pbkdf2KeySize = 16
)

// pbkdf2Format captures the scheme and the salt.
var pbkdf2Format = regexp.MustCompile(`^\$(pbkdf2-(?:sha1\$4096|sha256\$4096|sha256\$600000))\$([!-#%-~]{16,64})\$[0-9a-f]{32}$`)

// FromHarbor converts the columns of Harbor's database to a hash, which has no Scheme if they are malformed. As in Harbor, an
// unknown version means pbkdf2_sha256.
func FromHarbor(version, salt, digest string) Hash {
	scheme := harborStrong
	switch version {
	case "sha1":
		scheme = harborSHA1
	case "sha256":
		scheme = HarborSecret
	}
	return joinHash(scheme, salt, digest)
}

// NewHarborSecret hashes a secret with the scheme HarborSecret and a random salt.
func NewHarborSecret(secret string) Hash { return pbkdf2Hash(HarborSecret, rand.Text(), secret) }

func joinHash(scheme, salt, digest string) Hash {
	return Hash("$" + scheme + "$" + salt + "$" + digest)
}

// pbkdf2Hash returns "" if the process may not use the scheme, as with GODEBUG=fips140=only.
func pbkdf2Hash(scheme, salt, password string) Hash {
	algorithm, rounds := sha256.New, 4096
	switch scheme {
	case harborSHA1:
		algorithm = sha1.New
	case harborStrong:
		rounds = 600_000
	}
	key, err := pbkdf2.Key(algorithm, password, []byte(salt), rounds, pbkdf2KeySize)
	if err != nil {
		return ""
	}
	return joinHash(scheme, salt, hex.EncodeToString(key))
}
