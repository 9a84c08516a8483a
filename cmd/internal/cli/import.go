package cli

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/importer"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type oldStoreClient = adminv1connect.OldStoreServiceClient

var oldStoreService = newService(adminv1connect.NewOldStoreServiceClient, connect.WithProtoJSON())

func newImport(a *app) *cobra.Command {
	return group("import", "Import images from another registry, its storage, or a file",
		newImportRegistry(a), newImportLayout(a), newImportInPlace(a), newImportStatus(a), newImportMigrate(a), newImportDecommission(a),
		newImportHarbor(a))
}

const importHelp = `
IMAGES are NAME, NAME:TAG or NAME@DIGEST at the source. NAME and TAG can be patterns, such as 'team/**:v*'. By default, all
images are imported. Digests are preserved, and signatures and other referrers are included. Existing content is not sent again,
so after a failure, run the same command again. A tag that points to a different image here is kept unless you use --overwrite.

Finally, the source and target are compared. Exit codes: 0 all selected images are here; 1 something failed; 3 a requested image
was not found; 4 tags differ, but nothing else failed; 5 the source or target was unavailable.`

// withImportFlags adds the help, arguments and flags that "import registry" and "import layout" share, and returns cmd.
func withImportFlags(cmd *cobra.Command, o *importer.Options) *cobra.Command {
	cmd.Long += "\n" + importHelp
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || args[0] == "" {
			return usageErrorf(cmd, "%s is missing", strings.Fields(cmd.Use)[1])
		}
		return nil
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&o.Exclude, "exclude", nil, "skip images that match `NAME[:TAG]`; patterns are allowed (repeatable)")
	flags.StringArrayVar(&o.Rename, "rename", nil, "`OLD=NEW` renames the repository OLD and the repositories under it (repeatable)")
	flags.StringVar(&o.Prefix, "prefix", "", "prefix all repository names with `NAME`, after applying --rename")
	flags.BoolVar(&o.Overwrite, "overwrite", false, "overwrite existing tags that point to a different image")
	flags.BoolVar(&o.DryRun, "dry-run", false, "show what would be copied without changing anything")
	flags.IntVar(&o.Parallel, "parallel", 8, "the number of images, and of layers, to copy in parallel")
	flags.Var(newDurationFlag(&o.RetryTimeout, time.Minute), "retry-timeout",
		"how long to retry when the source or target is unavailable or rate-limited")
	flagAlias(cmd, "patience", "retry-timeout")
	return cmd
}

// runImport calls start with an importer whose target is the selected node or registry.
func (a *app) runImport(cmd *cobra.Command, o importer.Options, start func(importer.Importer) error) error {
	line := a.startProgress()
	imp := importer.Importer{
		Options: o, Registry: a.registry, FindSocket: a.findSocket,
		Stdout: cmd.OutOrStdout(), Stderr: cmd.ErrOrStderr(), ShowProgress: line.show, ClearProgress: line.end,
	}
	if a.wantsJSON() {
		imp.ShowJSON = a.showJSON
	}
	err := start(imp)
	if errors.As(err, new(*importer.InvalidError)) {
		return usageErrorf(cmd, "%v", err)
	}
	return err
}

func (a *app) findSocket(ctx context.Context) (func(context.Context) (net.Conn, error), error) {
	conn, err := a.connect(ctx)
	if err != nil {
		return nil, err
	}
	return conn.dialSocket, nil
}
