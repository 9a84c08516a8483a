package access

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (p Program) newTokenCreate() *cobra.Command {
	req := &adminv1.CreateTokenRequest{}
	cmd := &cobra.Command{
		Use: "create", Short: "Create a personal access token to use instead of a password, and print it",
		Example: "  pontoon token create --user ann --description laptop\n" +
			"  pontoon --registry registry.example.com token create --role viewer --repositories 'team/**' --expires 30d",
		Args: p.Exactly(0), PreRunE: p.Filled("user", "role", "repositories"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			req.User = strings.TrimPrefix(req.GetUser(), policy.KindUser)
			res, err := call(cmd.Context(), p, service.CreateToken, req)
			if err != nil {
				return err
			}
			return p.showIssuedSecret(cmd, res.GetIssued())
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.User, "user", "", "the owner of the token, when you run this on a node (default with --registry: you)")
	f.StringVar(&req.Role, "role", "", "limit the token to this role: "+roleNames()+" (default: all of the user's permissions)")
	f.StringSliceVar(&req.Repositories, "repositories", nil, "limit the token to these repository patterns (default: all of the user's repositories)")
	f.StringVar(&req.Description, "description", "", "a description of the token")
	f.Var(optionalDuration{&req.Lifetime, never}, "expires", "the lifetime of the token, or never (default 90d)")
	return cmd
}

func (p Program) newTokenList() *cobra.Command {
	var user string
	cmd := &cobra.Command{
		Use: "list", Short: "List personal access tokens with their last use and expiry",
		Example: "  pontoon token list --user ann",
		Args:    p.Exactly(0), PreRunE: p.Filled("user"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all := &adminv1.ListTokensResponse{}
			err := p.Pages(cmd.Context(), func(ctx context.Context, token string) (string, error) {
				page, err := call(ctx, p, service.ListTokens,
					&adminv1.ListTokensRequest{User: strings.TrimPrefix(user, policy.KindUser), PageSize: pageSize, PageToken: token})
				all.Tokens = append(all.Tokens, page.GetTokens()...)
				return page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return p.Show(all, func(w io.Writer) {
				var rows [][]string
				for _, s := range all.GetTokens() {
					owner, limit := strings.TrimPrefix(s.GetSubject(), policy.KindUser), "-"
					if l := s.GetLimit(); l != nil {
						limit = l.GetRole() + " on " + verb.Cell(l.GetRepositories()...)
					}
					rows = append(rows, slices.Concat([]string{owner}, p.secretCells(s), []string{limit, verb.Cell(s.GetDescription())}))
				}
				p.Columns(w, "USER\t"+secretHeader+"\tAT MOST\tDESCRIPTION", rows)
			})
		},
	}
	cmd.Flags().StringVar(&user, "user", "", "list only this user's tokens (default: all tokens that you may see)")
	return cmd
}

func (p Program) newTokenRevoke() *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke a personal access token",
		Long:    "Revoke a personal access token on all nodes at once.\n\n" + revokeLeakedHelp,
		Example: "  pontoon token revoke 3f9c2a7be01d4c55\n  pontoon token revoke - < leaked",
		Args:    p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" {
				return p.Usage(cmd, "ID is empty")
			}
			return p.revokeSecret(cmd, "", args[0])
		},
	}
}

func (p Program) newUserList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List users from the htpasswd file, the access rules and external identity providers",
		Example: "  pontoon user list",
		Args:    p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all := &adminv1.ListUsersResponse{}
			err := p.Pages(cmd.Context(), func(ctx context.Context, token string) (string, error) {
				page, err := call(ctx, p, service.ListUsers, &adminv1.ListUsersRequest{PageSize: pageSize, PageToken: token})
				all.Users = append(all.Users, page.GetUsers()...)
				return page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return p.Show(all, func(w io.Writer) {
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
					rows = append(rows, []string{u.GetName(), login, fmt.Sprint(u.GetTokens()), p.When(u.GetLastUsed()), verb.Cell(u.GetGroups()...)})
				}
				p.Columns(w, "USER\tLOGIN\tTOKENS\tLAST USED\tGROUPS", rows)
			})
		},
	}
}

func (p Program) newUserDelete() *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Aliases: []string{"forget"}, Short: "Delete an LDAP or OIDC user and the user's personal access tokens",
		Long: "Delete an LDAP or OIDC user and the user's personal access tokens. The next person who logs in with this name gets the\n" +
			"permissions that the access rules give to the name. To block a user, run `pontoon user disable` instead.",
		Example: "  pontoon user delete ann@example.com",
		Args:    p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			subject := policy.KindUser + strings.TrimPrefix(args[0], policy.KindUser)
			res, err := call(cmd.Context(), p, service.ForgetUser, &adminv1.ForgetUserRequest{Subject: subject})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { verb.Say(w, "deleted %s", subject) })
		},
	}
}
