package harbordump

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
)

// encryptedPrefix marks a value as base64 of an initialization vector and AES-CFB ciphertext. Other values are only base64.
const encryptedPrefix = "<enc-v1>"

// Key is the key with which Harbor encrypts secrets in its database.
type Key struct{ block cipher.Block }

// ParseKey parses Harbor's key file.
func ParseKey(file []byte) (*Key, error) {
	// Harbor uses the file as it is, so a newline may be part of the key.
	if block, err := aes.NewCipher(file); err == nil {
		return &Key{block}, nil
	}
	text, err := io.ReadAll(yamlfile.UTF8(bytes.NewReader(file)))
	if err != nil {
		return nil, err
	}
	text = bytes.TrimSpace(text)
	block, err := aes.NewCipher(text)
	if err != nil {
		return nil, fmt.Errorf("the key has %d bytes, expected 16: use Harbor's file secret/keys/secretkey", len(text))
	}
	return &Key{block}, nil
}

// decrypt returns the plaintext of a stored secret. Harbor's encryption is not authenticated, so the only sign of a wrong key
// is a result that is not text. Call Dump.checkKey first, which considers all secrets.
func (k *Key) decrypt(stored string) (string, error) {
	encoded, encrypted := strings.CutPrefix(stored, encryptedPrefix)
	data, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || (encrypted && len(data) < aes.BlockSize) {
		return "", errors.New("the stored secret is damaged")
	}
	if encrypted {
		stream := cipher.NewCFBDecrypter(k.block, data[:aes.BlockSize]) //nolint:staticcheck // Harbor's format prescribes CFB
		data = data[aes.BlockSize:]
		stream.XORKeyStream(data, data)
	}
	isBinary := func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\t\r\n", r) }
	if !utf8.Valid(data) || bytes.ContainsFunc(data, isBinary) {
		return "", errors.New("the secret was encrypted with another key")
	}
	return string(data), nil
}

// convincingBytes is the length from which random bytes are text with a probability below one in 100,000.
const convincingBytes = 16

// checkKey returns an error if the dump was not encrypted with the key. Single secrets may still fail to decrypt, because
// Harbor does not encrypt them again when its key is replaced.
func (d *Dump) checkKey(k *Key) error {
	failed := 0
	for _, stored := range d.encrypted {
		text, err := k.decrypt(stored)
		if len(text) >= convincingBytes {
			return nil
		}
		if err != nil {
			failed++
		}
	}
	if failed == 0 {
		return nil
	}
	return fmt.Errorf("wrong key: it fails to decrypt %d of the dump's %d secrets. "+
		"Use Harbor's file secret/keys/secretkey, or secretKey of its Kubernetes Secret, decoded from base64", failed, len(d.encrypted))
}
