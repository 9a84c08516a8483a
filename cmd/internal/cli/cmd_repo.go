package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newRepo(a *app) *cobra.Command {
	return group("repo", "List, delete and restore repositories", a.browse().RepoList(), newRepoDelete(a), a.lifecycle().RepoRestore())
}

func newRepoDelete(a *app) *cobra.Command {
	var d deleteFlags
	fate := a.lifecycle().Fate()
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"remove"}, Short: "Delete a repository with all its tags and manifests",
		Long: "Delete a repository with all its tags and manifests. Garbage collection frees the storage later.\n\n" +
			"If the command is interrupted, you can run it again.",
		Example: "  pontoon repo delete team/app --dry-run\n  pontoon repo delete team/app --yes",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			return previewAndDelete(a, cmd, d, func(preview bool) (*adminv1.RemoveRepositoryResponse, error) {
				return c.repositories.RemoveRepository(cmd.Context(), &adminv1.RemoveRepositoryRequest{
					Name: args[0], Preview: preview, ForEver: fate.ForEver,
				})
			}, func(w io.Writer, verb string, res *adminv1.RemoveRepositoryResponse) {
				writeDeletedRepository(w, verb, res)
				fate.Describe(w, res, "repo restore "+args[0])
			})
		},
	}
	d.addTo(cmd)
	fate.Flag(cmd)
	return cmd
}

func writeDeletedRepository(w io.Writer, did string, res *adminv1.RemoveRepositoryResponse) {
	r := res.GetRepository()
	_, _ = fmt.Fprintf(w, "%s %s: %s, %s, %s\n", did, r.GetName(), verb.Count(r.GetTags(), "tag"), verb.Count(r.GetManifests(), "manifest"), units.Bytes(r.GetBytes()))
}

// pageSize is what lists of the CLI ask for at once.
const pageSize = 1000

// pages calls next until it answers no further token. Each page has its own deadline.
func pages(ctx context.Context, next func(ctx context.Context, token string) (string, error)) error {
	for token := ""; ; {
		pageCtx, cancel := context.WithTimeout(ctx, callTime)
		following, err := next(pageCtx, token)
		cancel()
		if err != nil || following == "" {
			return err
		}
		token = following
	}
}
