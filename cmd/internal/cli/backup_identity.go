package cli

import (
	"fmt"
	"sync"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// decryption holds what a command needs to read encrypted backups.
type decryption struct {
	// files holds the values of --identity.
	files []string
	// keys caches the result of backupKeys, because a file may be a pipe.
	keys *crypt.Keys
}

func (a *app) addIdentityFlag(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&a.decryption.files, "identity", nil,
		"age identity `FILE` that decrypts backups, such as the offline key, in addition to backup.encryption.identityfile (repeatable)")
}

// backupKeys returns the keys of --identity and of the configuration. The configured file may be lost together with the nodes, so
// a problem with it is reported only if a backup cannot be decrypted.
func (a *app) backupKeys(c config.BackupEncryptionConfig) (crypt.Keys, error) {
	if a.decryption.keys != nil {
		return *a.decryption.keys, nil
	}
	keys := crypt.Keys{Advice: "pass the offline key or the nodes' key with --identity FILE"}
	for _, file := range a.decryption.files {
		identities, err := crypt.ReadIdentities(file)
		if err != nil {
			return keys, &usageError{text: "--identity: " + err.Error()}
		}
		keys.Identities = append(keys.Identities, identities...)
	}
	if c.IdentityFile != "" {
		identities, err := crypt.ReadIdentities(c.IdentityFile)
		if err != nil {
			keys.Advice += fmt.Sprintf(" (backup.encryption.identityfile: %v)", err)
		}
		keys.Identities = append(keys.Identities, identities...)
	}
	a.decryption.keys = &keys
	return keys, nil
}

// warnOfPlain returns keys that print a warning for the first backup object that is not encrypted. Without keys, plain objects are
// expected.
func (a *app) warnOfPlain(keys crypt.Keys) crypt.Keys {
	if len(keys.Identities) == 0 {
		return keys
	}
	var once sync.Once
	keys.OnPlain = func(name string) {
		once.Do(func() {
			verb.Warn(a.err, []string{name + " is not encrypted. " +
				"That is expected if it is older than backup.encryption. Otherwise, find out who wrote it"})
		})
	}
	return keys
}
