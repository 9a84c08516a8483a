package config

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
)

func TestIncompleteBackupEncryptionIsRejected(t *testing.T) {
	file, recipient, err := crypt.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	secret := strings.Split(file, "\n")[1]
	for section, want := range map[string]string{
		"identityfile: /k":                               "backup.encryption.recipients: is missing",
		"recipients: [" + recipient + "]":                "backup.encryption.identityfile: is missing",
		"identityfile: /k, recipients: [age1x]":          "entry 1 is not an age public key",
		"identityfile: /k, recipients: [" + secret + "]": "entry 1 is a secret key",
	} {
		if got := problems(t, "version: 0.1\nbackup: {encryption: {"+section+"}}\n"); !strings.Contains(got, want) || strings.Contains(got, secret[16:40]) {
			t.Errorf("got %s, expected %s", got, want)
		}
	}
}
