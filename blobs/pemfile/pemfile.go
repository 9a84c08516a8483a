// Package pemfile loads certificates and keys from PEM files as editors and shells save them: with byte order marks, in UTF-16,
// with any line ending, indented, or concatenated without a final newline.
//
// It imports nothing else of Pontoon, and every layer may import it.
package pemfile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"regexp"
)

var (
	// A BEGIN marker counts only at the start of a line or after a truncated block, so a block that is commented out stays a comment.
	beginMarker = regexp.MustCompile(`(?m)^[ \t]*([A-Za-z0-9+/=]{4,})?(-----BEGIN [^-\n]+-----)`)
	endMarker   = regexp.MustCompile(`-----END [^-\n]+-----`)
)

// Normalize returns the file in the form that encoding/pem reads.
//
// PEM is ASCII, so dropping NUL and non-ASCII bytes decodes UTF-16 and UTF-32 and removes byte order marks. Unlike a decoder,
// that also works for a bundle whose parts were saved in different encodings.
func Normalize(file []byte) []byte {
	text := make([]byte, 0, len(file))
	for _, b := range file {
		if b == '\r' {
			b = '\n'
		}
		if b != 0 && b < 0x80 {
			text = append(text, b)
		}
	}
	text = endMarker.ReplaceAll(text, []byte("\n$0\n"))
	text = beginMarker.ReplaceAll(text, []byte("$1\n$2\n"))
	var out []byte
	for line := range bytes.Lines(text) {
		line = bytes.TrimSpace(line)
		if len(line) > 0 {
			out = append(append(out, line...), '\n')
		}
	}
	return out
}

// Certificates returns the certificates of a file, and the number of certificate blocks that are truncated or damaged.
// Blocks of other types are ignored.
func Certificates(file []byte) (all []*x509.Certificate, damaged int) {
	text := Normalize(file)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, certificate)
		}
	}
	begun := bytes.Count(append([]byte("\n"), text...), []byte("\n-----BEGIN CERTIFICATE-----"))
	return all, begun - len(all)
}

// SystemPool returns a copy of the system's root certificates, or an empty pool if the system has none.
func SystemPool() *x509.CertPool {
	if pool, err := x509.SystemCertPool(); err == nil {
		return pool
	}
	return x509.NewCertPool()
}

// AddTo adds the certificates of a file to a pool. It skips damaged ones, as crypto/x509 does, and fails if none is left.
// The error reads as the rest of a sentence that starts with the name of the file.
func AddTo(pool *x509.CertPool, file []byte) error {
	all, damaged := Certificates(file)
	for _, certificate := range all {
		pool.AddCert(certificate)
	}
	switch {
	case len(all) > 0:
		return nil
	case damaged > 0:
		return errors.New("has no certificate in PEM that can be parsed: it is truncated or damaged, so copy the file again")
	case isDER(file):
		return errors.New("has no certificate in PEM: it is in DER, which `openssl x509 -inform der -in FILE` converts")
	}
	return errors.New("has no certificate in PEM")
}

// LoadKeyPair reads a certificate chain and its private key.
func LoadKeyPair(certificateFile, keyFile string) (tls.Certificate, error) {
	chain, err := os.ReadFile(certificateFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return KeyPair(chain, key)
}

// KeyPair parses a certificate chain and its private key.
func KeyPair(chain, key []byte) (tls.Certificate, error) {
	if isDER(chain) {
		return tls.Certificate{}, errors.New("the certificate is in DER, expected PEM: `openssl x509 -inform der -in FILE` converts it")
	}
	return tls.X509KeyPair(Normalize(chain), Normalize(key))
}

func isDER(file []byte) bool {
	_, err := x509.ParseCertificate(file)
	return err == nil
}
