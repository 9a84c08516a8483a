package cli

import (
	"cmp"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newPromote(a *app) *cobra.Command {
	req := &adminv1.PromoteRequest{}
	cmd := &cobra.Command{
		Use:   "promote " + formTag + "|" + formDigest + " " + formTag,
		Short: "Promote an image to another repository without copying layers",
		Long: "Tag an image in another repository, together with its platforms, signatures and SBOMs. " +
			"No layers are copied, and the source is kept.\n" +
			"A pull-through cache first fetches the parts of the image that it lacks, also with --dry-run.\n" +
			"As with a push, an existing tag is overwritten unless it is protected. " +
			"The tag is set last: if a promotion is interrupted, run it again.",
		Example: "  pontoon promote staging/app:rc7 prod/app:v7 --dry-run\n  pontoon promote staging/app@sha256:... prod/app:v7",
		Args:    rangeArgs(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			from, fromErr := parseReference(cmd, args[0], formTag, formDigest)
			to, err := parseReference(cmd, args[1], formTag)
			if err := cmp.Or(fromErr, err); err != nil {
				return err
			}
			req.From, req.Reference, req.Repository, req.Tag = from.repository, cmp.Or(from.tag, from.digest), to.repository, to.tag
			res, err := call(cmd.Context(), a, careService.withTimeout(bulkTimeout), careClient.Promote, req)
			if err != nil {
				return err
			}
			verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
			return a.show(res, func(w io.Writer) { writePromotion(w, req, res) })
		},
	}
	cmd.Flags().BoolVar(&req.Preview, "dry-run", false, "show what would change without changing anything")
	cmd.Flags().BoolVar(&req.ReplaceAttached, "replace-attached", false,
		"replace the image's cosign tags in the target, even if this removes signatures")
	return cmd
}

func writePromotion(w io.Writer, req *adminv1.PromoteRequest, res *adminv1.PromoteResponse) {
	action, target, same := "promoted", req.GetRepository()+":"+req.GetTag(), res.GetBefore() == res.GetDigest()
	if same && res.GetManifests()+res.GetAttachedTags() == 0 {
		verb.Say(w, "%s already points to %s, with all its referrers", target, res.GetDigest())
		return
	}
	if req.GetPreview() {
		action = "would promote"
	}
	verb.Say(w, "%s %s@%s to %s: %s and %s", action, req.GetFrom(), res.GetDigest(), target,
		verb.Count(res.GetManifests(), "new manifest"), verb.Count(res.GetAttachedTags(), "attached tag"))
	if !same && res.GetBefore() != "" {
		verb.Say(w, "this replaces %s", res.GetBefore())
	}
}
