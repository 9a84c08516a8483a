package cli

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newUserList(a *app) *cobra.Command {
	req := &adminv1.ListUsersRequest{PageSize: pageSize}
	cmd := &cobra.Command{
		Use: "list [TEXT]", Short: "List local users, and those of the htpasswd file, the access rules and identity providers",
		Long: "List local users, and those of the htpasswd file, the access rules and identity providers.\n" +
			"With TEXT, list only the users whose name, full name or email address contains it.",
		Example: "  pontoon user list\n  pontoon user list @example.com\n  pontoon user list --needs-reset",
		Args:    maxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Query = optionalArg(args)
			all, err := callPages(cmd.Context(), a, accessService, accessClient.ListUsers, req)
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, u := range all.GetUsers() {
					rows = append(rows, []string{
						u.GetName(),
						describeLogin(u),
						fmt.Sprint(u.GetTokens()),
						a.formatTime(u.GetLastUsed()),
						verb.Cell(u.GetGroups()...),
					})
				}
				a.writeTable(w, "USER\tLOGIN\tTOKENS\tLAST USED\tGROUPS", rows)
			})
		},
	}
	cmd.Flags().BoolVar(&req.NeedsReset, "needs-reset", false,
		"list only local users with neither a usable password nor a valid link, or with an unusable second factor")
	return cmd
}

// describeLogin says how a user logs in, or why the user cannot.
func describeLogin(u *adminv1.User) string {
	switch {
	case u.GetDisabled(), u.GetInHtpasswd():
		return loginState(u.GetDisabled())
	case u.GetLocal() != nil:
		states := map[string]string{"invited": ", link unused", "expired": ", needs a reset", "undecryptable": ", password undecryptable"}
		factors := map[string]string{"enrolled": ", TOTP", "required": ", must enroll TOTP", "undecryptable": ", TOTP undecryptable"}
		return "local" + states[u.GetLocal().GetState()] + factors[u.GetLocal().GetSecondFactor()]
	case u.GetRenamedTo() != "":
		return "renamed to " + u.GetRenamedTo()
	case u.GetLoginOverdue():
		return u.GetSource() + ", needs a confirmation"
	case u.GetAwaitsLogin():
		return u.GetSource() + ", awaits login"
	case u.GetAbsent():
		return "gone from " + u.GetSource()
	}
	return cmp.Or(u.GetSource(), "no account")
}
