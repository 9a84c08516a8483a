package meta

import (
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeRegionStores byte = 0xcb // -> RegionStores
	rangeRegionCopy   byte = 0xce // name region, byte queueRecent or queueBacklog, digest -> ReplicaCopy
)

// regionFeature declares the commands, key ranges and events of the regional stores.
var regionFeature = feature{
	commands: []commandSpec{
		command(version11, adminOfAll, withContents(regions.changeStore)),
		command(version11, nodesOnly, withContents(regions.noteCopies)),
	},
	ranges: []keyRange{
		{rangeRegionStores, "region stores", restoreDrop},
		{rangeRegionCopy, "region copy", restoreDrop},
	},
	actions: actionNames{
		metav1.Action_ACTION_ADD_REGION_STORE:    "region.add",
		metav1.Action_ACTION_REMOVE_REGION_STORE: "region.remove",
		metav1.Action_ACTION_LOSE_REGION_STORE:   "region.lose",
	},
}

const (
	// MaxRegionStores limits the regional stores of a cluster.
	MaxRegionStores = 16
	// safeCopies is the number of copies that survives the loss of a region.
	safeCopies = 2

	storeNew      = metav1.RegionStoreState_REGION_STORE_STATE_NEW
	storeFilling  = metav1.RegionStoreState_REGION_STORE_STATE_FILLING
	storeFilled   = metav1.RegionStoreState_REGION_STORE_STATE_FILLED
	storeDraining = metav1.RegionStoreState_REGION_STORE_STATE_DRAINING
)

// RegionStores describes the cluster's regional stores. The zero value describes a cluster with one store.
type RegionStores struct{ *metav1.RegionStores }

func (r *rows) regionStores() RegionStores {
	return RegionStores{lookup[metav1.RegionStores](r, prefixKey(r.key[:0], rangeRegionStores))}
}

// RegionStores returns the regional stores. The caller must not modify them.
func (v *View) RegionStores() RegionStores { return v.regionStores() }

// Enabled reports whether the cluster has a regional store.
func (s RegionStores) Enabled() bool { return len(s.GetStores()) > 0 }

// Named returns the store of a region, or nil if it has none.
func (s RegionStores) Named(region string) *metav1.RegionStore {
	for _, store := range s.GetStores() {
		if store.GetRegion() == region {
			return store
		}
	}
	return nil
}

// WithID returns the store with an ID, or nil if it was removed or declared lost. 0 means the first store.
func (s RegionStores) WithID(id uint64) *metav1.RegionStore {
	for _, store := range s.GetStores() {
		if store.GetId() == cmp.Or(id, s.GetFirst()) {
			return store
		}
	}
	return nil
}

// Accepts reports whether a regional store, which may be nil, receives uploads and copies.
func Accepts(store *metav1.RegionStore) bool {
	return store.GetState() == storeFilling || store.GetState() == storeFilled
}

// FillIsComplete reports whether a regional store, which may be nil, has received the earlier layers, backups and audit records.
func FillIsComplete(store *metav1.RegionStore) bool {
	return store.GetState() == storeFilled && !store.GetAwaitsBackups()
}

// countStores returns the number of stores that are in one of the states.
func countStores(stores []*metav1.RegionStore, states ...metav1.RegionStoreState) (n int) {
	for _, store := range stores {
		if slices.Contains(states, store.GetState()) {
			n++
		}
	}
	return n
}

func countAccepting(stores []*metav1.RegionStore) int {
	return countStores(stores, storeFilling, storeFilled)
}

// Required returns the number of regions that must have the layers of a push before it is acknowledged.
func (s RegionStores) Required() int {
	if s.GetTwoCopies() && countAccepting(s.GetStores()) >= safeCopies {
		return safeCopies
	}
	return 1
}

