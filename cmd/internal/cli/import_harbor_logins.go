package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newImportHarborLogins(a *app) *cobra.Command {
	req := &adminv1.ListImportedCredentialsRequest{PageSize: pageSize}
	cmd := &cobra.Command{
		Use: "logins", Short: "List the credentials imported from Harbor, with their last use",
		Long: `List the credentials imported from Harbor, with their last use. A valid credential is used or unused. The other states
are disabled, expired, removed (deleted in Harbor) and retired (revoked, replaced or deleted in Pontoon).`,
		Example: "  pontoon import harbor logins --state unused",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := callPages(cmd.Context(), a, credentialService, credentialClient.ListImportedCredentials, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				var rows [][]string
				for _, c := range res.GetCredentials() {
					rows = append(rows, []string{
						c.GetLogin(), c.GetKind(), c.GetSubject(), orDash(c.GetSecretId()), c.GetState(),
						a.formatTime(c.GetLastUsed()), a.formatTime(c.GetExpires()),
					})
				}
				if len(rows) == 0 {
					verb.Say(w, "no imported credentials found")
					return
				}
				a.writeTable(w, "LOGIN\tKIND\tACCOUNT\tID\tSTATE\tLAST USED\tEXPIRES", rows)
			})
		},
	}
	cmd.Flags().StringVar(&req.State, "state", "", "list only credentials with this `STATE`")
	cmd.Flags().StringVar(&req.Search, "search", "", "list only credentials whose login or account contains `TEXT`")
	return cmd
}
