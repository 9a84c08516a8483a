package cli

import (
	"fmt"
	"io"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type repositoryClient = adminv1connect.RepositoryServiceClient

var repositoryService = newService(adminv1connect.NewRepositoryServiceClient, connect.WithProtoJSON())

func newRepo(a *app) *cobra.Command {
	return group("repo", "List, describe, rename, delete and restore repositories",
		newRepoList(a),
		newRepoShow(a),
		newRepoUpdate(a),
		newRepoRename(a),
		newRepoAlias(a),
		newRepoDelete(a),
		newRepoRestore(a),
	)
}

func newRepoDelete(a *app) *cobra.Command {
	var d deleteFlags
	var permanent bool
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"remove"}, Short: "Delete a repository with all its tags and manifests",
		Long: "Delete a repository with all its tags and manifests. Garbage collection frees the storage later.\n\n" +
			"If the command is interrupted, you can run it again.",
		Example: "  pontoon repo delete team/app --dry-run\n  pontoon repo delete team/app --yes",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return previewAndDelete(a, cmd, d, func(preview bool) (*adminv1.RemoveRepositoryResponse, error) {
				untimed := repositoryService.withTimeout(noTimeout)
				return call(cmd.Context(), a, untimed, repositoryClient.RemoveRepository, &adminv1.RemoveRepositoryRequest{
					Name: args[0], Preview: preview, ForEver: permanent,
				})
			}, func(w io.Writer, action string, res *adminv1.RemoveRepositoryResponse) {
				writeDeletedRepository(w, action, res)
				a.writeTrashOutcome(w, res, permanent, "repo restore "+args[0])
			})
		},
	}
	d.addTo(cmd)
	addPermanentFlag(cmd, &permanent)
	return cmd
}

func writeDeletedRepository(w io.Writer, action string, res *adminv1.RemoveRepositoryResponse) {
	r := res.GetRepository()
	_, _ = fmt.Fprintf(w, "%s %s: %s, %s, %s\n",
		action, r.GetName(), verb.Count(r.GetTags(), "tag"), verb.Count(r.GetManifests(), "manifest"), units.Bytes(r.GetBytes()))
}

func newRepoList(a *app) *cobra.Command {
	var l listFlags
	var project string
	cmd := &cobra.Command{
		Use: "list", Short: "List repositories with their sizes, last pushes and pulls",
		Example: "  pontoon repo list\n" +
			"  pontoon repo list --project team --sort largest --limit 10\n" +
			"  pontoon repo list -o json | jq -r '.repositories[].name'",
		Args: exactArgs(0), PreRunE: nonEmptyFlags("search", "project"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			readPage := func(order adminv1.Order, size int32, token string) ([]*adminv1.Repository, string, error) {
				req := &adminv1.ListRepositoriesRequest{
					Project: project, Search: l.search, Order: order, PageSize: size, PageToken: token,
				}
				page, err := call(cmd.Context(), a, repositoryService, repositoryClient.ListRepositories, req)
				return page.GetRepositories(), page.GetNextPageToken(), err
			}
			all, err := readList(cmd, a, l, project != "", readPage)
			if err != nil {
				return err
			}
			return a.show(&adminv1.ListRepositoriesResponse{Repositories: all}, func(w io.Writer) {
				rows := make([][]string, 0, len(all))
				for _, r := range all {
					rows = append(rows, []string{
						r.GetName(),
						fmt.Sprint(r.GetTags()),
						fmt.Sprint(r.GetManifests()),
						units.Bytes(r.GetBytes()),
						a.formatTime(r.GetCreated()),
						a.formatTime(r.GetLastPushed()),
						fmt.Sprint(r.GetPulls()),
						imageText(r.GetDescription()),
					})
				}
				a.writeTable(w, "REPOSITORY\tTAGS\tMANIFESTS\tSIZE\tCREATED\tLAST PUSH\tPULLS\tDESCRIPTION", rows)
			})
		},
	}
	l.addTo(cmd, sizeSortOrders)
	cmd.Flags().StringVar(&project, "project", "", "list only the repositories of this project")
	return cmd
}

func newRepoRestore(a *app) *cobra.Command {
	r := &restorer{app: a}
	cmd := r.newCommand(formPattern, "Restore deleted repositories, or restore their tags to an earlier time with --to",
		"  pontoon repo restore team/app\n  pontoon repo restore 'team/**' --to '2026-11-20 09:00' --dry-run     # a project")
	cmd.Use = "restore NAME|PATTERN"
	cmd.Flags().Var(restorePoint{&r.req}, "to", restoreToUsage)
	return cmd
}
