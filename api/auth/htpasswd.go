package auth

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/bcrypt"
	utf16 "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Bounds of an htpasswd file.
const (
	// maxFile is in bytes.
	maxFile = 4 << 20
	// maxCost keeps one login below some 4 s; each step doubles it.
	maxCost = 16
	// maxNamed is how many faults of a file are told at once.
	maxNamed = 10
)

// parseHtpasswd reads lines of user:hash. Empty lines and lines that begin with # are skipped, and the last line of a user
// counts, as people append to the file. It answers every usable user, and what is wrong with the other lines, by their numbers;
// hashes are never part of that.
func parseHtpasswd(file []byte) (users map[string][]byte, faults []string) {
	users = map[string][]byte{}
	text, _, err := transform.Bytes(utf16.BOMOverride(transform.Nop), file) // PowerShell's > writes UTF-16
	if err != nil {
		return users, []string{err.Error()}
	}
	line, unnamed := 0, 0
	for raw := range bytes.Lines(text) {
		line++
		entry := strings.TrimSpace(strings.TrimPrefix(string(raw), "\ufeff"))
		if entry == "" || entry[0] == '#' {
			continue
		}
		user, hash, err := parseEntry(entry)
		delete(users, user)
		switch {
		case err == nil:
			users[user] = hash
		case len(faults) < maxNamed:
			faults = append(faults, fmt.Sprintf("line %d: %v", line, err))
		default:
			unnamed++
		}
	}
	if unnamed > 0 {
		faults = append(faults, fmt.Sprintf("%d more lines", unnamed))
	}
	return users, faults
}

// parseEntry reads one line. The user is answered also where the hash cannot be used.
func parseEntry(entry string) (user string, hash []byte, err error) {
	if strings.IndexByte(entry, 0) >= 0 {
		return "", nil, errors.New("is UTF-16 without a byte order mark: save the file as UTF-8")
	}
	user, text, ok := strings.Cut(entry, ":")
	if !ok {
		return "", nil, errors.New("expected user:hash")
	}
	if !validUser(user) {
		return "", nil, fmt.Errorf("expected a user name of 1 to %d bytes of UTF-8 without control characters", maxUser)
	}
	if text = strings.TrimSpace(text); strings.HasPrefix(text, "$$2") {
		text = strings.ReplaceAll(text, "$$", "$") // as Compose files have it; no hash has two
	}
	if err := validHash(text); err != nil {
		return user, nil, fmt.Errorf("user %q: %w", user, err)
	}
	return user, []byte(text), nil
}

func validUser(name string) bool {
	return name != "" && len(name) <= maxUser && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

// validHash: only bcrypt. MD5, SHA-1, crypt and plain text are what htpasswd also writes, and all fall to one graphics card.
func validHash(hash string) error {
	const want = "expected a bcrypt hash ($2y$…, made with `htpasswd -B`)"
	switch {
	case !strings.HasPrefix(hash, "$2a$") && !strings.HasPrefix(hash, "$2b$") && !strings.HasPrefix(hash, "$2y$"):
		return fmt.Errorf("%s, got %s", want, hashKind(hash))
	case len(hash) != 60:
		return fmt.Errorf("%s of 60 characters, got %d", want, len(hash))
	}
	cost, err := bcrypt.Cost([]byte(hash))
	if err != nil {
		return fmt.Errorf("%s: the cost cannot be read", want)
	}
	if cost < bcrypt.MinCost || cost > maxCost {
		return fmt.Errorf("bcrypt cost %d is not between %d and %d", cost, bcrypt.MinCost, maxCost)
	}
	if i := strings.IndexFunc(hash[7:], notBcrypt64); i >= 0 {
		return fmt.Errorf("%s: character %d is none of ./A-Za-z0-9", want, 7+i+1)
	}
	return nil
}

func notBcrypt64(r rune) bool {
	return (r < 'A' || r > 'Z') && (r < 'a' || r > 'z') && (r < '.' || r > '9')
}

// hashKind names what stands there without showing it.
func hashKind(hash string) string {
	switch {
	case strings.HasPrefix(hash, "$apr1$"), strings.HasPrefix(hash, "$1$"):
		return "MD5"
	case strings.HasPrefix(hash, "{SHA}"), strings.HasPrefix(hash, "{SSHA}"):
		return "SHA-1"
	case strings.HasPrefix(hash, "$5$"), strings.HasPrefix(hash, "$6$"):
		return "SHA-2 crypt"
	case strings.HasPrefix(hash, "$2"):
		return "a bcrypt version that is not supported"
	case hash == "":
		return "nothing"
	}
	return "plain text or crypt"
}
