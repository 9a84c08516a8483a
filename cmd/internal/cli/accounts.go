package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// showIssuedSecret prints only the new secret on standard output, so that it can be piped. The details go to standard
// error.
func (a *app) showIssuedSecret(cmd *cobra.Command, s *adminv1.IssuedSecret) error {
	return a.show(s, func(w io.Writer) {
		_, name, _ := strings.Cut(s.GetSubject(), ":")
		verb.Say(cmd.ErrOrStderr(), "secret %s of %s, expires %s. It will not be shown again. Log in with the user name %s",
			s.GetId(), s.GetSubject(), a.formatTimeOrNever(s.GetExpires()), name)
		verb.Warn(cmd.ErrOrStderr(), s.GetWarnings())
		verb.Say(w, "%s", s.GetSecret())
	})
}

func (a *app) formatTimeOrNever(t *timestamppb.Timestamp) string {
	if t == nil {
		return never
	}
	return a.formatTime(t)
}

const secretHeader = "ID\tSTATE\tLAST USED\tEXPIRES"

func (a *app) secretCells(s *adminv1.Secret) []string {
	if s == nil {
		return []string{"-", "no secret", "-", "-"}
	}
	expires := a.formatTimeOrNever(s.GetExpires())
	if s.GetExpiresSoon() {
		expires += " SOON"
	}
	return []string{s.GetId(), s.GetState(), a.formatTimeOrNever(s.GetLastUsed()), expires}
}

const revokeLeakedHelp = "To revoke a leaked secret, use - and pass the secret on standard input. Only its ID is sent to the registry."

// maxSecretInput is the maximum number of bytes that are read from standard input for a secret.
const maxSecretInput = 4096

// secretID returns the ID of a secret, or "" if text is not a secret.
func secretID(text string) string {
	if _, sum, ok := policy.ParseSecret(strings.TrimSpace(text)); ok {
		return meta.SecretID(sum)
	}
	return ""
}

// revokeSecret revokes one secret. id is its ID, the secret itself, or "-" to read the secret from standard input. An
// empty id revokes all secrets of the subject.
func (a *app) revokeSecret(cmd *cobra.Command, subject, id string) error {
	if id == "-" {
		text, err := io.ReadAll(yamlfile.UTF8(io.LimitReader(cmd.InOrStdin(), maxSecretInput)))
		if err != nil {
			return fmt.Errorf("read standard input: %w", err)
		}
		id = secretID(string(text))
		if id == "" {
			return usageErrorf(cmd, "standard input must contain exactly one complete secret, starting with pontoonrobot or pontoontoken")
		}
	}
	req := &adminv1.RevokeSecretRequest{Subject: subject, Id: cmp.Or(secretID(id), id)}
	res, err := call(cmd.Context(), a, accessService, accessClient.RevokeSecret, req)
	if err != nil {
		return err
	}
	verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
	return a.show(res, func(w io.Writer) {
		if id != "" && res.GetRevoked() == 0 {
			verb.Say(w, "this secret of %s was already revoked", res.GetSubject())
			return
		}
		verb.Say(w, "revoked %d of the secrets of %s", res.GetRevoked(), res.GetSubject())
	})
}

// newEnableOrDisable returns the command "enable" for users, or "enable" or "disable" for robot accounts.
func newEnableOrDisable(a *app, kind, name, short string) *cobra.Command {
	return &cobra.Command{
		Use: name + " NAME", Short: short,
		Example: fmt.Sprintf("  pontoon %s %s NAME", strings.TrimSuffix(kind, ":"), name),
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			subject := kind + strings.TrimPrefix(args[0], kind)
			req := &adminv1.DisableSubjectRequest{Subject: subject, Enable: name == "enable"}
			res, err := call(cmd.Context(), a, accessService, accessClient.DisableSubject, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
				verb.Say(w, "%s is %s", subject, loginState(name != "enable"))
			})
		},
	}
}

func loginState(disabled bool) string {
	if disabled {
		return "disabled"
	}
	return "enabled"
}
