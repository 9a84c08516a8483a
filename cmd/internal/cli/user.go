package cli

import (
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

func newUser(a *app) *cobra.Command {
	return group("user", "Create, list, disable and delete users",
		newUserCreate(a), newUserUpdate(a), newUserReset(a), newUserImport(a), newUserList(a), newUserDelete(a),
		newUserShow(a),
		newUserConfirm(a),
		newUserMove(a),
		newUserHandOver(a),
		newUserDisable(a),
		newEnableOrDisable(a, policy.KindUser, "enable", "Enable a disabled user (revoked tokens stay revoked)"))
}
