package crypt

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
)

const (
	// maxRecipients limits the offline recipients, and with them the size of the header of each object.
	maxRecipients = 16
	// maxIdentityFile limits an identity file, in bytes.
	maxIdentityFile = 64 << 10
	secretPrefix    = "AGE-SECRET-KEY-"
)

// ForNode returns keys that encrypt to the first identity and to the offline recipients, and decrypt with all identities. At
// least one recipient must not belong to an identity.
func ForNode(identities []age.Identity, offline []age.Recipient) (Keys, error) {
	var own []age.Recipient
	for _, identity := range identities {
		switch identity := identity.(type) {
		case *age.X25519Identity:
			own = append(own, identity.Recipient())
		case *age.HybridIdentity:
			own = append(own, identity.Recipient())
		}
	}
	if len(own) == 0 {
		return Keys{}, errors.New("the nodes have no key")
	}
	isOffline := func(r age.Recipient) bool {
		return !slices.ContainsFunc(own, func(o age.Recipient) bool { return fmt.Sprint(o) == fmt.Sprint(r) })
	}
	if !slices.ContainsFunc(offline, isOffline) {
		return Keys{}, errors.New("no recipient is an offline key, because the nodes' identity file has all of them: " +
			"create a second key with `pontoon backup keygen FILE`, list its public key, and keep its file away from the nodes")
	}
	k := Keys{Identities: identities, recipients: append(own[:1:1], offline...)}
	if _, err := k.Encrypt(io.Discard); err != nil { // For example, age does not mix post-quantum and classic keys.
		return Keys{}, err
	}
	return k, nil
}

// ParseRecipients parses public keys.
func ParseRecipients(texts []string) (all []age.Recipient, err error) {
	if len(texts) > maxRecipients {
		return nil, fmt.Errorf("got %d recipients, expected at most %d", len(texts), maxRecipients)
	}
	for i, text := range texts {
		if strings.Contains(strings.ToUpper(text), secretPrefix) {
			return nil, fmt.Errorf("entry %d is a secret key: list its public key, which starts with age1, and keep the secret key offline",
				i+1)
		}
		parsed, err := age.ParseRecipients(strings.NewReader(strings.TrimSpace(text)))
		if err != nil || len(parsed) != 1 {
			return nil, fmt.Errorf("entry %d is not an age public key: "+
				"expected the age1… that `pontoon backup keygen` or age-keygen prints; "+
				"SSH keys and plugins are not supported", i+1)
		}
		all = append(all, parsed[0])
	}
	return all, nil
}

// ReadIdentities reads the secret keys in an age identity file, in any text encoding and with any line ending. The file may be
// a pipe.
func ReadIdentities(path string) ([]age.Identity, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only, so the error does not matter
	body, err := io.ReadAll(io.LimitReader(f, maxIdentityFile+1))
	if err != nil {
		return nil, err
	}
	if len(body) > maxIdentityFile {
		return nil, fmt.Errorf("%s has over %d bytes, expected an age identity file", path, maxIdentityFile)
	}
	identities, err := parseIdentities(string(pemfile.Normalize(body)))
	if err != nil {
		return nil, fmt.Errorf("%s %w", path, err)
	}
	return identities, nil
}

// parseIdentities parses normalized text. Its errors read as the rest of a sentence that starts with the name of the file.
func parseIdentities(text string) (all []age.Identity, err error) {
	if strings.HasPrefix(text, magic) || strings.Contains(text, "-----BEGIN AGE ENCRYPTED FILE-----") {
		return nil, errors.New("is itself encrypted: decrypt it with `age --decrypt` first")
	}
	for line := range strings.Lines(text) {
		switch key := strings.ToUpper(line); {
		case strings.HasPrefix(key, "#"), strings.HasPrefix(key, "PUBLIC KEY:"), strings.HasPrefix(key, "AGE1"):
		case strings.HasPrefix(key, secretPrefix):
			parsed, err := age.ParseIdentities(strings.NewReader(key))
			if err != nil { // The cause may quote the key.
				return nil, fmt.Errorf("has a mistyped or truncated key: check key number %d", len(all)+1)
			}
			all = append(all, parsed...)
		default:
			return nil, errors.New("is not an age identity file: expected only comments and lines that start with " + secretPrefix +
				"; SSH keys and plugins are not supported")
		}
	}
	if len(all) == 0 {
		return nil, errors.New("has no secret key: expected a line that starts with " + secretPrefix + ", not only the public key")
	}
	return all, nil
}

// GenerateIdentity returns the content of a new identity file, and its public key.
func GenerateIdentity() (file, recipient string, err error) {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		return "", "", fmt.Errorf("generate a key: %w", err)
	}
	recipient = identity.Recipient().String()
	return "# public key: " + recipient + "\n" + identity.String() + "\n", recipient, nil
}
