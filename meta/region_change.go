package meta

import (
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The states of a regional store. No command rewrites all blobs: a scan goes through them in pages.
//
//	add ──► filling ── scanned and copied ──► filled ── remove ──► draining ── scanned and checked ──► (none)
//	           ▲                                │
//	           └──── claim ──── new ◄── lose ───┘
//
// The states concern only the live layers, so that the two-copy rule does not wait for backups. AwaitsBackups tracks the rest of a fill.
// A removal ends with a separate step, so that the leader can check the layers that were deleted before the scan reached them.
// Before version 12, the leader delays the scans instead.

// regionScanPage is the number of blobs in one step of a scan.
const regionScanPage = 500

// maxMarkerID limits the ID in a region marker, in bytes.
const maxMarkerID = 64

// StoreIdentityVersion is the command version from which the state records the IDs in region markers, and markers in buckets are
// no longer rewritten.
const StoreIdentityVersion = version12

// regions implements the commands for the regional stores.
type regions struct{ tx *contents }

func (t regions) changeStore(c *metav1.ChangeRegionStore) (*metav1.Result, error) {
	if err := checkName(metav1.Noun_NOUN_STORE, "region", c.GetRegion()); err != nil {
		return nil, err
	}
	if len(c.GetLocation()) > maxStoreLocation {
		return nil, invalid(metav1.Noun_NOUN_STORE, "location: got %d bytes, expected at most %d", len(c.GetLocation()), maxStoreLocation)
	}
	if len(c.GetMarkerId()) > maxMarkerID {
		return nil, invalid(metav1.Noun_NOUN_STORE, "marker_id: got %d bytes, expected at most %d", len(c.GetMarkerId()), maxMarkerID)
	}
	s := t.tx.regionStores()
	store := s.Named(c.GetRegion())
	switch step := c.GetStep(); {
	case c.GetId() != 0 && c.GetId() != store.GetId():
		return nil, staleRegionStore(c.GetId())
	case step == metav1.RegionStoreStep_REGION_STORE_STEP_ADD:
		return nil, t.add(s, c)
	case store == nil:
		return nil, unknown(metav1.Noun_NOUN_STORE, "region %q: has no store: see `pontoon region list`", clip(c.GetRegion()))
	case step == metav1.RegionStoreStep_REGION_STORE_STEP_REMOVE:
		return nil, t.remove(s, store)
	case step == metav1.RegionStoreStep_REGION_STORE_STEP_LOSE:
		return nil, t.lose(s, store)
	case step == metav1.RegionStoreStep_REGION_STORE_STEP_CLAIM:
		t.claim(s, store, c)
	case step == metav1.RegionStoreStep_REGION_STORE_STEP_SCAN:
		t.scan(s, store)
	case step == metav1.RegionStoreStep_REGION_STORE_STEP_CONFIRM_BACKUPS && t.tx.system.GetVersion() >= version12:
		store.AwaitsBackups = false
		t.save(s)
	case step == metav1.RegionStoreStep_REGION_STORE_STEP_FINISH_REMOVAL && t.tx.system.GetVersion() >= version12:
		t.finishRemoval(s, store)
	default:
		return nil, invalid(metav1.Noun_NOUN_STORE, "region %q: unknown step %d", clip(c.GetRegion()), step)
	}
	return nil, nil
}

func staleRegionStore(id uint64) error {
	return conflict(metav1.Noun_NOUN_STORE, "regional store %d: has been removed or declared lost", id)
}

func (t regions) add(s RegionStores, c *metav1.ChangeRegionStore) error {
	store := s.Named(c.GetRegion())
	switch {
	case Accepts(store):
		return nil
	case t.tx.hasReplica():
		return conflict(metav1.Noun_NOUN_STORE, "regional stores cannot be combined with a replica: remove the replica section first")
	case !s.Enabled():
		s = RegionStores{firstRegionStore(c.GetRegion(), c.GetLocation(), t.tx.stamp())}
		s.Stores[0].MarkerId = c.GetMarkerId()
	case store == nil && len(s.GetStores()) >= MaxRegionStores:
		return tooLarge(metav1.Noun_NOUN_STORE, "region %q: a cluster has at most %d stores", clip(c.GetRegion()), MaxRegionStores)
	default:
		if store == nil {
			s.Last++
			store = &metav1.RegionStore{Region: c.GetRegion(), Id: s.GetLast()}
			s.Stores = append(s.Stores, store)
		}
		store.Location = c.GetLocation()
		store.MarkerId = cmp.Or(c.GetMarkerId(), store.GetMarkerId())
		t.startScan(store, storeFilling)
	}
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_ADD_REGION_STORE, Subject: c.GetRegion()})
	t.save(s)
	return nil
}

