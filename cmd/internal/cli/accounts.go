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

// handOver prints a new secret alone, so that it can be piped, and all words beside it on standard error.
func (a *app) showIssuedSecret(cmd *cobra.Command, s *adminv1.IssuedSecret) error {
	return a.show(s, func(w io.Writer) {
		_, name, _ := strings.Cut(s.GetSubject(), ":")
		verb.Say(cmd.ErrOrStderr(), "secret %s of %s, expires %s. It will not be shown again. Log in with the user name %s", s.GetId(), s.GetSubject(), a.formatTimeOrNever(s.GetExpires()), name)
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

// secretBound is how much of standard input is read for a secret, in bytes.
const maxSecretInput = 4096

// idOf answers the id of a secret; empty for any other text.
func secretID(text string) string {
	if _, sum, ok := policy.ParseSecret(strings.TrimSpace(text)); ok {
		return meta.SecretID(sum)
	}
	return ""
}

// revoke ends a secret by its id or text, or for an empty one all of the subject.
func (a *app) revokeSecret(cmd *cobra.Command, subject, id string) error {
	if id == "-" {
		text, err := io.ReadAll(yamlfile.UTF8(io.LimitReader(cmd.InOrStdin(), maxSecretInput)))
		if err != nil {
			return fmt.Errorf("read standard input: %w", err)
		}
		if id = secretID(string(text)); id == "" {
			return usageErrorf(cmd, "standard input must contain exactly one complete secret, starting with pontoonrobot or pontoontoken")
		}
	}
	res, err := call(cmd.Context(), a, accessService, accessClient.RevokeSecret, &adminv1.RevokeSecretRequest{Subject: subject, Id: cmp.Or(secretID(id), id)})
	if err != nil {
		return err
	}
	return a.show(res, func(w io.Writer) {
		if id != "" && res.GetRevoked() == 0 {
			verb.Say(w, "this secret of %s was already revoked", res.GetSubject())
			return
		}
		verb.Say(w, "revoked %d of the secrets of %s", res.GetRevoked(), res.GetSubject())
	})
}

// toggle is the verb disable or enable, of users or robots.
func newEnableOrDisable(a *app, kind, name, short string) *cobra.Command {
	return &cobra.Command{
		Use: name + " NAME", Short: short,
		Example: fmt.Sprintf("  pontoon %s %s NAME", strings.TrimSuffix(kind, ":"), name),
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			subject := kind + strings.TrimPrefix(args[0], kind)
			res, err := call(cmd.Context(), a, accessService, accessClient.DisableSubject, &adminv1.DisableSubjectRequest{Subject: subject, Enable: name == "enable"})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
				verb.Say(w, "%s is %s", subject, loginState(name != "enable"))
				if kind == policy.KindUser && name == "disable" {
					verb.Say(w, "personal access tokens revoked: %d", res.GetEndedTokens())
				}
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
