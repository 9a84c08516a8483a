package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
)

func newBackupInspect(a *app) *cobra.Command {
	selection := snapshotSelection{useCopies: true}
	tags := false
	cmd := &cobra.Command{
		Use: "inspect SRC [SRC2]", Short: "Show the contents of a backup, or compare two backups",
		Long: "Show the repositories, tags and sizes in a backup, or the changes from SRC to SRC2. No running node is needed.\n\n" +
			snapshotSourceHelp + "\n" +
			"The metadata is unpacked temporarily under $TMPDIR, where it needs as much disk space as on a node.",
		Example: "  pontoon backup inspect latest --tags\n  pontoon backup inspect old.tar new.tar -o json",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return usageErrorf(cmd, "got %d arguments, expected SRC, or SRC and SRC2", len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			selection.src = args[0]
			if len(args) == 2 {
				if selection.to != "" {
					return usageErrorf(cmd, "--to cannot be used with two backups: select each backup by name")
				}
				return a.compareSnapshots(cmd.Context(), selection, args[1])
			}
			return a.inspectSnapshot(cmd.Context(), selection, tags)
		},
	}
	cmd.Flags().StringVar(&selection.to, "to", "", "point in time, as in backup restore (default: the time of NAME, otherwise latest)")
	cmd.Flags().StringVar(&selection.cluster, "cluster", "", "`ID` of the cluster, if the location has backups of several clusters")
	cmd.Flags().BoolVar(&tags, "tags", false, "also list every tag")
	a.addIdentityFlag(cmd)
	return cmd
}

// inspectedRepository is the JSON form of a repository in a snapshot.
type inspectedRepository struct {
	Name      string         `json:"name"`
	Tags      int64          `json:"tags"`
	Manifests int64          `json:"manifests"`
	Bytes     int64          `json:"bytes"`
	Tagged    []inspectedTag `json:"tagged,omitempty"`
}

type inspectedTag struct {
	Tag    string `json:"tag"`
	Digest string `json:"digest"`
}

func (a *app) inspectSnapshot(ctx context.Context, selection snapshotSelection, tags bool) (err error) {
	c, err := config.Load(a.configPath, a.process.Host)
	if err != nil {
		return err
	}
	state, err := a.loadTemporary(ctx, c.Config, selection)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	v := state.View()
	defer v.Close()
	repositories := []inspectedRepository{}
	err = backup.Repositories(v, func(r backup.Repository) error {
		row := inspectedRepository{Name: r.Name, Tags: r.GetTags(), Manifests: r.GetManifests(), Bytes: r.GetBytes()}
		if tags {
			if err := backup.Tags(v, r.Name, func(t meta.TagItem) error {
				row.Tagged = append(row.Tagged, inspectedTag{t.Name, meta.Digest(t.GetDigest()).String()})
				return nil
			}); err != nil {
				return err
			}
		}
		repositories = append(repositories, row)
		return nil
	})
	if err != nil {
		return err
	}
	if a.wantsJSON() {
		return a.showJSON(struct {
			State        stateSummary          `json:"state"`
			Release      string                `json:"release"`
			Rows         map[string]int64      `json:"rows"`
			Repositories []inspectedRepository `json:"repositories"`
		}{summarizeState(state.Loaded), state.Snapshot.Release, state.Snapshot.Rows, repositories})
	}
	return a.showText(func(w io.Writer) { writeSnapshotState(w, state.Loaded); a.writeSnapshotRepositories(w, repositories) })
}

func writeSnapshotState(w io.Writer, l *backup.Loaded) {
	_, _ = fmt.Fprintf(w, "cluster %s, incarnation %d, at index %d, %s\n"+
		"full backup at index %d by release %s, followed by %d log entries\n\n",
		l.System.GetClusterId(), l.System.GetIncarnation(), l.Index, formatWallTime(l.WallTime),
		l.Snapshot.Index, cmp.Or(l.Snapshot.Release, "(unknown)"), l.Replayed)
}

