package auth

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/bcrypt"
	utf16 "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Limits for an htpasswd file.
const (
	// maxFile is in bytes.
	maxFile = 4 << 20
	// maxCost keeps one login below about 4 seconds. Each step doubles the time.
	maxCost = 16
	// maxReportedLines limits the invalid lines that are reported individually.
	maxReportedLines = 10
)

// otherHashPattern matches a line with an MD5 or SHA hash.
var otherHashPattern = regexp.MustCompile(`^[^:]*:(\$(apr1|1|5|6)\$|\{S?SHA\})`)

// parseHtpasswd parses user:hash lines, skipping empty lines and those that start with #. A user's last line wins,
// because people append to the file. It returns the valid users, the names that count as present, and the problems of
// up to maxProblems lines. The problems never contain hashes.
func parseHtpasswd(file []byte, maxProblems int) (users map[string][]byte, names map[string]bool, problems []string) {
	users, names = map[string][]byte{}, map[string]bool{}
	text, _, err := transform.Bytes(utf16.BOMOverride(transform.Nop), file) // PowerShell's > writes UTF-16
	if err != nil {
		return users, names, []string{err.Error()}
	}
	line, unreported := 0, 0
	for raw := range bytes.Lines(text) {
		line++
		entry := strings.TrimSpace(strings.TrimPrefix(string(raw), "\ufeff"))
		if entry == "" || entry[0] == '#' {
			continue
		}
		user, hash, err := parseEntry(entry)
		// Forgetting -B in a password change removes no user. Any other invalid hash, such as one that is locked with "!", does.
		names[user] = err == nil || otherHashPattern.MatchString(entry)
		delete(users, user)
		switch {
		case err == nil:
			users[user] = hash
		case len(problems) < maxProblems:
			problems = append(problems, fmt.Sprintf("line %d: %v", line, err))
		default:
			unreported++
		}
	}
	if unreported > 0 {
		problems = append(problems, fmt.Sprintf("%d more lines", unreported))
	}
	return users, names, problems
}

// parseEntry parses one line. It returns the user even if the hash is invalid.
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
	text = strings.TrimSpace(text)
	if strings.HasPrefix(text, "$$2") {
		text = strings.ReplaceAll(text, "$$", "$") // undo Compose's escaping; no hash contains "$$"
	}
	if err := validateHash(text); err != nil {
		return user, nil, fmt.Errorf("user %q: %w", user, err)
	}
	return user, []byte(text), nil
}

func validUser(name string) bool {
	return name != "" && len(name) <= maxUser && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

// validateHash accepts only bcrypt. The other formats of htpasswd (MD5, SHA-1, crypt and plain text) can be cracked with
// one GPU.
func validateHash(hash string) error {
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

// hashKind names a hash's format without revealing the hash.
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
