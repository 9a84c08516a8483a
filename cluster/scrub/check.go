package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// errRepair marks the errors of a repair.
var errRepair = errors.New("repair from the replica")

// errUnreadable marks a layer whose stores all responded, and none of which delivered it (SCRUB-7).
var errUnreadable = errors.New("no copy is readable")

func layerAt(key string, l meta.ScrubLayer) paced.Layer {
	return paced.Layer{Key: key, Digest: l.Digest.String(), Size: l.GetSize()}
}

// resuming returns a reader that continues a large layer where an earlier attempt of this pass has stopped. where is
// "replica" or "layer".
func (b *batch) resuming(where string) *paced.Reader { return b.resumingIn(where, b.note.GetPass()) }

func (j *Job) resumingIn(where string, pass uint64) *paced.Reader {
	checkpoints := job.Checkpoints{Ledger: j.cfg.Ledger, Actor: actor, Scope: fmt.Sprint(where, " in pass ", pass)}
	return j.reader.Resuming(checkpoints, j.batchBytes)
}

// check reads a layer, repairs it if necessary, and records the result. After an error, it has recorded nothing.
func (b *batch) check(ctx context.Context, l meta.ScrubLayer) error {
	health.Progress(ctx)
	if b.regions.Enabled() && b.cfg.Regions != nil && l.GetStore() == b.cfg.PrimaryName {
		return b.checkRegions(ctx, l)
	}
	if !l.GetLost() && b.resuming("replica").Verifying(ctx, layerAt(meta.ReplicaKey(l.GetKey()), l)) { // The layer itself was intact.
		b.addIntact(l, false)
		b.checkCopy(ctx, l)
		return nil
	}
	fault, readErr := b.read(ctx, l)
	if readErr == nil && fault == paced.Intact {
		b.addIntact(l, l.GetLost())
		b.checkCopy(ctx, l)
		return nil
	}
	if errors.Is(readErr, blobs.ErrUnavailable) || ctx.Err() != nil {
		return errors.Join(readErr, ctx.Err())
	}
	if current, err := b.isCurrent(ctx, l); err != nil || !current {
		return err
	}
	// An unreadable object, such as a file with a bad sector, is replaced too.
	switch err := b.repair(ctx, l); {
	case err == nil:
		b.starts.noteRepair()
		b.addIntact(l, true)
		return nil
	case blobs.IsUnreadable(readErr) && (errors.Is(err, replica.ErrNoCopy) || b.isUnreadableInReplica(ctx, l)):
		return fmt.Errorf("%w: %w", errUnreadable, readErr)
	case !errors.Is(err, replica.ErrNoCopy):
		return fmt.Errorf("%w: %w", errRepair, err)
	case readErr != nil:
		return readErr
	}
	if !l.GetLost() {
		if err := b.cfg.MayBeLost(ctx, l.GetStore(), l.GetKey(), l.GetSize()); err != nil {
			return fmt.Errorf("it is missing or damaged, but is not marked as lost: %w", err)
		}
		// The store may have been unmounted during the first read, and back for MayBeLost.
		if fault == paced.Missing {
			if again, err := b.read(ctx, l); err != nil || again != paced.Missing {
				return cmp.Or(err, errors.New("it was missing only temporarily"))
			}
		}
	}
	if fault == paced.Missing {
		b.addFinding(l, metav1.ScrubFault_SCRUB_FAULT_MISSING, nil)
	} else {
		b.addFinding(l, metav1.ScrubFault_SCRUB_FAULT_CORRUPT, nil)
	}
	return nil
}

func (b *batch) isUnreadableInReplica(ctx context.Context, l meta.ScrubLayer) bool {
	_, err := b.reader.Check(ctx, b.cfg.Replica.Blobs, layerAt(meta.ReplicaKey(l.GetKey()), l))
	return blobs.IsUnreadable(err) && b.cfg.Replica.Probe(ctx) == nil
}

// read returns the fault of a layer in its own store.
func (b *batch) read(ctx context.Context, l meta.ScrubLayer) (fault paced.Fault, err error) {
	source := b.cfg.Primary
	if l.GetStore() != b.cfg.PrimaryName {
		if l.GetLost() { // The whole store may be gone. Only the next import takes a layer from there again.
			return paced.Missing, nil
		}
		if source, err = b.cfg.Imported(l.GetStore()); err != nil {
			return paced.Intact, errors.Join(err, blobs.ErrUnavailable)
		}
	}
	return b.resuming("layer").Check(ctx, source, layerAt(l.GetKey(), l))
}

