package meta

import (
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The two parts of a regional store's queue: pushed layers, and those that a scan or a repair has queued.
const queueRecent, queueBacklog byte = 0, 1

func regionQueueKey(region string, part byte, d Digest) []byte {
	return append(append(nameKey(nil, rangeRegionCopy, region), part), d...)
}

func regionCopyKey(region string, c *metav1.ReplicaCopy) []byte {
	if c.GetIndex() == 0 {
		return regionQueueKey(region, queueBacklog, Digest(c.GetDigest()))
	}
	return regionQueueKey(region, queueRecent, Digest(c.GetDigest()))
}

// queue adds a blob that is not queued yet to a store's queue, if the store needs it. index is 0 for the backlog.
func (t regions) queue(s RegionStores, store *metav1.RegionStore, d Digest, blob *metav1.Blob, index uint64) {
	if !Accepts(store) || s.holds(store, blob) {
		return
	}
	row := &metav1.ReplicaCopy{
		Index: index, Store: blob.GetStore(), Key: blob.GetKey(), Digest: d.Bytes(), WallTime: t.tx.stamp().GetWallTime(),
	}
	t.tx.put(regionCopyKey(store.GetRegion(), row), row)
	store.Pending = addBlobs(store.GetPending(), 1, blob.GetSize())
	if index == 0 {
		store.Backlog++
	}
}

// unqueue removes a blob from a store's queue, if it is there.
func (t regions) unqueue(store *metav1.RegionStore, d Digest, blob *metav1.Blob) {
	for _, part := range []byte{queueRecent, queueBacklog} {
		key := regionQueueKey(store.GetRegion(), part, d)
		if !t.tx.has(key) {
			continue
		}
		t.tx.del(key)
		store.Pending = addBlobs(store.GetPending(), -1, blob.GetSize())
		if part == queueBacklog {
			store.Backlog--
		}
	}
}

// queueRegionCopies queues a blob that has become live for every regional store that lacks it.
func (t *contents) queueRegionCopies(d Digest, blob *metav1.Blob, index uint64) {
	if s := t.regionStores(); s.Enabled() {
		for _, store := range s.GetStores() {
			regions{t}.queue(s, store, d, blob, index)
		}
		restartDrains(s.Holders(blob)) // A scan skips a blob while it is lost.
		regions{t}.save(s)
	}
}

// unqueueRegionCopies removes a blob that is deleted, replaced or lost from all queues.
func (t *contents) unqueueRegionCopies(d Digest, blob *metav1.Blob) {
	if s := t.regionStores(); s.Enabled() {
		for _, store := range s.GetStores() {
			regions{t}.unqueue(store, d, blob)
		}
		regions{t}.save(s)
	}
}

func (t regions) noteCopies(c *metav1.NoteRegionCopies) (*metav1.Result, error) {
	all := slices.Concat(c.GetCopied(), c.GetDamaged())
	if err := checkLength("copies", len(all)); err != nil {
		return nil, err
	}
	if store := t.tx.regionStores().WithID(c.GetStore()); store == nil || store.GetState() == storeNew {
		return nil, staleRegionStore(c.GetStore())
	}
	for i, item := range all {
		d, err := UnpackDigest(item.GetDigest())
		if err != nil {
			return nil, err
		}
		switch blob := t.tx.blob(d); {
		case blob == nil || blob.GetKey() != item.GetKey() || t.tx.adoptedStore(blob.GetStore()) != nil:
		case i < len(c.GetCopied()):
			t.addCopy(c.GetStore(), d, blob)
		default:
			t.dropCopy(c.GetStore(), d, blob)
		}
	}
	return nil, nil
}

// otherCopies returns the IDs of the holders of a blob, except for one store.
func (s RegionStores) otherCopies(blob *metav1.Blob, except *metav1.RegionStore) (ids []uint64) {
	for _, store := range s.Holders(blob) {
		if store != except {
			ids = append(ids, store.GetId())
		}
	}
	return ids
}

func (t regions) addCopy(id uint64, d Digest, blob *metav1.Blob) {
	s := t.tx.regionStores()
	store := s.WithID(id)
	if blob.GetLost() {
		blob.Copies = []uint64{store.GetId()}
		t.tx.dropScrubFinding(d)
		t.tx.markBlobFound(d, blob)
		return
	}
	if !Accepts(store) { // The scan of a draining store may have passed the digest.
		return
	}
	blob.Copies = append(s.otherCopies(blob, store), store.GetId())
	t.tx.put(digestKey(nil, rangeBlob, d), blob)
	t.unqueue(store, d, blob)
	t.save(s)
}

func (t regions) dropCopy(id uint64, d Digest, blob *metav1.Blob) {
	s := t.tx.regionStores()
	store := s.WithID(id)
	if blob.GetLost() || !s.holds(store, blob) {
		return
	}
	others := s.otherCopies(blob, store)
	if len(others) == 0 {
		t.tx.markBlobLost(d, blob, metav1.BlobFault_BLOB_FAULT_MISSING)
		return
	}
	blob.Copies = others
	t.tx.put(digestKey(nil, rangeBlob, d), blob)
	t.queue(s, store, d, blob, 0)
	restartDrains(s.Holders(blob))
	t.save(s)
}

// RegionCopies lists at most n layers that wait to be copied to a region's store, after the given copy, which may be nil. Pushed
// layers come before the backlog, whose index is 0. Each part is in the order of the digests.
func (v *View) RegionCopies(region string, after *metav1.ReplicaCopy, n int) (copies []*metav1.ReplicaCopy, more bool, err error) {
	var start []byte
	if after != nil {
		start = regionCopyKey(region, after)
	}
	return list(&v.rows, nameKey(nil, rangeRegionCopy, region), start, n, func(rest, value []byte) (*metav1.ReplicaCopy, bool) {
		row := &metav1.ReplicaCopy{}
		return row, v.decode(rest, value, row)
	})
}

// AwaitRegion is like AwaitLayers, for a region that is cut off. A layer is missing if it waits to be copied to the region since its
// push, and reachable returns false for it.
func (v *View) AwaitRegion(region string, reachable func(*metav1.Blob) bool) {
	if store := v.regionStores().Named(region); store.GetPending().GetBlobs() == store.GetBacklog() {
		return
	}
	v.AwaitLayers(&Arrivals{Through: v.Index(), find: func(d Digest) (uint64, bool) {
		row := &metav1.ReplicaCopy{}
		missing := v.read(regionQueueKey(region, queueRecent, d), row) && !reachable(v.blob(d))
		return row.GetIndex(), missing
	}})
}
