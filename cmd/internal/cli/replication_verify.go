package cli

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxMirrorDifferences is the maximum number of differences that `mirror verify` lists.
const maxMirrorDifferences = 100_000

func newReplicationVerify(a *app) *cobra.Command {
	req := &adminv1.VerifyMirrorRequest{}
	cmd := &cobra.Command{
		Use: "verify NAME", Short: "Check that the target of a replication rule has all tags of the source",
		Long: "Compare this cluster, at a single log index, with the remote: " +
			"every source tag with its platforms, layers and signatures.\n" +
			"Nothing is changed. The exit code is 1 if a tag is missing, different or incomplete, and 5 if the remote does not respond.\n" +
			"Tags that exist only at the target, and missing unpinned images that may be used by digest, are listed, but are not failures.",
		Example: "  pontoon replication verify team/dr", Args: nameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name = args[0]
			var all *adminv1.VerifyMirrorResponse
			lastProgress := time.Now()
			err := stream(cmd.Context(), a, mirrorService, mirrorClient.VerifyMirror, req, func(next *adminv1.VerifyMirrorResponse) error {
				found := append(all.GetDifferences(), next.GetDifferences()...)
				all, next.Differences = next, found[:min(len(found), maxMirrorDifferences)]
				if time.Since(lastProgress) >= mirrorProgressInterval {
					lastProgress = time.Now()
					verb.Say(cmd.ErrOrStderr(), "so far %s", formatMirrorComparison(all))
				}
				return nil
			})
			if err != nil {
				return err
			}
			if all.Untagged == nil {
				verb.Say(cmd.ErrOrStderr(),
					"untagged images were not checked, unless they are pinned and the rule selects all tags")
			}
			if n := all.GetUntagged(); n > 0 {
				verb.Warn(cmd.ErrOrStderr(), []string{"the target lacks " + verb.Count(n, "untagged image") +
					": to replicate an image that clients pull by digest, tag it, or run `pontoon pin create IMAGE --for 365d`"})
			}
			if err := a.show(all, func(w io.Writer) { a.writeMirrorDifferences(w, all) }); err != nil || all.GetDifferent() == 0 {
				return err
			}
			return fmt.Errorf("the target differs from the source in %s", verb.Count(all.GetDifferent(), "tag"))
		},
	}
	cmd.Flags().BoolVar(&req.TagsOnly, "tags-only", false, "compare only tag digests (one request per tag)")
	return cmd
}

func formatMirrorComparison(r *adminv1.VerifyMirrorResponse) string {
	return fmt.Sprintf("%d the same, %d different, %d only at the target", r.GetSame(), r.GetDifferent(), r.GetExtra())
}

func (a *app) writeMirrorDifferences(w io.Writer, r *adminv1.VerifyMirrorResponse) {
	short := func(digest string) string { return verb.Cell(digest[:min(len(digest), len("sha256:")+12)]) }
	var rows [][]string
	for _, d := range r.GetDifferences() {
		rows = append(rows, []string{
			d.GetRepository(),
			verb.Cell(d.GetTag()),
			d.GetKind(),
			short(d.GetHere()),
			short(d.GetThere()),
			verb.Cell(d.GetNewer()),
			verb.Cell(d.GetReason()),
		})
	}
	slices.SortFunc(rows, slices.Compare)
	if len(rows) > 0 {
		a.writeTable(w, "REPOSITORY\tTAG\tIS\tHERE\tTHERE\tNEWER\tWHY", rows)
	}
	verb.Say(w, "tags at index %d: %s", r.GetIndex(), formatMirrorComparison(r))
	if r.GetEventsBehind() > 0 {
		verb.Say(w, "%s had not been replicated yet", verb.Count(r.GetEventsBehind(), "event"))
	}
}
