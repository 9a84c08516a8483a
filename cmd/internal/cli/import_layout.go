package cli

import (
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/importer"
)

func newImportLayout(a *app) *cobra.Command {
	var o importer.Options
	var as string
	cmd := withImportFlags(&cobra.Command{
		Use: "layout PATH [IMAGES...]", Short: "Copy images from an OCI layout or archive, or from zot's directory",
		Long: "Copy images from an OCI layout: " +
			"a directory, a directory of layouts as zot stores them, or a tar archive of either (plain, gzip\n" +
			"or zstd). Use - as PATH to read standard input. Images keep their names from the layout, without the registry host.",
		Example: "  docker save team/app:v1 | pontoon import layout -\n" +
			"  pontoon import layout app.tar.zst --as team/app:v1\n" +
			"  pontoon import layout /var/lib/zot",
		PreRunE: nonEmptyFlags("prefix", "as"),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Images = args[1:]
			return a.runImport(cmd, o, func(imp importer.Importer) error {
				return imp.FromLayout(cmd.Context(), args[0], as, cmd.InOrStdin())
			})
		},
	}, &o)
	cmd.Flags().StringVar(&as, "as", "", "import all images into the repository `NAME`; use NAME:TAG if the layout has only one image")
	return cmd
}
