package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// snapshotVerifyOptions holds the argument and flags of `snapshot verify`.
type snapshotVerifyOptions struct {
	snapshotSelection
	blobs, deep bool
	// secondCopy is true while the replica is checked.
	secondCopy bool
}

func newBackupVerify(a *app) *cobra.Command {
	opts := snapshotVerifyOptions{}
	cmd := &cobra.Command{
		Use: "verify SRC", Short: "Verify that a backup is complete and can be restored",
		Long: "Read a backup and its log up to the selected time, verify all checksums, rebuild the metadata and verify its\n" +
			"hash. --blobs also checks that each required layer is in the store. --deep reads every layer, which takes as long\n" +
			"as pulling all images once. The command changes nothing and needs no running node. For a directory from\n" +
			"`pontoon backup save --layers`, it checks the layers in that directory, also without --blobs.\n" +
			"For latest and NAME, it then checks the copies in the replica in the same way.\n\n" +
			snapshotSourceHelp + "\n" +
			"A restore to an earlier time takes its permissions from the newest state, so also verify latest. The metadata is\n" +
			"unpacked temporarily under $TMPDIR. Problems are listed, and the exit code is then 1.",
		Example: "  pontoon backup verify latest\n  pontoon backup verify latest --blobs -o json",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			opts.src = args[0]
			return a.verifySnapshot(cmd.Context(), opts)
		},
	}
	cmd.Flags().StringVar(&opts.to, "to", "", "point in time, as in backup restore (default: the time of NAME, otherwise latest)")
	cmd.Flags().StringVar(&opts.cluster, "cluster", "", "`ID` of the cluster, if the location has backups of several clusters")
	cmd.Flags().BoolVar(&opts.blobs, "blobs", false, "check that each layer is in the store and is not truncated")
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
	// BadCopies lists the layers that pass the check only in other regions. They do not fail the verification.
	BadCopies []badCopy `json:"bad_copies,omitempty"`
	// Replica is the result for the copies in the replica. ReplicaError is set instead if they are damaged.
	Replica      *snapshotVerification `json:"replica,omitempty"`
	ReplicaError string                `json:"replica_error,omitempty"`

	wallTime int64
	// notCopied is set if the store is a replica.
	notCopied *standby.Missing
}

// badCopy is a missing or damaged copy of a layer in one store.
type badCopy struct {
	Location string `json:"location"`
	Key      string `json:"key"`
	Wrong    string `json:"wrong"`
}

func (a *app) verifySnapshot(ctx context.Context, opts snapshotVerifyOptions) error {
	c, err := config.Load(a.configPath, a.process.Host)
	if err != nil {
		return err
	}
	result, err := a.verifySource(ctx, c.Config, opts)
	if err != nil {
		return err
	}
	if hasReplicaCopy(c.Config, opts.src) {
		if err := a.verifyReplicaCopy(ctx, c.Config, opts, result); err != nil {
			verb.Warn(a.err, []string{"the replica was not checked: " + err.Error()})
		}
	}
	if a.wantsJSON() {
		err = a.showJSON(result)
	} else {
		err = a.showText(func(w io.Writer) { result.write(w, "") })
	}
	switch {
	case err != nil:
		return err
	case len(result.Wrong) > 0:
		return &exitError{exitFailure, fmt.Errorf("%d layers are missing or damaged", len(result.Wrong))}
	case result.ReplicaError != "", result.Replica != nil && len(result.Replica.Wrong) > 0:
		err := errors.New("the copy in the replica is damaged: `pontoon storage verify` repairs the latest backup, " +
			"and `pontoon storage scrub --wait` the layers")
		return &exitError{exitFailure, err}
	}
	return context.Cause(ctx)
}

func (a *app) verifySource(ctx context.Context, c *config.Config, opts snapshotVerifyOptions) (_ *snapshotVerification, err error) {
	from, err := a.openSnapshot(ctx, c, opts.snapshotSelection)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	state, err := a.unpackTemporary(ctx, from)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	if !opts.secondCopy {
		if _, err := a.warnOfMissingSecret(c, state.View()); err != nil {
			return nil, err
		}
	}
	result := &snapshotVerification{State: summarizeState(state.Loaded), Layers: -1, Bytes: -1, Wrong: []missingLayer{}}
	result.wallTime = state.WallTime
	if dir := from.source.directory; dir != nil {
		err = a.verifySavedLayers(ctx, dir, state, opts.deep, result)
	} else if opts.blobs || opts.deep {
		err = a.verifyLayers(ctx, c, state, opts.deep, result)
	}
	return result, err
}

