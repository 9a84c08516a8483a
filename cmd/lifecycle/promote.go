package lifecycle

import (
	"cmp"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (p Program) promote() *cobra.Command {
	req := &adminv1.PromoteRequest{}
	cmd := &cobra.Command{
		Use: "promote " + byTag + "|" + byDigest + " " + byTag, Short: "Give an image a tag in another repository, without moving bytes",
		Long: "Give an image a tag in another repository, with its platforms, signatures and SBOMs. No bytes are moved, and the source\n" +
			"stays. As with a push, a tag that is there moves unless it is protected. The tag comes last: repeat a promotion that was cut.",
		Example: "  pontoon promote staging/app:rc7 prod/app:v7 --dry-run\n  pontoon promote staging/app@sha256:... prod/app:v7",
		Args:    p.between(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			from, fromErr := p.reference(cmd, args[0], byTag, byDigest)
			to, err := p.reference(cmd, args[1], byTag)
			if err := cmp.Or(fromErr, err); err != nil {
				return err
			}
			req.From, req.Reference, req.Repository, req.Tag = from.repository, cmp.Or(from.tag, from.digest), to.repository, to.tag
			res, err := call(cmd.Context(), p.patient(), (*Client).Promote, req)
			if err != nil {
				return err
			}
			verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
			return p.Show(res, func(w io.Writer) { describePromotion(w, req, res) })
		},
	}
	cmd.Flags().BoolVar(&req.Preview, "dry-run", false, "show what would change, and change nothing")
	cmd.Flags().BoolVar(&req.ReplaceAttached, "replace-attached", false, "replace cosign's tags of the image in the target, also if they lose signatures by that")
	return cmd
}

func describePromotion(w io.Writer, req *adminv1.PromoteRequest, res *adminv1.PromoteResponse) {
	did, target, same := "promoted", req.GetRepository()+":"+req.GetTag(), res.GetBefore() == res.GetDigest()
	if same && res.GetManifests()+res.GetAttachedTags() == 0 {
		verb.Say(w, "%s is %s already, with all that is attached", target, res.GetDigest())
		return
	}
	if req.GetPreview() {
		did = "would promote"
	}
	verb.Say(w, "%s %s@%s to %s: %s and %s", did, req.GetFrom(), res.GetDigest(), target,
		verb.Count(res.GetManifests(), "new manifest"), verb.Count(res.GetAttachedTags(), "attached tag"))
	if !same && res.GetBefore() != "" {
		verb.Say(w, "that replaces %s", res.GetBefore())
	}
}
