package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newBackupDelete(a *app) *cobra.Command {
	return withSnapshotRetirement(a, true, &cobra.Command{
		Use: "delete ID", Aliases: []string{"release"}, Short: "Delete a backup, even if it is on hold",
		Long: "Delete a backup, even if it is on hold. Layers that only this backup needs can then be garbage collected. The\n" +
			"backup is deleted from the backup location, but a backup that was saved to a file is left on disk.",
		Example: "  pontoon backup delete 6f0e4c0d9a3b4f0f8c0a4f6d1e2b3c4d",
	})
}

func newBackupExpire(a *app) *cobra.Command {
	return withSnapshotRetirement(a, false, &cobra.Command{
		Use: "expire ID", Aliases: []string{"retire"}, Short: "Expire a backup, unless it is on hold",
		Long:    "Expire a backup now, as backup retention would do later. A backup on hold is not expired.",
		Example: "  pontoon backup expire 6f0e4c0d9a3b4f0f8c0a4f6d1e2b3c4d",
	})
}

func withSnapshotRetirement(a *app, release bool, cmd *cobra.Command) *cobra.Command {
	cmd.Args = exactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req := &adminv1.RetireSnapshotRequest{Id: args[0], Release: release}
		res, err := call(cmd.Context(), a, snapshotService, snapshotClient.RetireSnapshot, req)
		if err != nil {
			return err
		}
		return a.show(res, func(w io.Writer) { _, _ = fmt.Fprintf(w, "backup %s is no longer kept\n", args[0]) })
	}
	return cmd
}