// verifyReplicaCopy adds the replica's copy of the backup to result. It returns an error if the copy could not be checked.
func (a *app) verifyReplicaCopy(ctx context.Context, c *config.Config, opts snapshotVerifyOptions, result *snapshotVerification) error {
	c, err := storage.ReplicaAsPrimary(ctx, c, result.State.Cluster)
	if err != nil {
		return err
	}
	opts.cluster, opts.secondCopy = result.State.Cluster, true
	copied, err := a.verifySource(ctx, c, opts)
	switch {
	case errors.Is(err, backup.ErrNoSnapshot) && (opts.src != latestSource || opts.to != ""):
		return err // That snapshot may not have been copied yet.
	case backup.IsLost(err), errors.Is(err, crypt.ErrNoKey):
		result.ReplicaError = err.Error()
		return nil
	case err != nil:
		return err
	}
	if copied.notCopied != nil { // The layers of the last pushes are still being copied.
		late := map[string]bool{}
		for _, l := range copied.notCopied.Layers {
			late[meta.Digest(l.GetDigest()).String()] = true
		}
		copied.Wrong = slices.DeleteFunc(copied.Wrong, func(l missingLayer) bool { return late[l.Digest] })
	}
	result.Replica = copied
	return nil
}

func (a *app) verifyLayers(ctx context.Context, c *config.Config, l *temporaryState, deep bool, result *snapshotVerification) (err error) {
	s, err := storage.OpenOfflineStore(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	err = l.edit(func(store *kv.Store) (err error) {
		result.notCopied, err = prepareForReplica(ctx, s, store, l.Loaded)
		return err
	})
	if err != nil {
		return err
	}
	others := a.openOtherRegions(ctx, c)
	defer func() { err = errors.Join(err, others.Close()) }()
	line := a.startProgress()
	defer line.end()
	result.Layers, result.Bytes = 0, 0
	each := func(l backup.Layer) error {
		result.Layers++
		result.Bytes += l.GetSize()
		if l.Wrong != nil && !l.GetLost() && l.GetStore() == config.OwnStore {
			found, err := others.Layers.Have(ctx, l, deep)
			if err != nil {
				return err
			}
			if found {
				result.BadCopies = append(result.BadCopies, badCopy{s.Location(), l.GetKey(), l.Wrong.Error()})
				return nil
			}
		}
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
		return backup.DeepLayers(ctx, l.State, store, name, each, func(n int64) {
			line.count("reading layers", read.Add(n), 0, units.Bytes)
		})
	}, func(reason error) error { return reason })
}

// verifySavedLayers checks the layers in a self-contained backup.
func (a *app) verifySavedLayers(
	ctx context.Context, dir *backup.Directory, state *temporaryState, deep bool, result *snapshotVerification,
) error {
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

func (v *snapshotVerification) write(w io.Writer, prefix string) {
	_, _ = fmt.Fprintf(w, "%svalid: cluster %s at index %d, %s (full backup at index %d, followed by %d log entries)\n",
		prefix, v.State.Cluster, v.State.Index, formatWallTime(v.wallTime), v.State.Snapshot, v.State.Replayed)
	if v.Layers >= 0 {
		_, _ = fmt.Fprintf(w, "%slayers: %d, %s, %d of them missing or damaged\n", prefix, v.Layers, units.Bytes(v.Bytes), len(v.Wrong))
	}
	for _, x := range v.Wrong {
		_, _ = fmt.Fprintf(w, "  %s  %s  %s: %s\n", x.Digest, units.Bytes(x.Size), joinNames(x.Repositories), x.Wrong)
	}
	for _, x := range v.BadCopies {
		verb.Say(w, "bad copy of %s in %s: %s; another region has the layer", x.Key, x.Location, x.Wrong)
	}
	if v.Replica != nil {
		v.Replica.write(w, "replica ")
	}
	if v.ReplicaError != "" {
		verb.Say(w, "replica damaged: %s", v.ReplicaError)
	}
}
