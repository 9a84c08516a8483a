package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// snapshotVerifyOptions holds the argument and flags of `snapshot verify`.
type snapshotVerifyOptions struct {
	snapshotSelection
	blobs, deep bool
}

func newSnapshotVerify(a *app) *cobra.Command {
	v := snapshotVerifyOptions{}
	cmd := &cobra.Command{
		Use: "verify SRC", Short: "Verify that a snapshot is complete and can be restored",
		Long: "Read a snapshot and its log up to the selected time, verify all checksums, rebuild the metadata and verify its\n" +
			"hash. --blobs also checks that each required layer is in the store. --deep reads every layer, which takes as long\n" +
			"as pulling all images once. The command changes nothing and needs no running node.\n\n" +
			snapshotSourceHelp + "\n" +
			"A restore to an earlier time takes its permissions from the newest state, so also verify latest. The metadata is\n" +
			"unpacked temporarily under $TMPDIR. Problems are listed, and the exit code is then 1.",
		Example: "  pontoon snapshot verify latest\n  pontoon snapshot verify latest --blobs -o json",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			v.src = args[0]
			return a.verifySnapshot(cmd.Context(), v)
		},
	}
	cmd.Flags().StringVar(&v.to, "to", "", "point in time, as in snapshot restore (default: the time of NAME, otherwise latest)")
	cmd.Flags().StringVar(&v.cluster, "cluster", "", "`ID` of the cluster, if the location has snapshots of several clusters")
	cmd.Flags().BoolVar(&v.blobs, "blobs", false, "check that each layer is in the store and has the right size")
	cmd.Flags().BoolVar(&v.deep, "deep", false, "read each layer and verify its digest")
	return cmd
}

// snapshotVerification is the result of `snapshot verify`.
type snapshotVerification struct {
	State stateSummary `json:"state"`
	// Layers and Bytes count the checked layers. They are -1 if no layer check was requested.
	Layers int64          `json:"layers"`
	Bytes  int64          `json:"bytes"`
	Wrong  []missingLayer `json:"wrong"`
}

func (a *app) verifySnapshot(ctx context.Context, opts snapshotVerifyOptions) (err error) {
	c, err := config.Load(a.configPath, a.process.Host)
	if err != nil {
		return err
	}
	l, err := a.loadTemporary(ctx, c.Config, opts.snapshotSelection)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	if err := a.warnOfMissingSecret(c.Config, l.View()); err != nil {
		return err
	}
	found := &snapshotVerification{State: summarizeState(l.Loaded), Layers: -1, Bytes: -1, Wrong: []missingLayer{}}
	if opts.blobs || opts.deep {
		if err := a.verifyLayers(ctx, c.Config, l, opts.deep, found); err != nil {
			return err
		}
	}
	if a.wantsJSON() {
		err = a.showJSON(found)
	} else {
		err = a.showText(func(w io.Writer) { found.write(w, l.Loaded) })
	}
	if err == nil && len(found.Wrong) > 0 {
		return &exitError{exitFailure, fmt.Errorf("%d layers are missing or damaged", len(found.Wrong))}
	}
	return err
}

func (a *app) verifyLayers(ctx context.Context, c *config.Config, l *temporaryState, deep bool, found *snapshotVerification) (err error) {
	s, err := server.OpenOfflineStore(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	m := a.startProgress()
	defer m.end()
	found.Layers, found.Bytes = 0, 0
	each := func(l backup.Layer) error {
		found.Layers++
		found.Bytes += l.GetSize()
		if l.Wrong != nil {
			found.Wrong = append(found.Wrong, newMissingLayer(l))
		}
		if !deep {
			m.count("checking layers", found.Layers, 0, formatDecimal)
		}
		return nil
	}
	v := l.View()
	defer v.Close()
	var read atomic.Int64
	return s.Each(ctx, v, func(name string, store blobs.Store) error {
		if !deep {
			return backup.Layers(ctx, v, store, name, each)
		}
		return backup.DeepLayers(ctx, l.State, store, name, each, func(n int64) { m.count("reading layers", read.Add(n), 0, units.Bytes) })
	}, func(reason error) error { return reason })
}

func (f *snapshotVerification) write(w io.Writer, l *backup.Loaded) {
	_, _ = fmt.Fprintf(w, "valid: cluster %s at index %d, %s (snapshot of index %d, followed by %d log entries)\n",
		f.State.Cluster, f.State.Index, formatWallTime(l.WallTime), f.State.Snapshot, f.State.Replayed)
	if f.Layers >= 0 {
		_, _ = fmt.Fprintf(w, "layers: %d, %s, %d of them missing or damaged\n", f.Layers, units.Bytes(f.Bytes), len(f.Wrong))
	}
	for _, x := range f.Wrong {
		_, _ = fmt.Fprintf(w, "  %s  %s  %s: %s\n", x.Digest, units.Bytes(x.Size), joinNames(x.Repositories), x.Wrong)
	}
}
