// Package reread reloads files, such as secrets and certificates, that other programs replace while a node is running.
//
// # Guarantees
//
//   - Changes are detected by content, never by size, modification time or inode. This covers a write in place, a rename
//     (Vault Agent), a swap of the ..data symlink (the kubelet and CSI drivers), and a corrected file mode or ACL.
//   - If a [File] becomes unreadable or invalid, its previous value stays in use.
//
// # Non-guarantees
//
//   - The package starts no goroutine and uses no file system notifications. It notices a change only when it is called.
package reread

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
)

// maxBytes is the maximum size of a file.
const maxBytes = 16 << 20

// Text returns the content of a regular file. It removes a byte order mark and converts UTF-16, as Windows writes it, to
// UTF-8. It rejects other file types, because opening a named pipe would block until there is a writer.
func Text(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > maxBytes) {
		return nil, fmt.Errorf("%s is reloaded periodically: expected a regular file of at most 16MiB", path)
	}
	body, err := os.ReadFile(path)
	if err == nil {
		body, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), body)
	}
	return body, err
}

// Sum is a checksum over the contents of several files, including any errors from reading them.
type Sum [sha256.Size]byte

// Changed recomputes the checksum and reports whether it differs from the previous one. Call it before loading the files,
// so that the next call detects a change that happens in between.
func (s *Sum) Changed(paths []string) bool {
	before, h := *s, sha256.New()
	for _, path := range paths {
		body, err := Text(path)
		fmt.Fprintln(h, sha256.Sum256(body), err)
	}
	h.Sum(s[:0])
	return *s != before
}

// Secret parses a file that contains one secret, and removes trailing line breaks.
func Secret(body []byte) (string, error) {
	switch strings.TrimSpace(string(body)) {
	case "":
		return "", errors.New("is empty")
	case "<no value>":
		return "", errors.New("holds <no value>, which a template writes for a field that the secret lacks")
	}
	return strings.TrimRight(string(body), "\r\n"), nil
}

// Authorities parses a PEM file of CA certificates.
func Authorities(body []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if err := pemfile.AddTo(pool, body); err != nil {
		return nil, err
	}
	return pool, nil
}
