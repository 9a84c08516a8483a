package trust

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

const (
	minSecretLen = 16 // bytes
	maxSecrets   = 8
	maxSecretLen = 1024
)

// GenerateSecret returns a new cluster secret of 256 random bits, encoded as 43 characters.
func GenerateSecret() string {
	b := make([]byte, 32)
	_, _ = rand.Read(b) // never fails (crypto/rand)
	return base64.RawURLEncoding.EncodeToString(b)
}

// ReadSecretFile reads secrets from a file, one per line, skipping blank lines. The first secret signs, and all are
// trusted. The warning for the operator is empty unless the file is world-readable, has a byte order mark, or starts with
// a short secret.
func ReadSecretFile(path string) (secrets []string, warning string, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, "", fmt.Errorf("read cluster secret: %w", err)
	}
	defer func() { _ = f.Close() }() // opened read-only
	info, err := f.Stat()
	if err != nil {
		return nil, "", fmt.Errorf("read cluster secret: %w", err)
	}
	const maxBytes = 2 * maxSecrets * maxSecretLen
	text, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if err != nil {
		return nil, "", fmt.Errorf("read cluster secret: %w", err)
	}
	if len(text) > maxBytes {
		return nil, "", fmt.Errorf("read cluster secret %s: more than %d bytes", path, maxBytes)
	}
	for line := range strings.Lines(string(text)) {
		if s := strings.TrimSpace(line); s != "" {
			secrets = append(secrets, s)
		}
	}
	foundBOM := slices.ContainsFunc(secrets, hasBOM)
	if err := checkSecrets(secrets); err != nil {
		if foundBOM {
			err = fmt.Errorf("%w (the file has a byte order mark: save it as UTF-8 without one)", err)
		}
		return nil, "", fmt.Errorf("read cluster secret %s: %w", path, err)
	}
	switch {
	case info.Mode().Perm()&0o007 != 0:
		warning = fmt.Sprintf("cluster secret %s can be read by every user (mode %04o): chmod 600 it", path, info.Mode().Perm())
	case len(secrets[0]) < 32:
		warning = fmt.Sprintf("cluster secret %s has only %d characters: generate one with `pontoon cluster secret`", path, len(secrets[0]))
	}
	if foundBOM {
		warning = strings.TrimSuffix(fmt.Sprintf("cluster secret %s has a byte order mark (BOM), which some Windows editors add. "+
			"The BOM is part of the secret, so nodes whose file lacks it do not trust this node. If the other nodes lack it, "+
			"save the file as UTF-8 without BOM; if the cluster already uses it, keep it until you rotate the secret; %s",
			path, warning), "; ")
	}
	return secrets, warning, nil
}

// hasBOM reports whether secret starts with a UTF-8 or UTF-16 byte order mark. The mark is not stripped, because existing
// clusters derive their keys from it.
func hasBOM(secret string) bool {
	return strings.HasPrefix(secret, "\ufeff") || strings.HasPrefix(secret, "\xff\xfe") || strings.HasPrefix(secret, "\xfe\xff")
}

// checkSecrets validates the number and lengths of the secrets. Its errors never contain a secret.
func checkSecrets(secrets []string) error {
	if n := len(secrets); n == 0 || n > maxSecrets {
		return fmt.Errorf("%d secrets, must be 1 to %d lines", n, maxSecrets)
	}
	for i, s := range secrets {
		if len(s) < minSecretLen || len(s) > maxSecretLen {
			return fmt.Errorf("secret %d has %d characters, must be %d to %d", i+1, len(s), minSecretLen, maxSecretLen)
		}
	}
	return nil
}
