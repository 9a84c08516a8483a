package server

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// standbyKeyAdvice is the advice for backups that a standby cannot decrypt.
const standbyKeyAdvice = "copy backup.encryption.identityfile from the primary site, and restart this node if that setting is new. " +
	"If the file is lost, append the offline key to this node's file, add a key from `pontoon backup keygen FILE` to " +
	"backup.encryption.recipients, and restart this node"

// decryptingArchive decrypts the replica's backups. It reads the identity file again if a key is missing, as after a rotation.
type decryptingArchive struct {
	blobs.Archive
	config config.BackupEncryptionConfig
	keys   atomic.Pointer[crypt.Keys]
}

func (a *decryptingArchive) readKeys() error {
	keys, err := a.config.Keys()
	if err != nil {
		return err
	}
	keys.Advice = standbyKeyAdvice
	a.keys.Store(&keys)
	return nil
}

// Get implements blobs.Archive.
func (a *decryptingArchive) Get(ctx context.Context, name string) ([]byte, error) {
	stored, err := a.Archive.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	plain, err := a.keys.Load().Decrypt(name, stored)
	if !errors.Is(err, crypt.ErrNoKey) {
		return plain, err
	}
	if readErr := a.readKeys(); readErr != nil {
		return nil, health.Advise(fmt.Errorf("%w (%s)", err, readErr.Error()), standbyKeyAdvice)
	}
	plain, err = a.keys.Load().Decrypt(name, stored)
	return plain, health.Advise(err, standbyKeyAdvice)
}
