package signature

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
)

const (
	pemKey, pemCertificate = "PUBLIC KEY", "CERTIFICATE"
	// maxFile limits the size of a key, certificate or trust file, in bytes.
	maxFile = 256 << 10
)

// errPrivateKey deliberately quotes none of the input.
var errPrivateKey = errors.New("contains a private key: give only the public key, such as cosign.pub")

// pemBlock is more lenient than package pem, because YAML indents lines, web forms join them, and environment variables
// contain a literal "\n".
var pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]{1,40})-----(.*?)-----END ([A-Z0-9 ]{1,40})-----`)

// Text normalizes a file to the form in which a signer stores it: UTF-8 without a byte order mark, with DER and
// base64-encoded PEM converted to PEM. It rejects a private key, so that a client never sends one.
func Text(file []byte) (string, error) {
	if len(file) > maxFile {
		return "", fmt.Errorf("exceeds the limit of %d bytes", maxFile)
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), file) // PowerShell's > operator writes UTF-16.
	if err != nil {
		return "", fmt.Errorf("is not text: %w", err)
	}
	if ascii := pemfile.Normalize(file); bytes.IndexByte(text, 0) >= 0 && bytes.Contains(ascii, []byte("-----BEGIN ")) {
		text = ascii // UTF-16 without a byte order mark
	}
	der := file
	if plain, err := decodeBase64(string(text)); err == nil && bytes.Contains(plain, []byte("-----BEGIN ")) {
		text = plain // base64-encoded PEM, as in a Kubernetes Secret
	} else if err == nil {
		der = plain // PEM without its BEGIN and END lines
	}
	if bytes.Contains(text, []byte("PRIVATE KEY")) || isPrivate(der) {
		return "", errPrivateKey
	}
	if _, err := x509.ParsePKIXPublicKey(der); err == nil {
		return writePEM(pemKey, der), nil
	}
	if _, err := x509.ParseCertificate(der); err == nil {
		return writePEM(pemCertificate, der), nil
	}
	if !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
		return "", errors.New("is neither UTF-8 nor one certificate or public key in DER: save it as UTF-8, or export it as PEM")
	}
	return string(text), nil
}

func isPrivate(der []byte) bool {
	_, pkcs8 := x509.ParsePKCS8PrivateKey(der)
	_, pkcs1 := x509.ParsePKCS1PrivateKey(der)
	_, ec := x509.ParseECPrivateKey(der)
	return pkcs8 == nil || pkcs1 == nil || ec == nil
}

func decodeBase64(s string) ([]byte, error) {
	s = strings.NewReplacer(`\n`, "", `\r`, "").Replace(s)
	return base64.StdEncoding.DecodeString(strings.Join(strings.Fields(s), ""))
}

// readPEM returns the PEM blocks in text, which must all be of the given kind. Text between the blocks is ignored.
func readPEM(text, kind string) (all [][]byte, err error) {
	if text, err = Text([]byte(text)); err != nil {
		return nil, err
	}
	blocks := pemBlock.FindAllStringSubmatch(text, -1)
	for i, block := range blocks {
		der, err := decodeBase64(block[2])
		switch got := block[1]; {
		case err != nil || got != block[3]:
			return nil, fmt.Errorf("block %d is damaged between its BEGIN and END: copy the file again", i+1)
		case got == "RSA PUBLIC KEY" && kind == pemKey:
			key, err := x509.ParsePKCS1PublicKey(der)
			if err == nil {
				der, err = x509.MarshalPKIXPublicKey(key)
			}
			if err != nil {
				return nil, fmt.Errorf("key %d is damaged: %w", i+1, err)
			}
		case got == pemCertificate && kind == pemKey:
			return nil, fmt.Errorf("block %d is a CERTIFICATE, expected a PUBLIC KEY: `openssl x509 -pubkey -noout` prints its key", i+1)
		case got != kind:
			return nil, fmt.Errorf("block %d is a %s, expected a %s", i+1, got, kind)
		}
		all = append(all, der)
	}
	switch {
	case strings.Count(text, "-----BEGIN") != len(blocks) || strings.Count(text, "-----END") != len(blocks):
		return nil, errors.New("has a block without its BEGIN or END line: copy the file again")
	case strings.TrimSpace(text) == "":
		return nil, fmt.Errorf("is empty, expected -----BEGIN %s-----", kind)
	case len(all) == 0:
		return nil, fmt.Errorf("has no line -----BEGIN %s-----: give the content of a PEM file", kind)
	}
	return all, nil
}

func writePEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func readCertificates(text string) (all []*x509.Certificate, err error) {
	blocks, err := readPEM(text, pemCertificate)
	for i, der := range blocks {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("certificate %d is damaged: %w", i+1, err)
		}
		all = append(all, c)
	}
	return all, err
}

// readJSON is like Text, for JSON. Unlike the libraries, it reports the line of a syntax error.
func readJSON(file []byte) (string, error) {
	text, err := Text(file)
	if err != nil {
		return "", err
	}
	if strings.TrimSpace(text) == "" {
		return "", errors.New("is empty, expected JSON")
	}
	err = json.Unmarshal([]byte(text), &json.RawMessage{})
	if syntax := (*json.SyntaxError)(nil); errors.As(err, &syntax) {
		line := 1 + strings.Count(text[:max(syntax.Offset-1, 0)], "\n")
		return "", fmt.Errorf("line %d is not valid JSON (use plain quotes, no comments and no trailing commas): %w", line, err)
	}
	return text, err
}
