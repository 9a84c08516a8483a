package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newTag(a *app) *cobra.Command {
	return group("tag", "List, delete and restore tags", a.browse().TagList(), newTagDelete(a), a.lifecycle().TagHistory(), a.lifecycle().TagRestore())
}

func newTagDelete(a *app) *cobra.Command {
	var d deleteFlags
	fate := a.lifecycle().Fate()
	var digest string
	cmd := &cobra.Command{
		Use: "delete REPOSITORY:TAG", Aliases: []string{"remove"}, Short: "Delete a tag, or many tags by pattern and age",
		Long: "Delete a tag. Its manifest is kept, unless you use --permanent.\n\n" +
			"With * in the repository or tag, or with --older-than, the command starts a retention run with this single rule,\n" +
			"which requires the admin role. An image is deleted with its last tag. Pinned, protected and frozen images are kept,\n" +
			"but the configured retention rules are ignored. `pontoon retention undo` restores what the run deleted.",
		Example: "  pontoon tag delete team/app:v1 --dry-run\n  pontoon tag delete team/app:v1 --if-digest sha256:... --yes\n" +
			"  pontoon tag delete 'team/**:dev-*' --older-than 30d",
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			repository, tag, err := splitReference(cmd, args[0], ":", "REPOSITORY:TAG")
			if err != nil {
				return err
			}
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			return previewAndDelete(a, cmd, d, func(preview bool) (*adminv1.RemoveTagResponse, error) {
				res, err := c.repositories.RemoveTag(cmd.Context(), &adminv1.RemoveTagRequest{
					Repository: repository, Tag: tag, Digest: digest, Preview: preview, ForEver: fate.ForEver,
				})
				digest = cmp.Or(digest, res.GetTag().GetDigest()) // a tag that moves after the preview is left alone
				return res, err
			}, func(w io.Writer, verb string, res *adminv1.RemoveTagResponse) {
				writeDeletedTag(w, verb, repository, res)
				fate.Describe(w, res, "tag restore "+args[0])
			})
		},
	}
	d.addTo(cmd)
	fate.Flag(cmd)
	a.lifecycle().ManyTags(cmd, func() verb.Consent { return verb.Consent{Yes: d.yes, Dry: d.dryRun} })
	cmd.Flags().StringVar(&digest, "if-digest", "", "delete the tag only if it points to this `DIGEST`")
	return cmd
}

func writeDeletedTag(w io.Writer, verb, repository string, res *adminv1.RemoveTagResponse) {
	_, _ = fmt.Fprintf(w, "%s %s:%s, which points to %s\n", verb, repository, res.GetTag().GetName(), res.GetTag().GetDigest())
	if others := res.GetRemainingTags(); len(others) > 0 {
		_, _ = fmt.Fprintf(w, "the manifest keeps the tags %s\n", strings.Join(others, ", "))
	} else if res.GetErasure() == nil {
		_, _ = fmt.Fprintln(w, "the manifest has no other tag, so it can only be pulled by digest")
	}
	if by := res.GetPinnedBy(); len(by) > 0 {
		_, _ = fmt.Fprintf(w, "the tag can be recreated only with the same content, because it is protected by %s\n", strings.Join(by, ", "))
	}
}

// splitReference cuts name<sep>rest at the last sep.
func splitReference(cmd *cobra.Command, s, sep, form string) (name, rest string, err error) {
	i := strings.LastIndex(s, sep)
	if i <= 0 || i == len(s)-1 {
		return "", "", usageErrorf(cmd, "got %q, expected %s", s, form)
	}
	return s[:i], s[i+1:], nil
}

func render(write func(io.Writer)) string {
	var b strings.Builder
	write(&b)
	return b.String()
}
