package cli

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
)

func newBackupKeygen(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "keygen FILE", Short: "Create a key for encrypted backups",
		Long: "Write a new age key to FILE, which only you can read, and print its public key. age-keygen does the same.\n\n" +
			"Encrypted backups need two keys. The nodes get one file as backup.encryption.identityfile. Keep the other file\n" +
			"offline, and list its public key in backup.encryption.recipients.",
		Example: "  pontoon backup keygen /etc/pontoon/backup.key\n  pontoon backup keygen offline.key",
		Args:    exactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			recipient, err := writeIdentity(args[0])
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.showJSON(struct {
					Recipient string `json:"recipient"`
				}{recipient})
			}
			return a.showText(func(w io.Writer) { _, _ = fmt.Fprintln(w, recipient) })
		},
	}
}

// writeIdentity creates an identity file and returns its public key.
func writeIdentity(path string) (recipient string, err error) {
	text, recipient, err := crypt.GenerateIdentity()
	if err != nil {
		return "", err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, os.ErrExist) {
		return "", &exitError{exitConflict, fmt.Errorf("%s already exists, and backups may need its key: choose another file name", path)}
	}
	if err != nil {
		return "", fmt.Errorf("create a key: %w", err)
	}
	_, err = f.WriteString(text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return "", errors.Join(fmt.Errorf("create a key: %w", err), os.Remove(path))
	}
	return recipient, nil
}
