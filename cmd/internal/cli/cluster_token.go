package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type joinTokenClient = adminv1connect.JoinTokenServiceClient

var joinTokenService = newService(adminv1connect.NewJoinTokenServiceClient)

func newClusterToken(a *app) *cobra.Command {
	return group("token", "Manage the tokens with which new hosts join the cluster",
		newClusterTokenCreate(a), newClusterTokenList(a), newClusterTokenRevoke(a))
}

func newClusterTokenCreate(a *app) *cobra.Command {
	var lifetime time.Duration
	cmd := &cobra.Command{
		Use: "create", Short: "Create a join token for one new host",
		Long: "Print a token for `pontoon cluster join`. The host that uses it receives the cluster secret and the storage\n" +
			"credentials, so this command works only on a node, and not with --registry.",
		Example: "  pontoon cluster token create\n  pontoon cluster token create --expires 10m | ssh 192.0.2.14 pontoon cluster join",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &adminv1.CreateJoinTokenRequest{Lifetime: durationpb.New(lifetime)}
			res, err := call(cmd.Context(), a, joinTokenService, joinTokenClient.CreateJoinToken, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				verb.Say(a.err, "Join token %s admits one host until %s.", res.GetId(), a.formatTime(res.GetExpires()))
				fmt.Fprintln(w, res.GetToken())
			})
		},
	}
	cmd.Flags().Var(newDurationFlag(&lifetime, time.Hour), "expires", "the token expires after this `TIME`, at most 24h")
	return cmd
}

func newClusterTokenList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the join tokens that have not expired",
		Example: "  pontoon cluster token list",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, joinTokenService, joinTokenClient.ListJoinTokens, &adminv1.ListJoinTokensRequest{})
			if err != nil {
				return err
			}
			var rows [][]string
			for _, t := range res.GetTokens() {
				rows = append(rows, []string{
					t.GetId(), orDash(t.GetCreatedBy()), a.formatTime(t.GetExpires()), a.formatTime(t.GetUsed()), orDash(t.GetUsedBy()),
				})
			}
			return a.show(res, func(w io.Writer) { a.writeTable(w, "ID\tCREATED BY\tEXPIRES\tUSED\tHOST", rows) })
		},
	}
}

func newClusterTokenRevoke(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke a join token",
		Long: "Revoke a join token by the ID that `pontoon cluster token list` shows. A host that has already used the token keeps the\n" +
			"cluster secret: to exclude that host, rotate the secret and the storage credentials.",
		Example: "  pontoon cluster token revoke 5f1c0a9e7b3d2c48",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.RevokeJoinTokenRequest{Id: args[0]}
			res, err := call(cmd.Context(), a, joinTokenService, joinTokenClient.RevokeJoinToken, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { verb.Say(w, "revoked join token %s", args[0]) })
		},
	}
}
