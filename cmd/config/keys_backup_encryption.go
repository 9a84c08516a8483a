package config

import (
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/meta/field"
)

const (
	backupIdentityPath   = "backup.encryption.identityfile"
	backupRecipientsPath = "backup.encryption.recipients"
)

// BackupEncryptionConfig holds the section backup.encryption. Either both fields are set or none.
type BackupEncryptionConfig struct {
	IdentityFile string
	Recipients   []string
}

func backupEncryptionKeys(e *BackupEncryptionConfig) []key {
	return []key{
		{
			path: backupIdentityPath,
			into: text{&e.IdentityFile, nil},
			file: "copy it from another node, or create it once with `pontoon backup keygen FILE`",
			doc: "File with the age key that encrypts backups, the archived log and the archived audit log. " +
				"It must be the same on all nodes. The first key encrypts, and all keys decrypt.",
		},
		// The entries are validated in check, whose messages do not repeat a secret key that was pasted by mistake.
		{
			path: backupRecipientsPath,
			into: list{&e.Recipients, nil},
			doc: "Public age keys (age1…) that can also decrypt backups. " +
				"Encryption requires at least one whose secret key is kept offline.",
		},
	}
}

func (e BackupEncryptionConfig) check(p *parser) {
	_, err := crypt.ParseRecipients(e.Recipients)
	switch {
	case err != nil:
		p.problem(backupRecipientsPath, "%s", err)
	case e.IdentityFile != "" && len(e.Recipients) == 0:
		p.problem(backupRecipientsPath, "is missing: without an offline key, losing the nodes would lose the backups; "+
			"create one with `pontoon backup keygen FILE`, and list its public key")
	case e.IdentityFile == "" && len(e.Recipients) > 0:
		p.problem(backupIdentityPath,
			"is missing: the nodes need a key to verify their backups; create one with `pontoon backup keygen FILE`")
	}
}

// Keys reads the keys with which a node writes and reads backups. Without encryption, they read only plain backups.
func (e BackupEncryptionConfig) Keys() (crypt.Keys, error) {
	const advice = "give this node the same backup.encryption and identity file as the other nodes; " +
		"if that key is lost, use a new backup location"
	if e.IdentityFile == "" {
		return crypt.Keys{Advice: advice}, nil
	}
	identities, err := crypt.ReadIdentities(e.IdentityFile)
	if err != nil {
		return crypt.Keys{}, field.Errorf(backupIdentityPath, "%w", err)
	}
	var keys crypt.Keys
	recipients, err := crypt.ParseRecipients(e.Recipients)
	if err == nil {
		keys, err = crypt.ForNode(identities, recipients)
	}
	if err != nil {
		return crypt.Keys{}, field.Errorf(backupRecipientsPath, "%w", err)
	}
	keys.Advice = advice
	return keys, nil
}

// checkBackupKeys validates the identity file together with the recipients.
func (v *validator) checkBackupKeys() {
	if !v.skipFiles("backup.encryption") {
		_, err := v.BackupEncryption.Keys()
		v.reject("backup.encryption", err)
	}
}
