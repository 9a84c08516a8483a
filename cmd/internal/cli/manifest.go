package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newManifest(a *app) *cobra.Command {
	return group("manifest", "List, show, delete, prune and restore manifests",
		newManifestList(a), newManifestShow(a), newManifestDelete(a), newManifestPrune(a), newManifestRestore(a))
}

func newManifestList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list REPOSITORY", Short: "List the manifests of a repository, tagged or not",
		Example: "  pontoon manifest list team/app\n" +
			"  pontoon manifest list team/app -o json | jq -r '.manifests[] | select(.tags == []) | .digest'",
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ListManifestsRequest{Repository: args[0], PageSize: pageSize}
			all, err := callPages(cmd.Context(), a, repositoryService, repositoryClient.ListManifests, req)
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				rows := make([][]string, 0, len(all.GetManifests()))
				for _, m := range all.GetManifests() {
					rows = append(rows, []string{m.GetDigest(), orDash(strings.Join(m.GetTags(), ",")),
						cmp.Or(m.GetArtifactType(), m.GetMediaType()), a.formatTime(m.GetPushed()), orDash(m.GetSubject())})
				}
				a.writeTable(w, "DIGEST\tTAGS\tTYPE\tPUSHED\tSUBJECT", rows)
			})
		},
	}
}

func newManifestDelete(a *app) *cobra.Command {
	var d deleteFlags
	var permanent bool
	var recursive bool
	cmd := &cobra.Command{
		Use: "delete REPOSITORY@DIGEST", Aliases: []string{"remove"}, Short: "Delete a manifest and its tags",
		Long: "Delete a manifest and its tags. The command fails with exit code 4 if an image index in the repository references\n" +
			"the manifest. Its referrers, such as signatures and SBOMs, are kept.",
		Example: "  pontoon manifest delete team/app@sha256:... --dry-run\n  pontoon manifest delete team/app@sha256:... --yes",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			repository, digest, err := splitReference(cmd, args[0], "@", "REPOSITORY@DIGEST")
			if err != nil {
				return err
			}
			return previewAndDelete(a, cmd, d, func(preview bool) (*adminv1.RemoveManifestResponse, error) {
				untimed := repositoryService.withTimeout(noTimeout)
				return call(cmd.Context(), a, untimed, repositoryClient.RemoveManifest, &adminv1.RemoveManifestRequest{
					Repository: repository, Digest: digest, Preview: preview, ForEver: permanent, Whole: recursive,
				})
			}, func(w io.Writer, action string, res *adminv1.RemoveManifestResponse) {
				writeDeletedManifest(w, action, repository, res)
				if recursive && !res.GetWhole() {
					_, _ = fmt.Fprintln(w,
						"its platforms and signatures are kept: --recursive takes effect only after the upgrade is finalized")
				}
				a.writeTrashOutcome(w, res, permanent, "manifest restore "+args[0])
			})
		},
	}
	d.addTo(cmd)
	addPermanentFlag(cmd, &permanent)
	cmd.Flags().BoolVar(&recursive, "recursive", false, "also delete its platform manifests and signatures, unless they are still in use")
	flagAlias(cmd, "whole", "recursive")
	return cmd
}

func writeDeletedManifest(w io.Writer, action, repository string, res *adminv1.RemoveManifestResponse) {
	_, _ = fmt.Fprintf(w, "%s %s@%s\n", action, repository, res.GetManifest().GetDigest())
	if tags := res.GetManifest().GetTags(); len(tags) > 0 {
		_, _ = fmt.Fprintf(w, "with the tags %s\n", strings.Join(tags, ", "))
	}
	if users := res.GetUsers(); len(users) > 0 {
		_, _ = fmt.Fprintf(w, "it is referenced by %s, and cannot be deleted until those indexes are deleted\n", strings.Join(users, ", "))
	}
	if res.GetWhole() {
		_, _ = fmt.Fprintln(w, "with its platforms and signatures, unless they are still in use")
	} else if referrers := res.GetReferrers(); len(referrers) > 0 {
		_, _ = fmt.Fprintf(w, "%d manifests refer to it and are kept: %s\n", len(referrers), strings.Join(referrers, ", "))
	}
	warnOfDeletedAttachment(w, repository, res.GetManifest().GetDigest(), res.GetManifest().GetSubject(), res.GetManifest().GetTags()...)
}

func newManifestRestore(a *app) *cobra.Command {
	return (&restorer{app: a}).newCommand(formDigest, "Restore a deleted manifest and its tags",
		"  pontoon manifest restore team/app@sha256:...")
}
