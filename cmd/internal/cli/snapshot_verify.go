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
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// snapshotVerifyOptions holds the argument and flags of `snapshot verify`.
type snapshotVerifyOptions struct {
	snapshotSelection
	blobs, deep bool
}

func newSnapshotVerify(a *app) *cobra.Command {
	opts := snapshotVerifyOptions{}
	cmd := &cobra.Command{
		Use: "verify SRC", Short: "Verify that a snapshot is complete and can be restored",
		Long: "Read a snapshot and its log up to the selected time, verify all checksums, rebuild the metadata and verify its\n" +
			"hash. --blobs also checks that each required layer is in the store. --deep reads every layer, which takes as long\n" +
			"as pulling all images once. The command changes nothing and needs no running node. For a directory from\n" +
			"`pontoon snapshot save --layers`, it checks the layers in that directory, also without --blobs.\n\n" +
			snapshotSourceHelp + "\n" +
			"A restore to an earlier time takes its permissions from the newest state, so also verify latest. The metadata is\n" +
			"unpacked temporarily under $TMPDIR. Problems are listed, and the exit code is then 1.",
		Example: "  pontoon snapshot verify latest\n  pontoon snapshot verify latest --blobs -o json",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			opts.src = args[0]
			return a.verifySnapshot(cmd.Context(), opts)
		},
	}
	cmd.Flags().StringVar(&opts.to, "to", "", "point in time, as in snapshot restore (default: the time of NAME, otherwise latest)")
	cmd.Flags().StringVar(&opts.cluster, "cluster", "", "`ID` of the cluster, if the location has snapshots of several clusters")
	cmd.Flags().BoolVar(&opts.blobs, "blobs", false, "check that each layer is in the store and has the right size")
	cmd.Flags().BoolVar(&opts.deep, "deep", false, "read each layer and verify its digest")
	a.addIdentityFlag(cmd)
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
	from, err := a.openSnapshot(ctx, c.Config, opts.snapshotSelection)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	state, err := a.unpackTemporary(ctx, from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	if err := a.warnOfMissingSecret(c.Config, state.View()); err != nil {
		return err
	}
	result := &snapshotVerification{State: summarizeState(state.Loaded), Layers: -1, Bytes: -1, Wrong: []missingLayer{}}
	if dir := from.source.directory; dir != nil {
		err = a.verifySavedLayers(ctx, dir, state, opts.deep, result)
	} else if opts.blobs || opts.deep {
		err = a.verifyLayers(ctx, c.Config, state, opts.deep, result)
	}
	if err != nil {
		return err
	}
	if a.wantsJSON() {
		err = a.showJSON(result)
	} else {
		err = a.showText(func(w io.Writer) { result.write(w, state.Loaded) })
	}
	if err == nil && len(result.Wrong) > 0 {
		return &exitError{exitFailure, fmt.Errorf("%d layers are missing or damaged", len(result.Wrong))}
	}
	return err
}

func (a *app) verifyLayers(ctx context.Context, c *config.Config, l *temporaryState, deep bool, result *snapshotVerification) (err error) {
	s, err := server.OpenOfflineStore(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := l.edit(func(store *kv.Store) error { _, err := prepareForReplica(ctx, s, store, l.Loaded); return err }); err != nil {
		return err
	}
	line := a.startProgress()
	defer line.end()
	result.Layers, result.Bytes = 0, 0
	each := func(l backup.Layer) error {
		result.Layers++
		result.Bytes += l.GetSize()
		if l.Wrong != nil {
			result.Wrong = append(result.Wrong, newMissingLayer(l))
		}
		if !deep {
			line.count("checking layers", result.Layers, 0, formatDecimal)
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
		return backup.DeepLayers(ctx, l.State, store, name, each, func(n int64) { line.count("reading layers", read.Add(n), 0, units.Bytes) })
	}, func(reason error) error { return reason })
}

// verifySavedLayers checks the layers in a self-contained backup.
func (a *app) verifySavedLayers(ctx context.Context, dir *backup.Directory, state *temporaryState, deep bool, result *snapshotVerification) error {
	v, tally := state.View(), a.newLayerTally("checking layers")
	defer v.Close()
	defer tally.line.end()
	err := dir.CheckLayers(ctx, v, config.OwnStore, deep, tally.add)
	result.Layers, result.Bytes, result.Wrong = tally.Layers, tally.Bytes, tally.Missing
	if err == nil && tally.Lost > 0 {
		verb.Warn(a.err, []string{tally.lostWarning()})
	}
	return err
}

func (v *snapshotVerification) write(w io.Writer, l *backup.Loaded) {
	_, _ = fmt.Fprintf(w, "valid: cluster %s at index %d, %s (snapshot of index %d, followed by %d log entries)\n",
		v.State.Cluster, v.State.Index, formatWallTime(l.WallTime), v.State.Snapshot, v.State.Replayed)
	if v.Layers >= 0 {
		_, _ = fmt.Fprintf(w, "layers: %d, %s, %d of them missing or damaged\n", v.Layers, units.Bytes(v.Bytes), len(v.Wrong))
	}
	for _, x := range v.Wrong {
		_, _ = fmt.Fprintf(w, "  %s  %s  %s: %s\n", x.Digest, units.Bytes(x.Size), joinNames(x.Repositories), x.Wrong)
	}
}
