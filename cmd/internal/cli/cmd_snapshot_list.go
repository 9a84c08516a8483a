package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newSnapshotList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list [SRC]", Short: "List the cluster's snapshots, or the snapshots in a backup location",
		Long: "List the cluster's snapshots, oldest first. While a snapshot is listed as open or complete, the store keeps the\n" +
			"layers that it needs.\n\n" +
			"With SRC, list the snapshots in that location. No running node is needed. SRC is `latest` for the configured backup\n" +
			"location, s3://BUCKET[/PREFIX], or a directory.",
		Example: "  pontoon snapshot list -o json\n  pontoon snapshot list latest           # after a disaster\n  pontoon snapshot list s3://other-bucket",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return a.listStoredSnapshots(cmd.Context(), args[0])
			}
			c, err := a.dial(cmd.Context())
			if err != nil {
				return fmt.Errorf("%w. To read the backup location without a node, run `pontoon snapshot list latest`", err)
			}
			res, err := call(cmd.Context(), func(ctx context.Context) (*adminv1.ListSnapshotsResponse, error) {
				return c.snapshots.ListSnapshots(ctx, &adminv1.ListSnapshotsRequest{})
			})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { writeSnapshots(w, res) })
		},
	}
}

func writeSnapshots(w io.Writer, res *adminv1.ListSnapshotsResponse) {
	rows := make([][]string, 0, len(res.GetSnapshots()))
	for _, s := range res.GetSnapshots() {
		state := words.BackupState(s.GetState())
		if s.GetHold() {
			state += ", held"
		}
		index, stored := "-", "-"
		if s.GetIndex() > 0 {
			index, stored = strconv.FormatUint(s.GetIndex(), 10), units.Bytes(s.GetSize())
		}
		rows = append(rows, []string{s.GetId(), state, s.GetPlace(), index, formatTime(s.GetTime()), stored, orDash(s.GetName())})
	}
	writeTable(w, "SNAPSHOT\tSTATE\tPLACE\tINDEX\tOF\tSIZE\tNAME", rows)
	if res.GetOldestRestorable() > 0 {
		_, _ = fmt.Fprintf(w, "the store keeps the layers needed to restore index %d or later\n", res.GetOldestRestorable())
	}
}

func newSnapshotDelete(a *app) *cobra.Command {
	return withSnapshotRetirement(a, true, &cobra.Command{
		Use: "delete ID", Aliases: []string{"release"}, Short: "Delete a snapshot, even if it is on hold",
		Long: "Delete a snapshot, even if it is on hold. Layers that only this snapshot needs can then be garbage collected. The\n" +
			"snapshot is deleted from the backup location, but a snapshot that was saved to a file is left on disk.",
		Example: "  pontoon snapshot delete 6f0e4c0d9a3b4f0f8c0a4f6d1e2b3c4d",
	})
}

func newSnapshotExpire(a *app) *cobra.Command {
	return withSnapshotRetirement(a, false, &cobra.Command{
		Use: "expire ID", Aliases: []string{"retire"}, Short: "Expire a snapshot, unless it is on hold",
		Long:    "Expire a snapshot now, as backup retention would do later. A snapshot on hold is not expired.",
		Example: "  pontoon snapshot expire 6f0e4c0d9a3b4f0f8c0a4f6d1e2b3c4d",
	})
}

func withSnapshotRetirement(a *app, release bool, cmd *cobra.Command) *cobra.Command {
	cmd.Args = exactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := a.dial(cmd.Context())
		if err != nil {
			return err
		}
		res, err := call(cmd.Context(), func(ctx context.Context) (*adminv1.RetireSnapshotResponse, error) {
			return c.snapshots.RetireSnapshot(ctx, &adminv1.RetireSnapshotRequest{Id: args[0], Release: release})
		})
		if err != nil {
			return err
		}
		return a.show(res, func(w io.Writer) { _, _ = fmt.Fprintf(w, "snapshot %s is no longer kept\n", args[0]) })
	}
	return cmd
}

// placed is a snapshot that lies in a place, for JSON.
type storedSnapshot struct {
	Name        string `json:"name"`
	Cluster     string `json:"cluster"`
	Incarnation uint64 `json:"incarnation"`
	Index       uint64 `json:"index"`
	Size        int64  `json:"size"`
	Complete    bool   `json:"complete"`
}

// listPlace lists what lies in a place, by names alone: nothing of it is read.
func (a *app) listStoredSnapshots(ctx context.Context, src string) (err error) {
	c, err := config.Load(a.configPath, a.process.Host)
	if err != nil {
		return err
	}
	s, err := openSnapshotSource(ctx, c.Config, src)
	if err != nil {
		return withSnapshotExitCode(err)
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if s.archive == nil {
		return &usageError{fmt.Sprintf("%s is a file with a single snapshot: use pontoon snapshot inspect to show it", src)}
	}
	stored, err := backup.List(ctx, s.archive, s.selector.ClusterID)
	if err != nil {
		return err
	}
	all := []storedSnapshot{}
	for _, x := range stored {
		all = append(all, storedSnapshot{x.Folder, x.ClusterID, x.Incarnation, x.Index, x.Size, x.Complete})
	}
	if a.wantsJSON() {
		return a.showJSON(struct {
			Snapshots []storedSnapshot `json:"snapshots"`
		}{all})
	}
	rows := make([][]string, 0, len(all))
	for _, x := range all {
		state := "complete"
		if !x.Complete {
			state = "unfinished"
		}
		rows = append(rows, []string{x.Cluster, strconv.FormatUint(x.Incarnation, 10), strconv.FormatUint(x.Index, 10), state, units.Bytes(x.Size), x.Name})
	}
	return a.showText(func(w io.Writer) { writeTable(w, "CLUSTER\tINCARNATION\tINDEX\tSTATE\tSIZE\tNAME", rows) })
}
