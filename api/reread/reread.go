// Package reread follows files of secrets and certificates that others replace while a node runs.
//
// It goes by what a path yields, never by size, time or inode. So it sees a write in place, a rename (Vault Agent), a swap of
// the link ..data (the kubelet, the CSI driver), and a mode or ACL that was mended. It starts no goroutine and asks the kernel
// for no notifications: it looks when it is asked.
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

// maxBytes bounds a file.
const maxBytes = 16 << 20

// Text answers a regular file as UTF-8, also if Windows has saved it. It opens no pipe, which would wait for its writer.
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

// Sum stands for what several files hold, or why they cannot be read.
type Sum [sha256.Size]byte

// Changed takes the sum anew, and says whether it is another. Call it before the files are used: a change in between is then
// seen the next time.
func (s *Sum) Changed(paths []string) bool {
	before, h := *s, sha256.New()
	for _, path := range paths {
		body, err := Text(path)
		fmt.Fprintln(h, sha256.Sum256(body), err)
	}
	h.Sum(s[:0])
	return *s != before
}

// Secret parses a file that holds one, without the end of its line.
func Secret(body []byte) (string, error) {
	switch strings.TrimSpace(string(body)) {
	case "":
		return "", errors.New("is empty")
	case "<no value>":
		return "", errors.New("holds <no value>, which a template writes for a field that the secret lacks")
	}
	return strings.TrimRight(string(body), "\r\n"), nil
}

// Authorities parses a file of certificates.
func Authorities(body []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if err := pemfile.AddTo(pool, body); err != nil {
		return nil, err
	}
	return pool, nil
}