// isCurrent reports whether the layer still has its key. It may have been collected, migrated or pushed again.
func (b *batch) isCurrent(ctx context.Context, l meta.ScrubLayer) (current bool, err error) {
	err = b.view(ctx, func(v *meta.View) error {
		blob, err := v.StoredBlob(l.Digest)
		current = blob.GetStore() == l.GetStore() && blob.GetKey() == l.GetKey()
		return err
	})
	return current, err
}

// repair restores a layer from the replica. It returns replica.ErrNoCopy if there is no replica, or no intact copy.
func (b *batch) repair(ctx context.Context, l meta.ScrubLayer) (err error) {
	switch {
	case b.replicaID == "":
		return replica.ErrNoCopy
	case l.GetStore() == b.cfg.PrimaryName:
		err = b.cfg.Replica.Repair(ctx, layerAt(l.GetKey(), l))
	default:
		err = b.repairImported(ctx, l)
	}
	if errors.Is(err, replica.ErrNoCopy) { // A replica that is not mounted has no copies either (SCRUB-2).
		if err := b.cfg.Replica.Probe(ctx); err != nil {
			return err
		}
	}
	return err
}

// repairImported copies a layer of an imported store from the replica to a new key in the primary store (SCRUB-4). As in a
// migration, an upload protects the key until the metadata refers to it (GC-1).
func (b *batch) repairImported(ctx context.Context, l meta.ScrubLayer) error {
	from, copied := b.cfg.Replica.Blobs, layerAt(meta.ReplicaKey(l.GetKey()), l)
	unmounted := b.cfg.Replica.Probe(ctx) // The replica may be mounted between the read and a later probe.
	if fault, err := b.reader.Check(ctx, from, copied); err != nil {
		return err
	} else if fault != paced.Intact {
		return cmp.Or(unmounted, replica.ErrNoCopy)
	}
	attempt, end := b.cfg.Attempts.Begin()
	defer end()
	name := blobs.Name{Epoch: b.epoch, Upload: job.NewID(), Attempt: attempt}
	open := &metav1.OpenCopies{Id: name.Upload, Store: b.cfg.PrimaryName}
	if err := b.propose(ctx, &metav1.Command{Kind: &metav1.Command_OpenCopies{OpenCopies: open}}); err != nil {
		return fmt.Errorf("open an upload: %w", err)
	}
	if err := b.reader.CopyAs(ctx, b.cfg.Replica.PrimaryKeys, name.Key(0), from, copied); err != nil {
		return err
	}
	if err := errors.Join(b.reader.Verify(ctx, b.cfg.Primary, layerAt(name.Key(0), l)), b.cfg.Admit(ctx)); err != nil {
		return err
	}
	commit := &metav1.CommitCopies{
		Id:    name.Upload,
		From:  l.GetStore(),
		Blobs: []*metav1.CopiedBlob{{Digest: l.Digest.Bytes(), Size: l.GetSize(), Key: name.Key(0)}},
	}
	if err := b.propose(ctx, &metav1.Command{Kind: &metav1.Command_CommitCopies{CommitCopies: commit}}); err != nil {
		return fmt.Errorf("commit the copy: %w", err)
	}
	b.cfg.Log.WarnContext(ctx, "repaired a blob of an imported store from the replica; it is now in the primary store",
		"digest", l.Digest.String(), "store", l.GetStore())
	return nil
}

// checkCopy verifies the replica's copy of an intact layer, and notes a damaged or unreadable one. A missing copy is noted only
// if no copies were queued. Otherwise the replica's daily comparison finds it.
func (b *batch) checkCopy(ctx context.Context, l meta.ScrubLayer) {
	if b.replicaID == "" || !b.cfg.Replica.Verify || l.GetLost() || b.replicaFailed.Load() {
		return
	}
	fault, err := b.resuming("replica").Check(ctx, b.cfg.Replica.Blobs, layerAt(meta.ReplicaKey(l.GetKey()), l))
	if err == nil && (fault == paced.Intact || (fault == paced.Missing && !b.replicaFull)) {
		return
	}
	if b.cfg.Replica.Probe(ctx) != nil { // The replica's own status reports the outage.
		b.replicaFailed.Store(true)
		return
	}
	b.cfg.Log.WarnContext(ctx, "a blob is missing, damaged or unreadable in the replica, and is copied again",
		"digest", l.Digest.String(), "key", l.GetKey(), "error", err)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.badCopies = append(b.badCopies, &metav1.ReplicaCopy{Store: l.GetStore(), Key: l.GetKey()})
}
