package cli

import (
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newToken(a *app) *cobra.Command {
	return group("token", "Manage personal access tokens", newTokenCreate(a), newTokenList(a), newTokenRevoke(a))
}

func newTokenCreate(a *app) *cobra.Command {
	req := &adminv1.CreateTokenRequest{}
	cmd := &cobra.Command{
		Use: "create", Short: "Create a personal access token to use instead of a password, and print it",
		Example: "  pontoon token create --user ann --description laptop\n" +
			"  pontoon --registry registry.example.com token create --role viewer --repositories 'team/**' --expires 30d",
		Args: exactArgs(0), PreRunE: nonEmptyFlags("user", "role", "repositories"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			req.User = strings.TrimPrefix(req.GetUser(), policy.KindUser)
			res, err := call(cmd.Context(), a, accessService, accessClient.CreateToken, req)
			if err != nil {
				return err
			}
			return a.showIssuedSecret(cmd, res.GetIssued())
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.User, "user", "", "the owner of the token, when you run this on a node (default with --registry: you)")
	f.StringVar(&req.Role, "role", "", "limit the token to this role: "+roleNames()+" (default: all of the user's permissions)")
	f.StringSliceVar(&req.Repositories, "repositories", nil,
		"limit the token to these repository patterns (default: all of the user's repositories)")
	f.StringVar(&req.Description, "description", "", "a description of the token")
	f.Var(optionalDuration{&req.Lifetime, never}, "expires", "the lifetime of the token, or never (default 90d)")
	return cmd
}

func newTokenList(a *app) *cobra.Command {
	var user string
	cmd := &cobra.Command{
		Use: "list", Short: "List personal access tokens with their last use and expiry",
		Example: "  pontoon token list --user ann",
		Args:    exactArgs(0), PreRunE: nonEmptyFlags("user"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := callPages(cmd.Context(), a, accessService, accessClient.ListTokens,
				&adminv1.ListTokensRequest{User: strings.TrimPrefix(user, policy.KindUser), PageSize: pageSize})
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, s := range all.GetTokens() {
					owner, limit := strings.TrimPrefix(s.GetSubject(), policy.KindUser), "-"
					if l := s.GetLimit(); l != nil {
						limit = l.GetRole() + " on " + verb.Cell(l.GetRepositories()...)
					}
					rows = append(rows, slices.Concat([]string{owner}, a.secretCells(s), []string{limit, verb.Cell(s.GetDescription())}))
				}
				a.writeTable(w, "USER\t"+secretHeader+"\tAT MOST\tDESCRIPTION", rows)
			})
		},
	}
	cmd.Flags().StringVar(&user, "user", "", "list only this user's tokens (default: all tokens that you may see)")
	return cmd
}

func newTokenRevoke(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke a personal access token",
		Long:    "Revoke a personal access token on all nodes at once.\n\n" + revokeLeakedHelp,
		Example: "  pontoon token revoke 3f9c2a7be01d4c55\n  pontoon token revoke - < leaked",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" {
				return usageErrorf(cmd, "ID is empty")
			}
			return a.revokeSecret(cmd, "", args[0])
		},
	}
}