func (t regions) remove(s RegionStores, store *metav1.RegionStore) error {
	if store.GetState() == storeDraining {
		return nil
	}
	isComplete := store.GetState() == storeFilled && store.GetPending().GetBlobs() == 0
	isLast := len(s.GetStores()) == 1 && isComplete && t.tx.system.GetVersion() >= version12
	wasLost := store.GetState() == storeNew
	t.startScan(store, storeDraining)
	if t.tx.system.GetVersion() >= version12 {
		store.Lost = wasLost
		restartDrains(s.GetStores())
	}
	if countAccepting(s.GetStores()) == 0 && !isLast {
		return conflict(metav1.Noun_NOUN_STORE,
			"region %q: no other store could take its layers: add a region first", clip(store.GetRegion()))
	}
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_REMOVE_REGION_STORE, Subject: store.GetRegion()})
	if isLast { // It becomes the store of a cluster without regions. The IDs in blobs are then ignored, as after a restore.
		former := &metav1.RegionStore{
			Region: store.GetRegion(), Location: store.GetLocation(), MarkerId: store.GetMarkerId(), Changed: store.GetChanged(),
		}
		t.tx.put(prefixKey(nil, rangeRegionStores), &metav1.RegionStores{Last: s.GetLast(), Former: former})
		return nil
	}
	t.save(s)
	return nil
}

// IsDrained reports whether the scan of a draining store has ended, so that its live layers have enough other copies.
func IsDrained(store *metav1.RegionStore) bool {
	return store.GetState() == storeDraining && !store.GetScanning()
}

// finishRemoval removes a store, unless its removal was canceled or its scan was restarted.
func (t regions) finishRemoval(s RegionStores, store *metav1.RegionStore) {
	if IsDrained(store) {
		s.Stores = slices.DeleteFunc(s.Stores, func(other *metav1.RegionStore) bool { return other == store })
		t.save(s)
	}
}

// lose gives a store a new ID, which invalidates all its copies and the late records of further ones.
func (t regions) lose(s RegionStores, store *metav1.RegionStore) error {
	if len(s.GetStores()) == 1 {
		return conflict(metav1.Noun_NOUN_STORE, "region %q: no other store could refill it", clip(store.GetRegion()))
	}
	s.Last++
	store.Id = s.GetLast()
	if store.GetState() == storeDraining {
		store.Lost = t.tx.system.GetVersion() >= version12
	} else {
		t.startScan(store, storeNew)
	}
	restartDrains(s.GetStores())
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_LOSE_REGION_STORE, Subject: store.GetRegion()})
	t.save(s)
	return nil
}

// restartDrains restarts the scans of the draining stores. They may have counted a copy that is now lost, or whose store is now draining.
func restartDrains(stores []*metav1.RegionStore) {
	for _, store := range stores {
		if store.GetState() == storeDraining {
			store.Scanning, store.ScannedThrough = true, nil
		}
	}
}

// claim starts to use a lost store again. It scans again, because only a store that accepts layers has them queued.
func (t regions) claim(s RegionStores, store *metav1.RegionStore, c *metav1.ChangeRegionStore) {
	if store.GetState() == storeNew {
		store.Location = cmp.Or(c.GetLocation(), store.GetLocation())
		store.MarkerId = c.GetMarkerId()
		t.startScan(store, storeFilling)
		t.save(s)
	}
}

func (t regions) startScan(store *metav1.RegionStore, state metav1.RegionStoreState) {
	store.State, store.Changed = state, t.tx.stamp()
	store.Scanning, store.ScannedThrough = true, nil
	store.Lost, store.AwaitsBackups = false, false
}

// nextScanPage returns at most n blobs that a store's scan can finish now, and reports whether more remain. The scan of a
// draining store stops at a blob that needs another copy first.
func (r *rows) nextScanPage(s RegionStores, store *metav1.RegionStore, n int) (page []AdoptedBlob, more bool) {
	prefix := prefixKey(nil, rangeBlob)
	after := afterDigest(prefix, Digest(store.GetScannedThrough()))
	page, more, _ = list(r, prefix, after, n, func(rest, value []byte) (AdoptedBlob, bool) {
		b := AdoptedBlob{Digest: Digest(rest), Blob: &metav1.Blob{}}
		return b, r.decode(rest, value, b.Blob)
	})
	if store.GetState() != storeDraining {
		return page, more
	}
	for i, b := range page {
		if s.holds(store, b.Blob) && s.LacksRemainingCopies(b.Blob) && r.isCopied(b.Blob) {
			return page[:i], true
		}
	}
	return page, more
}

