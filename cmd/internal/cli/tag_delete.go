package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func newTagDelete(a *app) *cobra.Command {
	var d deleteFlags
	var permanent bool
	var digest string
	cmd := &cobra.Command{
		Use: "delete REPOSITORY:TAG...", Aliases: []string{"remove"}, Short: "Delete tags by name, or by pattern and age",
		Long: "Delete a tag. Its manifest is kept, unless you use --permanent.\n\n" +
			"You can name up to 100 tags of one repository. If some cannot be deleted, the others are still deleted, and the exit\n" +
			"code is 1.\n\n" +
			"With * in the repository or tag, or with --older-than, the command starts a retention run with this single rule,\n" +
			"which requires the admin role. An image is deleted with its last tag. Pinned, protected and frozen images are kept,\n" +
			"but the configured retention rules are ignored. `pontoon retention undo` restores what the run deleted.",
		Example: "  pontoon tag delete team/app:v1 --dry-run\n  pontoon tag delete team/app:v1 --if-digest sha256:... --yes\n" +
			"  pontoon tag delete team/app:v1 team/app:v2\n  pontoon tag delete 'team/**:dev-*' --older-than 30d",
		Args: rangeArgs(1, maxTagsPerDelete),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return a.deleteSeveralTags(cmd, d, args)
			}
			repository, tag, err := splitReference(cmd, args[0], ":", "REPOSITORY:TAG")
			if err != nil {
				return err
			}
			return previewAndDelete(a, cmd, d, func(preview bool) (*adminv1.RemoveTagResponse, error) {
				untimed := repositoryService.withTimeout(noTimeout)
				res, err := call(cmd.Context(), a, untimed, repositoryClient.RemoveTag, &adminv1.RemoveTagRequest{
					Repository: repository, Tag: tag, Digest: digest, Preview: preview, ForEver: permanent,
				})
				digest = cmp.Or(digest, res.GetTag().GetDigest()) // do not delete a tag that moves after the preview
				return res, err
			}, func(w io.Writer, action string, res *adminv1.RemoveTagResponse) {
				writeDeletedTag(w, action, repository, res)
				a.writeTrashOutcome(w, res, permanent, "tag restore "+args[0])
			})
		},
	}
	d.addTo(cmd)
	addPermanentFlag(cmd, &permanent)
	a.addBulkDelete(cmd, func() verb.Consent { return verb.Consent{Yes: d.yes, Dry: d.dryRun} })
	cmd.Flags().StringVar(&digest, "if-digest", "", "delete the tag only if it points to this `DIGEST`")
	return cmd
}

func writeDeletedTag(w io.Writer, action, repository string, res *adminv1.RemoveTagResponse) {
	_, _ = fmt.Fprintf(w, "%s %s:%s, which points to %s\n", action, repository, res.GetTag().GetName(), res.GetTag().GetDigest())
	if others := res.GetRemainingTags(); len(others) > 0 {
		_, _ = fmt.Fprintf(w, "the manifest keeps the tags %s\n", strings.Join(others, ", "))
	} else if res.GetErasure() == nil {
		_, _ = fmt.Fprintln(w, "the manifest has no other tag, so it can only be pulled by digest")
	}
	if by := res.GetPinnedBy(); len(by) > 0 {
		_, _ = fmt.Fprintf(w, "the tag can be recreated only with the same content, because it is protected by %s\n",
			strings.Join(by, ", "))
	}
	warnOfDeletedAttachment(w, repository, res.GetTag().GetDigest(), "", res.GetTag().GetName())
}

// warnOfDeletedAttachment prints a warning if a subject or a fallback tag attaches the deleted content to an image.
func warnOfDeletedAttachment(w io.Writer, repository, digest, subject string, tags ...string) {
	subject = cmp.Or(subject, meta.AttachedTo(digest, tags...))
	if subject != "" {
		verb.Warn(w, []string{"this is a signature or another attachment of an image. If a policy requires it, pulls of that image " +
			"can be denied after the deletion: see `pontoon policy explain " + repository + "@" + subject + "`"})
	}
}

const (
	olderThanFlag    = "older-than"
	daysPerMonth     = 30
	maxTagsPerDelete = 100
)

// addBulkDelete makes `tag delete` also accept a pattern or --older-than, which start a retention run with a single rule.
// consent returns the command's --yes and --dry-run.
func (a *app) addBulkDelete(cmd *cobra.Command, consent func() verb.Consent) {
	deleteOne := cmd.RunE
	age := cmd.Flags().String(olderThanFlag, "", "delete only tags that were pushed at least this long ago, such as 30d")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 || (!strings.Contains(args[0], "*") && !cmd.Flags().Changed(olderThanFlag)) {
			return deleteOne(cmd, args)
		}
		rule, err := bulkDeleteRule(cmd, args[0], *age)
		if err != nil {
			return err
		}
		res, err := a.requestPlan(cmd.Context(), &adminv1.PlanRetentionRequest{Repositories: rule.GetRepositories()[0], Once: rule})
		switch {
		case err != nil:
			return err
		case res.GetSummary().GetOnce() == nil: // an old node evaluated the configured rules instead
			return usageErrorf(cmd, "the node's release cannot delete tags by pattern: upgrade the node")
		case res.GetSummary().GetRemoved() == 0:
			return a.show(res, a.planText(res))
		}
		return a.confirmAndRunPlan(cmd, consent(), res)
	}
}

func bulkDeleteRule(cmd *cobra.Command, pattern, age string) (_ *metav1.RetentionRule, err error) {
	repositories, tags, _ := strings.Cut(pattern, ":")
	if repositories == "" || tags == "" {
		return nil, usageErrorf(cmd, "got %q, expected REPOSITORIES:TAGS, as in 'team/**:dev-*' or 'team/app:*'", pattern)
	}
	if cmd.Flags().Changed("permanent") || cmd.Flags().Changed("if-digest") {
		return nil, usageErrorf(cmd, "--permanent and --if-digest apply to a single tag, and cannot be used with a pattern or an age")
	}
	var after time.Duration
	if cmd.Flags().Changed(olderThanFlag) {
		if after, err = config.ParseDuration(age); err != nil || after <= 0 {
			return nil, usageErrorf(cmd, "--%s: got %q, expected an age such as 30d or 12h", olderThanFlag, age)
		}
		if units.MinutesWarning(age) != "" { // with --yes a warning would come too late
			return nil, usageErrorf(cmd, "--%s: %s could be months or minutes: write %.0fd for months, or %.0fs for minutes",
				olderThanFlag, age, after.Minutes()*daysPerMonth, after.Seconds())
		}
	}
	return &metav1.RetentionRule{
		Name:         "tag-remove",
		Repositories: []string{repositories},
		Tags:         []string{tags},
		DeleteAfter:  new(int64(after)),
	}, nil
}
