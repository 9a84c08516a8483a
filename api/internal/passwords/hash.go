// Package passwords hashes and verifies passwords, and recognizes guessable ones.
//
// New hashes use Argon2id on the whole password in Unicode normalization form NFC. bcrypt hashes are verified as htpasswd
// creates them: on the first 72 bytes, without normalization. Harbor's PBKDF2 hashes are verified without normalization too.
// The package does not limit concurrency.
package passwords

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"regexp"
	"strings"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/bcrypt"

	"github.com/pontoon-registry/pontoon/meta/unicode15"
)

// Of the equivalent Argon2id configurations that OWASP recommends, this one needs the least memory. A node computes a hash
// on every second core at once.
const (
	// Current is the scheme of new hashes.
	Current = "argon2id$v=19$m=7168,t=5,p=1"

	argonKiB, argonPasses, argonLanes = 7168, 5, 1
	saltSize, keySize                 = 16, 32

	argonPrefix  = "$" + Current + "$"
	bcryptScheme = "bcrypt$"
	// BcryptMaxLen is the number of password bytes that bcrypt uses.
	BcryptMaxLen = 72
)

var (
	argonFormat  = regexp.MustCompile(`^` + regexp.QuoteMeta(argonPrefix) + `[A-Za-z0-9+/]{22}\$[A-Za-z0-9+/]{43}$`)
	bcryptFormat = regexp.MustCompile(`^\$2[aby]\$(0[4-9]|1[0-6])\$[./A-Za-z0-9]{53}$`)
)

// Hash is a password hash with its parameters and salt, in the modular crypt format.
type Hash string

// New hashes a password with the Current scheme and a random salt.
func New(password string) Hash {
	salt := make([]byte, saltSize)
	_, _ = rand.Read(salt) // never fails
	return argonHash(password, salt)
}

func argonHash(password string, salt []byte) Hash {
	key := argon2.IDKey([]byte(Normalize(password)), salt, argonPasses, argonKiB, argonLanes, keySize)
	return Hash(argonPrefix + base64.RawStdEncoding.EncodeToString(salt) + "$" + base64.RawStdEncoding.EncodeToString(key))
}

// Normalize returns the form of a password that is hashed, so that every way of typing a character has the same result.
func Normalize(password string) string { return unicode15.NFC(password) }

// Decoy returns a hash that takes as long to verify as the hashes of a scheme, and matches no known password.
func Decoy(scheme string) Hash {
	if cost, ok := strings.CutPrefix(scheme, bcryptScheme); ok {
		return Hash("$2y$" + cost + "$" + strings.Repeat(".", 53))
	}
	if strings.HasPrefix(scheme, pbkdf2Scheme) {
		return joinHash(scheme, strings.Repeat("A", 32), strings.Repeat("0", 32))
	}
	return joinHash(scheme, strings.Repeat("A", 22), strings.Repeat("A", 43))
}

// Scheme returns the algorithm and cost of the hash, or "" if the hash is malformed or not supported.
func (h Hash) Scheme() string {
	if argonFormat.MatchString(string(h)) {
		return Current
	}
	if parts := bcryptFormat.FindStringSubmatch(string(h)); parts != nil {
		return bcryptScheme + parts[1]
	}
	if parts := pbkdf2Format.FindStringSubmatch(string(h)); parts != nil {
		return parts[1]
	}
	return ""
}

// Matches reports whether h is a hash of the password.
func (h Hash) Matches(password string) bool {
	if parts := pbkdf2Format.FindStringSubmatch(string(h)); parts != nil {
		return subtle.ConstantTimeCompare([]byte(h), []byte(pbkdf2Hash(parts[1], parts[2], password))) == 1
	}
	switch h.Scheme() {
	case "":
		return false
	case Current:
		encoded, _, _ := strings.Cut(string(h[len(argonPrefix):]), "$")
		salt, err := base64.RawStdEncoding.DecodeString(encoded)
		return err == nil && subtle.ConstantTimeCompare([]byte(h), []byte(argonHash(password, salt))) == 1
	}
	return bcrypt.CompareHashAndPassword([]byte(h), []byte(password)) == nil
}

// Truncates reports whether h may match because it ignores the end of the password.
func (h Hash) Truncates(password string) bool {
	if strings.HasPrefix(h.Scheme(), pbkdf2Scheme) {
		return strings.HasSuffix(password, "\x00") // HMAC pads its key with zeros
	}
	return strings.HasPrefix(h.Scheme(), bcryptScheme) && len(password) >= BcryptMaxLen
}
