package trust

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
)

// A sealed value is the id of its key, a random nonce, and the text under AES-256-GCM with its purpose as additional data.

// ErrSealed says that none of the node's secrets opens a value.
var ErrSealed = errors.New("encrypted with a cluster secret that this node does not have")

// Seal encrypts what the state must keep and a node must read back. purpose names the row, so that the value opens in no other.
// meta.View.Sealed must list it: a rotation of the secret waits for those.
func (t *Trust) Seal(purpose string, plain []byte) ([]byte, error) {
	key := t.SealingKeys()[0]
	gcm, err := key.cipher()
	if err != nil {
		return nil, err
	}
	return gcm.Seal([]byte(key.ID), nil, plain, []byte(purpose)), nil
}

// Unseal opens what Seal made with any of the secrets. stale says that this was not the first: a duty must seal the value
// anew and store it, or it is lost when that secret is removed.
func (t *Trust) Unseal(purpose string, sealed []byte) (plain []byte, stale bool, err error) {
	for i, key := range t.SealingKeys() {
		rest, ok := bytes.CutPrefix(sealed, []byte(key.ID))
		if !ok {
			continue
		}
		gcm, err := key.cipher()
		if err == nil {
			plain, err = gcm.Open(nil, nil, rest, []byte(purpose))
		}
		if err != nil {
			return nil, false, fmt.Errorf("decrypt %s: %w", purpose, err)
		}
		return plain, i > 0, nil
	}
	return nil, false, ErrSealed
}

// SealedBy answers the secret that opens a value, as SecretIDs names it; empty if none does.
func (t *Trust) SealedBy(sealed []byte) string {
	s := t.state.Load()
	for i, key := range s.sealing {
		if bytes.HasPrefix(sealed, []byte(key.ID)) {
			return s.nodes[i].id
		}
	}
	return ""
}

func (k SealingKey) cipher() (cipher.AEAD, error) {
	block, err := aes.NewCipher(k.Key)
	if err != nil {
		return nil, fmt.Errorf("encryption key: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}
