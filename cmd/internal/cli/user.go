package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newUser(a *app) *cobra.Command {
	return group("user", "List and disable users (to add a user, see `pontoon help password`)", newUserList(a), newUserDelete(a),
		newEnableOrDisable(a, policy.KindUser, "disable", "Disable a user and revoke the user's personal access tokens"),
		newEnableOrDisable(a, policy.KindUser, "enable", "Enable a disabled user (revoked tokens stay revoked)"))
}

func newUserList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List users from the htpasswd file, the access rules and external identity providers",
		Example: "  pontoon user list",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := callPages(cmd.Context(), a, accessService, accessClient.ListUsers, &adminv1.ListUsersRequest{PageSize: pageSize})
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, u := range all.GetUsers() {
					login := loginState(u.GetDisabled())
					switch {
					case u.GetInHtpasswd(), u.GetDisabled():
					case u.GetAbsent():
						login = "gone from " + u.GetSource()
					case u.GetSource() != "":
						login = u.GetSource()
					default:
						login = "not in htpasswd"
					}
					rows = append(rows, []string{
						u.GetName(),
						login,
						fmt.Sprint(u.GetTokens()),
						a.formatTime(u.GetLastUsed()),
						verb.Cell(u.GetGroups()...),
					})
				}
				a.writeTable(w, "USER\tLOGIN\tTOKENS\tLAST USED\tGROUPS", rows)
			})
		},
	}
}
