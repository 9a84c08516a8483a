package scrub

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Regions is the scrub's access to the stores of a cluster with a store in each region. A store is named by its ID.
type Regions interface {
	// Check has a node near the store call Job.CheckCopy. It returns blobs.ErrUnavailable if the store cannot be used.
	Check(ctx context.Context, store, pass uint64, l paced.Layer) (paced.Fault, error)
	// NoteDamaged drops the record of a copy, so that the layer is copied again. It fails if the store is the wrong one.
	NoteDamaged(ctx context.Context, store uint64, l paced.Layer) error
}

// slowestCheck is the lowest rate, in bytes per second, that is expected of a check on another node.
const slowestCheck = 1 << 20

// CheckCopy returns the fault of a layer in a region's store, at the job's rate. It works on any node, and needs only the
// fields Ledger and BytesPerSecond of the configuration.
func (j *Job) CheckCopy(ctx context.Context, from blobs.Source, store, pass uint64, l paced.Layer) (paced.Fault, error) {
	reader := j.resumingIn(fmt.Sprint("store ", store), pass)
	fault, err := reader.Check(ctx, from, l)
	if fault == paced.Missing { // SCRUB-2
		return reader.Check(ctx, from, l)
	}
	return fault, err
}

// copyResult is the result of checking a layer in one store.
type copyResult struct {
	store *metav1.RegionStore
	fault paced.Fault
	err   error
}

func (r copyResult) isIntact() bool { return r.err == nil && r.fault == paced.Intact }

func (r copyResult) mayBeReadable() bool { return !blobs.IsUnreadable(r.err) }

// readCopies checks a layer in the stores concurrently. It leaves out the stores that are unavailable (SCRUB-6).
func (b *batch) readCopies(ctx context.Context, l meta.ScrubLayer, stores []*metav1.RegionStore) []copyResult {
	rate := int64(slowestCheck)
	if b.cfg.BytesPerSecond > 0 {
		rate = min(rate, b.cfg.BytesPerSecond/readers+1)
	}
	limit := time.Minute + 2*time.Duration(l.GetSize()/rate)*time.Second // A damaged layer is read twice.
	health.Allow(ctx, limit)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	results := make([]copyResult, len(stores))
	var checks sync.WaitGroup
	for i, store := range stores {
		checks.Go(func() {
			fault, err := b.cfg.Regions.Check(ctx, store.GetId(), b.note.GetPass(), layerAt(l.GetKey(), l))
			results[i] = copyResult{store, fault, err}
		})
	}
	checks.Wait()
	return slices.DeleteFunc(results, func(r copyResult) bool {
		unavailable := errors.Is(r.err, blobs.ErrUnavailable) && !b.responds(ctx, r.store, l)
		if unavailable && b.warnedPass.Swap(b.note.GetPass()) != b.note.GetPass() {
			b.cfg.Log.WarnContext(ctx, "the scrub skips the copies in unavailable stores", "region", r.store.GetRegion(), "error", r.err)
		}
		return unavailable
	})
}

// responds reports whether a store handles the read of another key, because a store may fail with 5xx for only one object.
func (b *batch) responds(ctx context.Context, store *metav1.RegionStore, l meta.ScrubLayer) bool {
	unused := blobs.Name{Epoch: b.epoch, Upload: job.NewID(), Attempt: job.NewID()}
	_, err := b.cfg.Regions.Check(ctx, store.GetId(), b.note.GetPass(), layerAt(unused.Key(0), l))
	return err == nil
}

