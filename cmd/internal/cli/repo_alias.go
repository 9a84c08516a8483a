package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newRepoAlias(a *app) *cobra.Command {
	return group("alias", "List and delete the old names of renamed repositories", newRepoAliasList(a), newRepoAliasDelete(a))
}

func newRepoAliasList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list [PATTERN]", Short: "List old names with their last pulls",
		Example: "  pontoon repo alias list 'team/**'",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ListAliasesRequest{Repositories: optionalArg(args)}
			res, err := callPages(cmd.Context(), a, renameService, renameClient.ListAliases, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { a.writeAliases(w, res.GetAliases()...) })
		},
	}
}

func (a *app) writeAliases(w io.Writer, aliases ...*adminv1.RepositoryAlias) {
	var rows [][]string
	for _, r := range aliases {
		rows = append(rows, []string{
			r.GetName(), orDash(r.GetTarget()), a.formatTime(r.GetCreated()), a.formatTime(r.GetLastUsed()), fmt.Sprint(r.GetPulls()),
		})
	}
	a.writeTable(w, "ALIAS\tREPOSITORY\tRENAMED\tLAST PULL\tPULLS", rows)
}

func newRepoAliasDelete(a *app) *cobra.Command {
	var d deleteFlags
	cmd := &cobra.Command{
		Use: "delete OLD", Short: "End pulls by an old name, and make the name available",
		Example: "  pontoon repo alias delete team/app",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return previewAndDelete(a, cmd, d, func(preview bool) (*adminv1.RemoveAliasResponse, error) {
				req := &adminv1.RemoveAliasRequest{Repository: args[0], DryRun: preview}
				return call(cmd.Context(), a, renameService, renameClient.RemoveAlias, req)
			}, func(w io.Writer, action string, res *adminv1.RemoveAliasResponse) {
				verb.Say(w, "%s the alias:", action)
				a.writeAliases(w, res.GetAlias())
			})
		},
	}
	d.addTo(cmd)
	return cmd
}
