package verification

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const backupAdvice = "a damaged backup is replaced automatically. If the problem remains, fix its cause and run `pontoon storage verify`"

// maxCatchUpBytes limits the entries that are applied to the scratch state to compare it with this node's state.
const maxCatchUpBytes = 16 << 20

func (a *attempt) log() *backup.Log {
	log := backup.OpenLog(a.site.Archive, a.system.GetClusterId(), a.system.GetIncarnation())
	log.ExpectThrough(a.through)
	return log
}

func (*Job) probeBackup(ctx context.Context, a *attempt) (err error) {
	if err := a.checkDirectory(); err != nil {
		return fmt.Errorf("%w: %w", errChanged, err)
	}
	a.result.Extent, err = a.log().Probe(ctx, a.result.Extent)
	if backup.IsLost(err) {
		return fmt.Errorf("%w: %w", errChanged, err)
	}
	return err
}

func (j *Job) verifyBackup(ctx context.Context, a *attempt) (err error) {
	if err := a.checkDirectory(); err != nil {
		return err
	}
	a.result.Extent, err = a.log().Probe(ctx, backup.Extent{})
	if err == nil {
		err = j.restore(ctx, a)
	}
	if backup.IsLost(err) || errors.Is(err, crypt.ErrNoKey) { // A damaged header looks like another key.
		return errors.Join(err, j.replaceBackup(ctx, a))
	}
	if err != nil {
		return err
	}
	return a.markDirectory()
}

// restore loads the backup that `pontoon backup restore latest` would load.
func (j *Job) restore(ctx context.Context, a *attempt) (err error) {
	snapshot, err := backup.OpenBucket(ctx, j.cfg.Keys.Archive(a.site.Archive), backup.Selector{ClusterID: a.system.GetClusterId()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close(), os.RemoveAll(j.cfg.Scratch)) }()
	if n := snapshot.Manifest().Incarnation; n != a.system.GetIncarnation() {
		return fmt.Errorf("it belongs to incarnation %d, a copy of this cluster that was recovered elsewhere", n)
	}
	if j.cfg.Log == nil && snapshot.Manifest().Index < a.latest.GetIndex() {
		return fmt.Errorf("%s %w", a.latest.GetName(), backup.ErrMissing)
	}
	snapshot.Log().ExpectThrough(a.through)
	if err := errors.Join(os.RemoveAll(j.cfg.Scratch), j.cfg.Room()); err != nil {
		return err
	}
	store, err := kv.Open(j.cfg.Scratch, kv.Options{Cache: 4 << 20, Memtable: 4 << 20, Files: 100, Room: j.cfg.Room})
	if err != nil {
		return fmt.Errorf("create the scratch state: %w", err)
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	rest := throttle(ctx)
	loaded, err := backup.Load(ctx, snapshot, store, backup.Target{}, func(backup.Progress) { _ = rest() }) // Load checks ctx.
	if err == nil && j.cfg.Log != nil {
		err = j.compareHash(store, loaded.Index)
	}
	if err != nil {
		return err
	}
	return checkNoChoice(ctx, snapshot)
}

// checkNoChoice returns an error if a restore would ask the operator to choose a cluster, which a start script cannot do.
func checkNoChoice(ctx context.Context, snapshot *backup.Snapshot) error {
	lineage, err := snapshot.Lineage(ctx)
	if err != nil || len(lineage.Undecided) == 0 {
		return err
	}
	return fmt.Errorf("a restore would stop and ask, because a recovered copy of this cluster has backed up changes; "+
		"if it was a drill, delete the folder %s%s/ in the backup location; otherwise repeat its revocations here",
		backup.Prefix, lineage.Undecided[0])
}

// compareHash applies this node's entries after index to a restored state, and compares the hashes of the two states (META-9). If
// there are too many entries, the hashes that the backup has recorded, which Load has compared, must suffice.
func (j *Job) compareHash(store *kv.Store, index uint64) (err error) {
	if applied, _ := j.cfg.Log.State(); applied < index {
		return fmt.Errorf("it ends at index %d, and is ahead of this cluster", index)
	}
	entries, want, err := j.cfg.Log.Entries(index, maxCatchUpBytes)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil // The entries are compacted.
	}
	if err != nil || want == nil {
		return err
	}
	state, err := meta.Open(store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	if len(entries) > 0 {
		if _, err := state.Replayer(entries, want)(entries); err != nil {
			return fmt.Errorf("continue the restored state: %w", err)
		}
	}
	if _, got := state.Hash(); !bytes.Equal(got, want) {
		return errors.New("the restored state has another hash than the cluster's state")
	}
	return nil
}

// replaceBackup copies the damaged objects from the other site. If that is impossible or has not helped, it requests a snapshot, which
// reaches both sites and needs neither older snapshots nor the log before it.
func (j *Job) replaceBackup(ctx context.Context, a *attempt) error {
	if !a.result.Copied {
		a.result.Copied = true
		err := j.copyBackup(ctx, a)
		if err == nil {
			return nil
		}
		j.cfg.Logger.DebugContext(ctx, "a damaged backup cannot be copied from another site", "error", err)
	}
	if a.result.Escalated || a.snapshotting {
		return nil
	}
	request := &metav1.OpenBackup{Id: backup.NewID(), Place: backup.PlaceArchive}
	if err := j.cfg.propose(ctx, &metav1.Command{Kind: &metav1.Command_OpenBackup{OpenBackup: request}}); err != nil {
		return fmt.Errorf("request a new backup: %w", err)
	}
	a.result.Escalated = true
	return nil
}

func (j *Job) copyBackup(ctx context.Context, a *attempt) error {
	sources := []*Site{j.cfg.Primary, j.cfg.Replica}
	if a.site.Region != "" {
		sources = j.cfg.Regions
	}
	err := errors.New("there is no other site")
	for _, from := range sources {
		if err != nil && from != nil && from != a.site && from.Archive != nil {
			err = j.copyBackupFrom(ctx, from, a)
		}
	}
	return err
}

func (j *Job) copyBackupFrom(ctx context.Context, from *Site, a *attempt) error {
	if err := errors.Join(from.Owns(ctx), a.site.Owns(ctx)); err != nil {
		return err
	}
	copier := backup.Copier{
		From: from.Archive, To: a.site.Archive,
		ClusterID: a.system.GetClusterId(), Incarnation: a.system.GetIncarnation(), Keys: j.cfg.Keys,
	}
	return copier.Repair(ctx, a.backups, a.through)
}