// checkRegions is check for a layer in regional stores. It verifies the recorded copies, and has the damaged ones replaced.
func (b *batch) checkRegions(ctx context.Context, l meta.ScrubLayer) error {
	if l.GetLost() {
		return b.searchRegions(ctx, l)
	}
	holders := b.regions.Holders(l.Blob)
	results := b.readCopies(ctx, l, holders)
	hasIntact := slices.ContainsFunc(results, copyResult.isIntact)
	var failed error
	for _, r := range results {
		damaged := r.err == nil && r.fault != paced.Intact
		replaceable := hasIntact && blobs.IsUnreadable(r.err) // The last copy may become readable again.
		if damaged || replaceable {
			var repaired bool
			repaired, r.err = b.dropUnlessRepaired(ctx, l, r.store)
			hasIntact = hasIntact || repaired
		}
		if r.err != nil {
			failed = errors.Join(failed, fmt.Errorf("region %s: %w", r.store.GetRegion(), r.err))
		}
	}
	if failed != nil && len(results) == len(holders) && !slices.ContainsFunc(results, copyResult.mayBeReadable) {
		return fmt.Errorf("%w: %w", errUnreadable, failed)
	}
	if failed != nil {
		return failed
	}
	if hasIntact {
		b.addIntact(l, false)
		return nil
	}
	var blob *metav1.Blob
	err := b.view(ctx, func(v *meta.View) (err error) {
		blob, err = v.StoredBlob(l.Digest)
		return err
	})
	switch {
	case err != nil || blob.GetKey() != l.GetKey():
		return err
	case blob.GetLost():
		return b.searchRegions(ctx, l)
	}
	if err := b.probe(ctx, l, nil); err != nil { // The pass pauses if no store is left (SCRUB-3).
		return err
	}
	b.addFinding(l, metav1.ScrubFault_SCRUB_FAULT_ERROR, errors.New("no available region has an intact copy"))
	return nil
}

// dropUnlessRepaired drops a copy that was damaged, and reports whether it is intact by now. Another job can replace it at any time,
// also during a read, so the copy is checked both before and after the drop (SCRUB-6).
func (b *batch) dropUnlessRepaired(ctx context.Context, l meta.ScrubLayer, store *metav1.RegionStore) (repaired bool, _ error) {
	isIntact := func() bool {
		return slices.ContainsFunc(b.readCopies(ctx, l, []*metav1.RegionStore{store}), copyResult.isIntact)
	}
	if isIntact() {
		return true, nil
	}
	if current, err := b.isCurrent(ctx, l); err != nil || !current {
		return false, err
	}
	if err := b.dropCopy(ctx, l, store); err != nil || !isIntact() {
		return false, err
	}
	return true, b.recordCopy(ctx, l, store)
}

func (b *batch) recordCopy(ctx context.Context, l meta.ScrubLayer, store *metav1.RegionStore) error {
	found := &metav1.ReplicaCopy{Digest: l.Digest.Bytes(), Store: l.GetStore(), Key: l.GetKey()}
	note := &metav1.NoteRegionCopies{Store: store.GetId(), Copied: []*metav1.ReplicaCopy{found}}
	return b.propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteRegionCopies{NoteRegionCopies: note}})
}

func (b *batch) dropCopy(ctx context.Context, l meta.ScrubLayer, store *metav1.RegionStore) error {
	if err := b.cfg.Regions.NoteDamaged(ctx, store.GetId(), layerAt(l.GetKey(), l)); err != nil {
		return err
	}
	b.cfg.Log.WarnContext(ctx, "a blob is missing or damaged in a region's store, and is copied again if another region has it",
		"region", store.GetRegion(), "digest", l.Digest.String(), "key", l.GetKey())
	b.mu.Lock()
	defer b.mu.Unlock()
	b.note.Totals.Recopied++
	return nil
}

// searchRegions looks for a lost layer in all stores, because one may have an intact copy that is not recorded.
func (b *batch) searchRegions(ctx context.Context, l meta.ScrubLayer) error {
	stores := slices.DeleteFunc(slices.Clone(b.regions.GetStores()), func(s *metav1.RegionStore) bool { return !meta.Accepts(s) })
	fault := metav1.ScrubFault_SCRUB_FAULT_MISSING
	for _, r := range b.readCopies(ctx, l, stores) {
		if r.fault == paced.Wrong {
			fault = metav1.ScrubFault_SCRUB_FAULT_CORRUPT
		}
		if !r.isIntact() {
			continue
		}
		if err := b.recordCopy(ctx, l, r.store); err != nil {
			return err
		}
		b.addIntact(l, true)
		return nil
	}
	b.addFinding(l, fault, nil)
	return nil
}