func (a *app) writeSnapshotRepositories(w io.Writer, all []inspectedRepository) {
	var rows [][]string
	var sum inspectedRepository
	for _, r := range all {
		rows = append(rows, []string{r.Name, strconv.FormatInt(r.Tags, 10), strconv.FormatInt(r.Manifests, 10), units.Bytes(r.Bytes)})
		sum.Tags, sum.Manifests, sum.Bytes = sum.Tags+r.Tags, sum.Manifests+r.Manifests, sum.Bytes+r.Bytes
	}
	rows = append(rows, []string{
		fmt.Sprintf("(%d repositories)", len(all)),
		strconv.FormatInt(sum.Tags, 10),
		strconv.FormatInt(sum.Manifests, 10),
		units.Bytes(sum.Bytes),
	})
	a.writeTable(w, "REPOSITORY\tTAGS\tMANIFESTS\tSIZE", rows)
	for _, r := range all {
		for _, t := range r.Tagged {
			_, _ = fmt.Fprintf(w, "%s:%s  %s\n", r.Name, t.Tag, t.Digest)
		}
	}
}

// snapshotChange is the JSON form of a difference between two snapshots. Tag is empty if the change applies to a
// repository.
type snapshotChange struct {
	Repository string `json:"repository"`
	Tag        string `json:"tag,omitempty"`
	Change     string `json:"change"`
	Before     string `json:"before,omitempty"`
	After      string `json:"after,omitempty"`
	Manifests  int64  `json:"manifests,omitempty"`
	Bytes      int64  `json:"bytes,omitempty"`
}

func (a *app) compareSnapshots(ctx context.Context, selection snapshotSelection, src2 string) (err error) {
	c, err := config.Load(a.configPath, a.process.Host)
	if err != nil {
		return err
	}
	var both [2]*temporaryState
	for i, src := range []string{selection.src, src2} {
		selection.src = src
		if both[i], err = a.loadTemporary(ctx, c.Config, selection); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, both[i].Close()) }()
	}
	before, after := both[0].View(), both[1].View()
	defer before.Close()
	defer after.Close()
	changes := []snapshotChange{}
	if err := backup.Changes(before, after, func(c backup.Change) error {
		changes = append(changes, newSnapshotChange(c))
		return nil
	}); err != nil {
		return err
	}
	if a.wantsJSON() {
		return a.showJSON(struct {
			Before  stateSummary     `json:"before"`
			After   stateSummary     `json:"after"`
			Changes []snapshotChange `json:"changes"`
		}{summarizeState(both[0].Loaded), summarizeState(both[1].Loaded), changes})
	}
	return a.showText(func(w io.Writer) {
		for _, l := range both {
			writeSnapshotState(w, l.Loaded)
		}
		for _, c := range changes {
			_, _ = fmt.Fprintln(w, c)
		}
		if len(changes) == 0 {
			_, _ = fmt.Fprintln(w, "no repository and no tag differs")
		}
	})
}

func newSnapshotChange(c backup.Change) snapshotChange {
	out := snapshotChange{Repository: c.Repository, Tag: c.Tag, Before: c.Before.String(), After: c.After.String(), Change: "changed"}
	removed, added := c.Before != "" && c.After == "", c.Before == "" && c.After != ""
	if c.Tag == "" {
		removed, added = c.New == nil, c.Old == nil
		out.Manifests, out.Bytes = c.New.GetManifests()-c.Old.GetManifests(), c.New.GetBytes()-c.Old.GetBytes()
	}
	switch {
	case removed:
		out.Change = "removed"
	case added:
		out.Change = "added"
	case c.Tag != "":
		out.Change = "moved"
	}
	return out
}

// String formats the change as one line.
func (c snapshotChange) String() string {
	sign := map[string]string{"removed": "-", "added": "+"}[c.Change]
	if sign == "" {
		sign = "~"
	}
	switch {
	case c.Tag == "":
		return fmt.Sprintf("%s %s  %+d manifests, %s", sign, c.Repository, c.Manifests, formatSizeChange(c.Bytes))
	case c.Before == "" || c.After == "":
		return fmt.Sprintf("%s %s:%s  %s", sign, c.Repository, c.Tag, c.Before+c.After)
	}
	return fmt.Sprintf("%s %s:%s  %s -> %s", sign, c.Repository, c.Tag, c.Before, c.After)
}

func formatSizeChange(n int64) string {
	if n < 0 {
		return "-" + units.Bytes(-n)
	}
	return "+" + units.Bytes(n)
}

func joinNames(names []string) string { return strings.Join(names, ", ") }
