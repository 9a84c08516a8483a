package lifecycle

import (
	"cmp"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (p Program) du() *cobra.Command {
	req := &adminv1.MeasureSpaceRequest{}
	cmd := &cobra.Command{
		Use: "du [PATTERN | REPOSITORY@DIGEST]", Short: "Show the bytes of projects, repositories or tags, and what deleting each would free",
		Long: "Show the bytes of projects, repositories or tags, the largest first. A tag counts with its platforms and signatures.\n" +
			"A digest measures one image with its platforms, whatever tags it has.\n\n" +
			"  SIZE    the layers that it needs, each once: SHARED + HELD + FREES\n" +
			"  SHARED  something else needs them too\n" +
			"  HELD    only images in the trash need them too\n" +
			"  FREES   deleting it with its images frees them\n" +
			"  TRASH   beside SIZE: what only deleted images need\n\n" +
			"For what else takes space in the store, see pontoon help space.",
		Example: "  pontoon du\n  pontoon du 'team/**'\n  pontoon du team/app\n  pontoon du 'team/**' --by tag -o json",
		Args:    p.between(0, 1), PreRunE: p.Filled("by"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var image bool
			if req.Repositories, req.Digest, image = strings.Cut(optional(args), "@"); image && req.GetDigest() == "" {
				return p.Usage(cmd, "got %q, expected a digest after the @", args[0])
			}
			res, err := gather(cmd.Context(), p, (*Client).MeasureSpace, req)
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { p.spaceTable(w, res) })
		},
	}
	cmd.Flags().StringVar(&req.By, "by", "", "project, repository or tag (default: one step finer than the pattern)")
	return cmd
}

func (p Program) spaceTable(w io.Writer, res *adminv1.MeasureSpaceResponse) {
	var rows [][]string
	for _, s := range append(res.GetRows(), res.GetTotal()) {
		row := []string{cmp.Or(s.GetName(), "(together)")}
		for _, n := range []int64{s.GetSize(), s.GetShared(), s.GetHeld(), s.GetFrees(), s.GetTrash()} {
			row = append(row, units.Bytes(n))
		}
		rows = append(rows, row)
	}
	p.Columns(w, strings.ToUpper(res.GetBy())+"\tSIZE\tSHARED\tHELD\tFREES\tTRASH", rows)
	for _, note := range res.GetNotes() {
		verb.Say(w, "%s", note)
	}
	if res.GetPartial() {
		verb.Say(w, "only repositories that you may pull from are counted: if others have the same layers, a deletion frees less")
	}
}
