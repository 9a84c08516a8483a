package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/userkeys"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
)

// warnOfMissingSecret reports on standard error what a node with this configuration would lose if it ran with a
// snapshot's state. Backups contain values that are encrypted with the cluster secret, but never the secret itself. It
// closes v, and returns the affected users.
func (a *app) warnOfMissingSecret(c *config.Config, v *meta.View) (users userkeys.Undecryptable, err error) {
	defer v.Close()
	encrypted, err := v.Sealed()
	if err != nil {
		return users, fmt.Errorf("read the encrypted values: %w", err)
	}
	const remedy = "add the cluster secret of the backed-up cluster as a line of cluster.secretfile"
	var warnings []string
	canDecrypt := func([]byte) bool { return false }
	secrets, _, err := cluster.ReadSecretFile(c.SecretPath())
	switch {
	case err == nil:
		trust, err := cluster.NewTrust(secrets, "restore", nil)
		if err != nil {
			return users, err
		}
		canDecrypt = func(value []byte) bool { return trust.SealedBy(value) != "" }
	case !errors.Is(err, fs.ErrNotExist):
		warnings = append(warnings, err.Error())
	case c.HTTP.TLS.Mode == "issued":
		warnings = append(warnings,
			"this node has no cluster secret, and a new one changes the authority that clients trust (`pontoon cluster ca`): "+remedy)
	}
	users, err = userkeys.FindUndecryptable(v.Access(), canDecrypt)
	if err != nil {
		return users, fmt.Errorf("read the local users: %w", err)
	}
	for _, p := range users.Problems() {
		warnings = append(warnings, p.Message+". After the restore, "+p.Advice)
	}
	others := len(slices.DeleteFunc(encrypted, canDecrypt)) - len(users.Passwords) - len(users.SecondFactors) - len(users.ImportedSecrets)
	if others > 0 {
		warning := fmt.Sprintf("this node lacks the cluster secret that decrypts %d of the backup's webhooks, "+
			"passwords and client keys of remotes, and ACME keys: "+
			"%s, or create the webhooks and set the passwords and client keys again after the restore", others, remedy)
		warnings = append(warnings, warning)
	} else if warning := c.SecretAtRisk(); warning != "" && len(secrets) > 0 {
		warnings = append(warnings, warning)
	}
	verb.Warn(a.err, warnings)
	return users, nil
}
