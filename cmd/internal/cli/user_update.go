package cli

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newUserUpdate(a *app) *cobra.Command {
	req := &adminv1.UpdateUserRequest{}
	var fullName, email string
	cmd := &cobra.Command{
		Use: "update NAME", Short: "Change the details of a local user, or remove the second factor",
		Example: "  pontoon user update ann --email ann@example.org\n  pontoon user update ann --remove-totp",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name = strings.TrimPrefix(args[0], policy.KindUser)
			req.FullName = pointerIf(cmd.Flags().Changed("full-name"), fullName)
			req.Email = pointerIf(cmd.Flags().Changed("email"), email)
			if req.FullName == nil && req.Email == nil && !req.GetRemoveSecondFactor() {
				return usageErrorf(cmd, "expected --full-name, --email or --remove-totp. For a new password, run `pontoon user reset NAME`")
			}
			res, err := call(cmd.Context(), a, userService, userClient.UpdateUser, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				verb.Warn(a.err, res.GetWarnings())
				verb.Say(w, "updated user %s", req.GetName())
			})
		},
	}
	cmd.Flags().StringVar(&fullName, "full-name", "", "the user's full `NAME`; empty to remove it")
	cmd.Flags().StringVar(&email, "email", "", "the user's email `ADDRESS`; empty to remove it")
	cmd.Flags().BoolVar(&req.RemoveSecondFactor, "remove-totp", false,
		"remove the second factor and the recovery codes, and end the user's sessions")
	return cmd
}
