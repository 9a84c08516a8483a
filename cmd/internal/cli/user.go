package cli

import (
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

func newUser(a *app) *cobra.Command {
	return group("user", "Create, list, disable and delete users",
		newUserCreate(a), newUserUpdate(a), newUserReset(a), newUserImport(a), newUserList(a), newUserDelete(a),
		newEnableOrDisable(a, policy.KindUser, "disable", "Disable a user and revoke the user's personal access tokens"),
		newEnableOrDisable(a, policy.KindUser, "enable", "Enable a disabled user (revoked tokens stay revoked)"))
}