// LacksRemainingCopies reports whether a blob has too few recorded copies in the stores that are not draining.
func (s RegionStores) LacksRemainingCopies(blob *metav1.Blob) bool {
	remaining := countStores(s.GetStores(), storeNew, storeFilling, storeFilled)
	return countAccepting(s.Holders(blob)) < min(safeCopies, remaining)
}

// isCopied reports whether a blob belongs in every regional store.
func (r *rows) isCopied(blob *metav1.Blob) bool {
	return !blob.GetLost() && r.adoptedStore(blob.GetStore()) == nil
}

// CanScanRegion reports whether a step of a store's scan would make progress.
func (v *View) CanScanRegion(store *metav1.RegionStore) bool {
	if !store.GetScanning() {
		return false
	}
	page, more := v.nextScanPage(v.regionStores(), store, 1)
	return len(page) > 0 || !more
}

// ScanMustAwaitBackups reports whether the next step of a store's scan would end the scan of a fill, at a command version that lacks
// AwaitsBackups. The store could then become filled without the backups.
func (v *View) ScanMustAwaitBackups(store *metav1.RegionStore) bool {
	if store.GetState() != storeFilling || !store.GetScanning() || v.system.GetVersion() >= version12 {
		return false
	}
	return v.mayEndScan(store)
}

// PreviewRegionScan returns the last digest that a step of a region's scan would finish, if the scan had reached the given digest.
// It returns nil if the step would finish none. more is false if the step would end the scan.
func (v *View) PreviewRegionScan(region string, after []byte) (through []byte, more bool) {
	s := v.regionStores()
	store := s.Named(region)
	preview := &metav1.RegionStore{Id: store.GetId(), State: store.GetState(), ScannedThrough: after}
	page, more := v.nextScanPage(s, preview, regionScanPage)
	if len(page) == 0 {
		return nil, more
	}
	return page[len(page)-1].Digest.Bytes(), more
}

// ScanEndsRemoval reports whether a removal ends with the last step of its scan, as it does before version 12.
func (v *View) ScanEndsRemoval() bool { return v.system.GetVersion() < version12 }

// MayEndRemoval reports whether the next step for a draining store could end its removal.
func (v *View) MayEndRemoval(store *metav1.RegionStore) bool {
	if v.ScanEndsRemoval() {
		return v.mayEndScan(store)
	}
	return IsDrained(store)
}

// mayEndScan reports whether one step could end a store's scan, if the copies that it awaits are recorded before that step is applied.
func (v *View) mayEndScan(store *metav1.RegionStore) bool {
	unblocked := &metav1.RegionStore{ScannedThrough: store.GetScannedThrough()}
	_, more := v.nextScanPage(v.regionStores(), unblocked, regionScanPage)
	return !more
}

// scan brings a store's queue up to date for one page of blobs, and marks the blobs without any copy as lost.
func (t regions) scan(s RegionStores, store *metav1.RegionStore) {
	if !store.GetScanning() {
		return
	}
	page, more := t.tx.nextScanPage(s, store, regionScanPage)
	var lost []AdoptedBlob
	for _, b := range page {
		store.ScannedThrough = b.Digest.Bytes()
		t.unqueue(store, b.Digest, b.Blob)
		switch {
		case !t.tx.isCopied(b.Blob):
		case len(s.Holders(b.Blob)) == 0:
			lost = append(lost, b)
		default:
			t.queue(s, store, b.Digest, b.Blob, 0)
		}
	}
	if !more {
		store.Scanning, store.ScannedThrough = false, nil
	}
	t.save(s)
	for _, b := range lost { // after save, because it changes the row too
		t.tx.markBlobLost(b.Digest, b.Blob, metav1.BlobFault_BLOB_FAULT_MISSING)
	}
}

// save completes the fills that have no work left, and writes the row. Before version 12, it also completes the removals.
func (t regions) save(s RegionStores) {
	if t.tx.system.GetVersion() < version12 {
		s.Stores = slices.DeleteFunc(s.Stores, IsDrained)
	}
	for _, store := range s.GetStores() {
		if store.GetState() == storeFilling && !store.GetScanning() && store.GetBacklog() == 0 {
			store.State, store.Changed = storeFilled, t.tx.stamp()
			store.AwaitsBackups = t.tx.system.GetVersion() >= version12
		}
	}
	switch {
	case countStores(s.GetStores(), storeFilled) > safeCopies:
		s.TwoCopies = true
	case countStores(s.GetStores(), storeNew, storeFilling, storeFilled) <= safeCopies:
		s.TwoCopies = false
	}
	t.tx.put(prefixKey(nil, rangeRegionStores), s.RegionStores)
}
