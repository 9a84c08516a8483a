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
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newBackupList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list [SRC]", Short: "List the cluster's backups, or the backups in a backup location",
		Long: "List the cluster's backups, oldest first. While a backup is listed as open or complete, the store keeps the\n" +
			"layers that it needs. PLACE is where the backup was written. After that store was lost and refilled, the earlier\n" +
			"backups are only in the replica.\n\n" +
			"With SRC, list the backups in that location. No running node is needed. SRC is `latest` for the configured backup\n" +
			"location, a bucket as s3://, gs:// or azure://NAME[/PREFIX], or a directory.",
		Example: "  pontoon backup list -o json\n" +
			"  pontoon backup list latest           # after a disaster\n" +
			"  pontoon backup list s3://other-bucket",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return a.listStoredSnapshots(cmd.Context(), args[0])
			}
			res, err := call(cmd.Context(), a, snapshotService, snapshotClient.ListSnapshots, &adminv1.ListSnapshotsRequest{})
			if isDialError(err) {
				return fmt.Errorf("%w. To read the backup location without a node, run `pontoon backup list latest`", err)
			}
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { a.writeSnapshots(w, res) })
		},
	}
}

func (a *app) writeSnapshots(w io.Writer, res *adminv1.ListSnapshotsResponse) {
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
		rows = append(rows, []string{s.GetId(), state, s.GetPlace(), index, a.formatTime(s.GetTime()), stored, orDash(s.GetName())})
	}
	a.writeTable(w, "BACKUP\tSTATE\tPLACE\tINDEX\tOF\tSIZE\tNAME", rows)
	if res.GetOldestRestorable() > 0 {
		_, _ = fmt.Fprintf(w, "the store keeps the layers needed to restore index %d or later\n", res.GetOldestRestorable())
	}
}

// storedSnapshot is the JSON form of a snapshot in a backup location.
type storedSnapshot struct {
	Name        string `json:"name"`
	Cluster     string `json:"cluster"`
	Incarnation uint64 `json:"incarnation"`
	Index       uint64 `json:"index"`
	Size        int64  `json:"size"`
	Complete    bool   `json:"complete"`
}

// list returns the snapshots in a self-contained backup or a backup location.
func (s *snapshotSource) list(ctx context.Context) ([]storedSnapshot, error) {
	all := []storedSnapshot{}
	if s.directory != nil {
		files, err := s.directory.Snapshots()
		for _, x := range files {
			all = append(all, storedSnapshot{x.Path, x.ClusterID, x.Incarnation, x.Index, x.Size, true})
		}
		return all, err
	}
	stored, err := backup.List(ctx, s.archive, s.selector.ClusterID)
	for _, x := range stored {
		all = append(all, storedSnapshot{x.Folder, x.ClusterID, x.Incarnation, x.Index, x.Size, x.Complete})
	}
	return all, err
}

// listStoredSnapshots lists the snapshots in a backup location. It uses only object names, and reads no contents.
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
	if s.file != "" {
		return &usageError{text: fmt.Sprintf("%s is a file with a single backup: use pontoon backup inspect to show it", src)}
	}
	all, err := s.list(ctx)
	if err != nil {
		return err
	}
	if advice := replicaAdvice(c.Config, src); len(all) == 0 && advice != "" {
		verb.Warn(a.err, []string{advice})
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
		rows = append(rows, []string{
			x.Cluster,
			strconv.FormatUint(x.Incarnation, 10),
			strconv.FormatUint(x.Index, 10),
			state,
			units.Bytes(x.Size),
			x.Name,
		})
	}
	return a.showText(func(w io.Writer) { a.writeTable(w, "CLUSTER\tINCARNATION\tINDEX\tSTATE\tSIZE\tNAME", rows) })
}
