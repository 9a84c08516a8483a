package cli

import (
	"cmp"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newDu(a *app) *cobra.Command {
	req := &adminv1.MeasureSpaceRequest{}
	cmd := &cobra.Command{
		Use: "du [PATTERN | REPOSITORY@DIGEST]", Short: "Show the storage used by projects, repositories or tags",
		Long: "Show the storage used by projects, repositories or tags, largest first. " +
			"A tag's size includes its platforms and signatures.\n" +
			"With a digest, the command measures one image and its platforms, regardless of its tags.\n\n" +
			"  SIZE    all referenced layers, each counted once: SHARED + KEPT + FREES\n" +
			"  SHARED  layers that other images also use\n" +
			"  KEPT    layers that are shared only with images in the trash\n" +
			"  FREES   layers that are freed if you delete this entry and its images\n" +
			"  TRASH   layers that only deleted images use (not part of SIZE)\n\n" +
			"For other uses of storage space, see `pontoon help space`.",
		Example: "  pontoon du\n  pontoon du 'team/**'\n  pontoon du team/app\n  pontoon du 'team/**' --by tag -o json",
		Args:    rangeArgs(0, 1), PreRunE: nonEmptyFlags("by"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var image bool
			req.Repositories, req.Digest, image = strings.Cut(optionalArg(args), "@")
			if image && req.GetDigest() == "" {
				return usageErrorf(cmd, "got %q, expected a digest after the @", args[0])
			}
			res, err := streamAll(cmd.Context(), a, careService, careClient.MeasureSpace, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { a.writeSpace(w, res) })
		},
	}
	cmd.Flags().StringVar(&req.By, "by", "", "group by project, repository or tag (default: one level below the pattern)")
	return cmd
}

func (a *app) writeSpace(w io.Writer, res *adminv1.MeasureSpaceResponse) {
	var rows [][]string
	for _, s := range append(res.GetRows(), res.GetTotal()) {
		row := []string{cmp.Or(s.GetName(), "(together)")}
		for _, n := range []int64{s.GetSize(), s.GetShared(), s.GetHeld(), s.GetFrees(), s.GetTrash()} {
			row = append(row, units.Bytes(n))
		}
		rows = append(rows, row)
	}
	a.writeTable(w, strings.ToUpper(res.GetBy())+"\tSIZE\tSHARED\tKEPT\tFREES\tTRASH", rows)
	for _, note := range res.GetNotes() {
		verb.Say(w, "%s", note)
	}
	if res.GetPartial() {
		verb.Say(w,
			"only repositories that you may pull from are counted: if other repositories share these layers, a deletion frees less space")
	}
}