// holds reports whether a store, which may be nil, has a recorded copy of a blob. IDs below the first are from before a restore.
func (s RegionStores) holds(store *metav1.RegionStore, blob *metav1.Blob) bool {
	if store == nil || blob == nil {
		return false
	}
	if len(blob.GetCopies()) == 0 || slices.Max(blob.GetCopies()) < s.GetFirst() {
		return store.GetId() == s.GetFirst()
	}
	return slices.Contains(blob.GetCopies(), store.GetId())
}

// Has reports whether a region's store is among the Holders of a blob.
func (s RegionStores) Has(blob *metav1.Blob, region string) bool {
	return s.holds(s.Named(region), blob)
}

// Holders returns the stores that have a recorded copy of a blob, which must not be imported in place. For a lost blob, it
// returns the stores that had one last.
func (s RegionStores) Holders(blob *metav1.Blob) (holders []*metav1.RegionStore) {
	for _, store := range s.GetStores() {
		if s.holds(store, blob) {
			holders = append(holders, store)
		}
	}
	return holders
}

// hasLaterCopy reports whether there are several stores, and one other than the first has a blob. A node without regional settings
// cannot see that copy.
func (s RegionStores) hasLaterCopy(blob *metav1.Blob) bool {
	return len(s.GetStores()) > 1 &&
		slices.ContainsFunc(s.Holders(blob), func(store *metav1.RegionStore) bool { return store.GetId() != s.GetFirst() })
}

// acceptCopies returns the value of Blob.copies for an object that was written to the given stores. It ignores the stores that
// have stopped accepting layers since, because their scan may have passed the digest.
func (s RegionStores) acceptCopies(ids []uint64) (accepted []uint64, err error) {
	for _, store := range s.GetStores() {
		isDefault := len(ids) == 0 && store.GetId() == s.GetFirst()
		if Accepts(store) && (isDefault || slices.Contains(ids, store.GetId())) {
			accepted = append(accepted, store.GetId())
		}
	}
	if s.Enabled() && len(accepted) == 0 {
		return nil, conflict(metav1.Noun_NOUN_STORE, "the upload's regional store has been removed or declared lost: upload the blob again")
	}
	return accepted, nil
}

// isImprovedBy reports whether an upload with the given copies must replace the object of an existing blob. The blob's only
// copy may be in a destroyed region.
func (s RegionStores) isImprovedBy(blob *metav1.Blob, copies []uint64) bool {
	return len(s.Holders(blob)) < safeCopies &&
		slices.ContainsFunc(copies, func(id uint64) bool { return !s.holds(s.WithID(id), blob) })
}

func (r *rows) lacksCopies(blob *metav1.Blob) bool {
	s := r.regionStores()
	return s.Enabled() && blob != nil && len(s.Holders(blob)) < s.Required() && r.adoptedStore(blob.GetStore()) == nil
}

// LacksCopies reports whether fewer regions than required have a blob. It is false for a blob that is imported in place.
func (v *View) LacksCopies(blob *metav1.Blob) bool { return v.lacksCopies(blob) }

// firstRegionStore returns the row of a cluster whose only store has all layers. Its ID is a log index, and so exceeds the IDs
// that blobs have kept from before a restore.
func firstRegionStore(region, location string, now *metav1.Stamp) *metav1.RegionStores {
	store := &metav1.RegionStore{Region: region, Id: now.GetIndex(), Location: location, State: storeFilled, Changed: now}
	return &metav1.RegionStores{Stores: []*metav1.RegionStore{store}, First: store.GetId(), Last: store.GetId()}
}

// writeRegionStore records which region's store the restored cluster uses. The stores of the other regions have the same
// ownership marker and most of the layers, so their nodes could not tell otherwise.
func (r *restorer) writeRegionStore() {
	if r.to.Region != "" {
		now := &metav1.Stamp{Index: r.index, ClusterTime: r.clock, WallTime: r.to.WallTime}
		r.put(prefixKey(nil, rangeRegionStores), firstRegionStore(r.to.Region, r.to.Location, now))
		r.version = max(r.version, version11)
	}
}
