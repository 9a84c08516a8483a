package meta

import (
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeAdoptedStore byte = 0x60 // name store -> AdoptedStore
	rangeServed       byte = 0x61 // name store, digest blob -> nothing: the blob is served from that store, and is not lost
	rangeUnverified   byte = 0x62 // name store, digest blob -> nothing: served, but its digest is not verified yet
	rangeFaulty       byte = 0x63 // name store, digest blob -> FaultyBlob
	// name store, name repository, name tag, or 0x00 and digest -> SeenTag, or nothing for a manifest: what the last
	// import pass found. See also deletionKey.
	rangeSeen byte = 0x76
)

// adoptionFeature declares the commands, key ranges and events of stores that are imported in place.
var adoptionFeature = feature{
	commands: []commandSpec{
		command(version8, adminOfAll, withContents(imports.adoptStore)),
		command(version8, adminOfAll, withContents(imports.decideStore)),
		command(version8, adminOfAll, (*txn).adoptContent, changesRepository, checksQuota, endsAsDeleted),
		command(version8, adminOfAll, (*txn).regainBlobs),
		command(version8, nodesOnly, withContents(imports.noteVerified)),
		command(version8, nodesOnly, withContents(imports.openCopies)),
		command(version8, nodesOnly, withContents(imports.commitCopies)),
	},
	ranges: []keyRange{
		{rangeAdoptedStore, "adopted store", restoreKeep},
		{rangeServed, "served", restoreKeep},
		{rangeUnverified, "unverified", restoreKeep},
		{rangeFaulty, "faulty", restoreKeep},
		{rangeSeen, "seen", restoreKeep},
	},
	actions: actionNames{
		metav1.Action_ACTION_ADOPT_STORE:   "store.adopt",
		metav1.Action_ACTION_SETTLE_STORE:  "store.settle",
		metav1.Action_ACTION_STOP_SETTLING: "store.stop",
		metav1.Action_ACTION_GIVE_UP_STORE: "store.giveup",
		metav1.Action_ACTION_LOSE_STORE:    "store.lose",
	},
}

// An in-place import ("adoption" in exported names) serves blobs from the store of a previous registry. The states of
// such a blob:
//
//	(none) ── import ──► served, unverified ── verify ──► served ── copy, push ──► in the cluster's own store
//	              ▲             └── missing or corrupt ─────┴──► lost ── push ──────┘
//	              └────────────── imported again, if it was missing ──┘
//
// When a blob leaves an imported store, its storage key is marked for deletion like any other. Such keys are deleted only
// after the store is decommissioned, and from then on nothing is imported from it. A marked key can therefore be imported
// again: its object is intact and named after its digest (GC-5).
//
// A restore keeps these rows. Operators' decisions carry the old cluster's epoch, so a restored cluster neither copies
// nor deletes.

const (
	// maxAdoptedStores limits the imported stores, maxLocations the locations under which nodes know one store, and
	// maxLocation the length of a location in bytes.
	maxAdoptedStores = 32
	maxLocations     = 16
	maxLocation      = 4096
)

// imports implements the commands for stores that are imported in place.
type imports struct{ tx *contents }

// adoptedStore returns a store's row, which the caller may modify, or nil if there is none.
func (r *rows) adoptedStore(name string) *metav1.AdoptedStore {
	row := &metav1.AdoptedStore{}
	if !r.read(nameKey(r.key[:0], rangeAdoptedStore, name), row) {
		return nil
	}
	return row
}

func (t *contents) putAdoptedStore(name string, row *metav1.AdoptedStore) {
	t.put(nameKey(nil, rangeAdoptedStore, name), row)
}

func notAdopted(name string) *Error {
	return unknown(metav1.Noun_NOUN_STORE, "store %q: nothing was imported from it in place", clip(name))
}

// decidedHere reports whether a decision was made in this cluster, and not before a restore.
func decidedHere(d *metav1.StoreDecision, system *metav1.System) bool {
	return d != nil && d.GetEpoch() == system.GetEpoch()
}

// addBlobs returns sum plus n blobs of the given size.
func addBlobs(sum *metav1.BlobSum, n, size int64) *metav1.BlobSum {
	return &metav1.BlobSum{Blobs: sum.GetBlobs() + n, Bytes: sum.GetBytes() + n*size}
}

func (t imports) adoptStore(c *metav1.AdoptStore) (*metav1.Result, error) {
	name := c.GetName()
	if err := checkName(metav1.Noun_NOUN_STORE, "store", name); err != nil {
		return nil, err
	}
	row := t.tx.adoptedStore(name)
	switch {
	case row == nil && t.tx.hasPrefix(nameKey(nil, rangeObject, name)):
		return nil, conflict(metav1.Noun_NOUN_STORE, "store %q: is the cluster's own store", clip(name))
	case row == nil && len(t.tx.adoptedStores(t.tx.system, t.tx.clock)) >= maxAdoptedStores:
		return nil, tooLarge(metav1.Noun_NOUN_STORE, "store %q: at most %d stores can be imported in place", clip(name), maxAdoptedStores)
	case row == nil:
		row = &metav1.AdoptedStore{Adopted: t.tx.stamp()}
	case decidedHere(row.GetGivenUp(), t.tx.system):
		return nil, decommissionedError(name)
	}
	if row.GetAdopted().GetIndex() == t.tx.index || row.GetGone() != nil {
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_ADOPT_STORE, Subject: name})
	}
	row.Gone = nil
	return nil, t.putWithLocations(name, row, c.GetPlaces())
}

func decommissionedError(name string) *Error {
	return conflict(metav1.Noun_NOUN_STORE,
		"store %q: is decommissioned, so its objects may be deleted at any time and cannot be imported", clip(name))
}

// putWithLocations adds locations to a store's row and writes it. It rejects a location of another store, because
// decommissioning one store would then delete the layers of the other.
func (t imports) putWithLocations(name string, row *metav1.AdoptedStore, locations []string) error {
	if err := checkLength("places", len(locations)); err != nil {
		return err
	}
	others := t.tx.adoptedStores(t.tx.system, t.tx.clock)
	for _, location := range locations {
		if len(location) > maxLocation {
			return tooLarge(metav1.Noun_NOUN_STORE,
				"store %q: its location has %d bytes, at most %d are accepted", clip(name), len(location), maxLocation)
		}
		for _, other := range others {
			if other.Name != name && slices.Contains(other.GetPlaces(), location) {
				return conflict(metav1.Noun_NOUN_STORE,
					"store %q: %s is already imported as %q; use that name", clip(name), location, other.Name)
			}
		}
		row.Places = append(slices.DeleteFunc(row.Places, func(p string) bool { return p == location }), location)
	}
	row.Places = row.Places[max(0, len(row.Places)-maxLocations):]
	t.tx.putAdoptedStore(name, row)
	return nil
}

func (t imports) decideStore(c *metav1.DecideStore) (*metav1.Result, error) {
	row := t.tx.adoptedStore(c.GetName())
	if row == nil {
		return nil, notAdopted(c.GetName())
	}
	decision := &metav1.StoreDecision{Made: t.tx.stamp(), Epoch: t.tx.system.GetEpoch()}
	e := &metav1.Event{Action: metav1.Action_ACTION_GIVE_UP_STORE, Subject: c.GetName()}
	switch c.GetVerdict() {
	case metav1.StoreVerdict_STORE_VERDICT_SETTLE:
		row.Settling, e.Action = decision, metav1.Action_ACTION_SETTLE_STORE
	case metav1.StoreVerdict_STORE_VERDICT_STOP_SETTLING:
		row.Settling, e.Action = nil, metav1.Action_ACTION_STOP_SETTLING
	case metav1.StoreVerdict_STORE_VERDICT_GIVE_UP:
		row.GivenUp = decision
		t.tx.scheduleCleanup(nameKey(nil, rangeSeen, c.GetName()))
	case metav1.StoreVerdict_STORE_VERDICT_GONE:
		row.Gone, e.Action = decision, metav1.Action_ACTION_LOSE_STORE
	default:
		return nil, invalid(metav1.Noun_NOUN_STORE, "store %q: got result %d, expected a known one", clip(c.GetName()), c.GetVerdict())
	}
	t.tx.event(e)
	return nil, t.putWithLocations(c.GetName(), row, c.GetPlaces())
}

// checkImportable rejects a store that is unknown, gone or decommissioned.
func (t *contents) checkImportable(store string) error {
	switch row := t.adoptedStore(store); {
	case row == nil || decidedHere(row.GetGone(), t.system):
		return notAdopted(store)
	case decidedHere(row.GetGivenUp(), t.system):
		return decommissionedError(store)
	}
	return nil
}

// adoptBlob makes an object in an imported store the blob of a digest, unless the digest already has intact content. It
// returns the blob's current row and links it to no repository. A returned row that is still lost means that the object
// was found corrupt or has a different size.
func (t *contents) adoptBlob(store string, d Digest, key string, size int64) (*metav1.Blob, error) {
	if err := t.checkImportable(store); err != nil {
		return nil, err
	}
	if _, hex, _ := strings.Cut(d.String(), ":"); size < 0 || len(key) > maxKey || hasNUL(key) || !strings.Contains(key, hex) {
		return nil, invalid(metav1.Noun_NOUN_STORE,
			"blob %s: got key %q of %d bytes, expected one that is named after the digest", d, clip(key), size)
	}
	if old := t.blob(d); old != nil {
		if !old.GetLost() || old.GetSize() != size || t.faultyBlob(store, d).GetFault() == metav1.BlobFault_BLOB_FAULT_WRONG {
			return old, nil
		}
		t.releaseKey(d, old, false)
	}
	row := t.adoptedStore(store)
	if c := t.object(store, key).GetCondemned(); c != nil {
		row.Unused = addBlobs(row.GetUnused(), -1, c.GetSize())
	}
	row.Served, row.Unverified = addBlobs(row.GetServed(), 1, size), addBlobs(row.GetUnverified(), 1, size)
	t.putAdoptedStore(store, row)
	t.putEmpty(inRepository(nil, rangeServed, store, d))
	t.putEmpty(inRepository(nil, rangeUnverified, store, d))
	blob := &metav1.Blob{Size: size, Store: store, Key: key}
	t.put(digestKey(nil, rangeBlob, d), blob)
	t.putLive(store, key, d)
	return blob, nil
}

// releaseKey marks the storage key of a blob for deletion and updates the counters of an imported store. migrated means
// that the blob now lives in the cluster's own store.
func (t *contents) releaseKey(d Digest, old *metav1.Blob, migrated bool) {
	store, size := old.GetStore(), old.GetSize()
	t.condemn(store, old.GetKey(), size, "")
	t.queueReplicaDeletion(ReplicaKey(old.GetKey()), size)
	t.dropScrubFinding(d)
	t.unqueueRegionCopies(d, old)
	row := t.adoptedStore(store)
	if row == nil {
		return
	}
	t.unlist(rangeServed, store, d, size, &row.Served)
	t.unlist(rangeUnverified, store, d, size, &row.Unverified)
	t.unlist(rangeFaulty, store, d, size, &row.Faulty)
	row.Unused, row.LastUnused = addBlobs(row.GetUnused(), 1, size), t.object(store, old.GetKey()).GetCondemned()
	if migrated {
		row.Settled = addBlobs(row.GetSettled(), 1, size)
	}
	t.putAdoptedStore(store, row)
}

// unlist removes a blob from one of a store's key ranges and from the matching sum, if it is in that range.
func (t *contents) unlist(r byte, store string, d Digest, size int64, sum **metav1.BlobSum) {
	if key := inRepository(nil, r, store, d); t.has(key) {
		t.del(key)
		*sum = addBlobs(*sum, -1, size)
	}
}

// markBlobLost marks a blob as lost (BLOB-7). For an imported blob it also records the fault for the operator.
func (t *contents) markBlobLost(d Digest, blob *metav1.Blob, fault metav1.BlobFault) {
	t.unqueueRegionCopies(d, blob)
	blob.Lost = true
	t.put(digestKey(nil, rangeBlob, d), blob)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_LOSE_BLOB, Before: d.Bytes()})
	store, size := blob.GetStore(), blob.GetSize()
	if row := t.adoptedStore(store); row != nil {
		t.unlist(rangeServed, store, d, size, &row.Served)
		t.unlist(rangeUnverified, store, d, size, &row.Unverified)
		row.Faulty = addBlobs(row.GetFaulty(), 1, size)
		t.put(inRepository(nil, rangeFaulty, store, d), &metav1.FaultyBlob{Fault: fault, Found: t.stamp()})
		t.putAdoptedStore(store, row)
	}
}

// countDeletedObjects subtracts deleted objects from the counters of an imported store. It rejects the deletion unless
// the store is decommissioned.
func (t *contents) countDeletedObjects(store string, count *metav1.CountResult) error {
	row := t.adoptedStore(store)
	if row == nil {
		return nil
	}
	if !decidedHere(row.GetGivenUp(), t.system) {
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE,
			"store %q: its keys are kept until it is decommissioned", clip(store))
	}
	row.Unused = &metav1.BlobSum{Blobs: row.GetUnused().GetBlobs() - count.GetRows(), Bytes: row.GetUnused().GetBytes() - count.GetBytes()}
	t.putAdoptedStore(store, row)
	return nil
}

func (r *rows) faultyBlob(store string, d Digest) *metav1.FaultyBlob {
	row := &metav1.FaultyBlob{}
	r.read(inRepository(r.key[:0], rangeFaulty, store, d), row)
	return row
}

func (t imports) noteVerified(c *metav1.NoteVerified) (*metav1.Result, error) {
	store := c.GetStore()
	if err := checkLength("blobs", len(c.GetBlobs())); err != nil {
		return nil, err
	}
	if t.tx.adoptedStore(store) == nil {
		return nil, notAdopted(store)
	}
	for _, found := range c.GetBlobs() {
		d, err := UnpackDigest(found.GetDigest())
		switch {
		case err != nil:
			return nil, err
		case !t.tx.has(inRepository(nil, rangeServed, store, d)):
		case found.GetFault() != metav1.BlobFault_BLOB_FAULT_UNSPECIFIED:
			t.tx.markBlobLost(d, t.tx.blob(d), found.GetFault())
		default:
			row := t.tx.adoptedStore(store)
			t.tx.unlist(rangeUnverified, store, d, t.tx.blob(d).GetSize(), &row.Unverified)
			t.tx.putAdoptedStore(store, row)
		}
	}
	return nil, nil
}

func (t imports) openCopies(c *metav1.OpenCopies) (*metav1.Result, error) {
	if err := checkUploadID(c.GetId()); err != nil {
		return nil, err
	}
	if err := checkName(metav1.Noun_NOUN_STORE, "store", c.GetStore()); err != nil {
		return nil, err
	}
	return uploads(t).begin(c.GetId(), &metav1.Upload{Store: c.GetStore()})
}

// commitCopies moves blobs to their copies in the cluster's own store. The upload must still be open (GC-2), because the
// keys of an ended upload are orphans and may have been deleted.
func (t imports) commitCopies(c *metav1.CommitCopies) (*metav1.Result, error) {
	if err := checkLength("blobs", len(c.GetBlobs())); err != nil {
		return nil, err
	}
	u, err := uploads(t).uploadOf(c.GetId(), "")
	if err != nil {
		return nil, err
	}
	if u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
		return nil, noUpload(c.GetId())
	}
	copies, err := t.tx.regionStores().acceptCopies(c.GetCopies())
	if err != nil {
		return nil, err
	}
	var moved int64
	for _, copied := range c.GetBlobs() {
		d, err := UnpackDigest(copied.GetDigest())
		if err != nil {
			return nil, err
		}
		if err := t.tx.checkKey(u.GetStore(), c.GetId(), "", copied.GetKey()); err != nil {
			return nil, err
		}
		old := t.tx.blob(d)
		if old == nil || old.GetStore() != c.GetFrom() || old.GetSize() != copied.GetSize() {
			t.tx.discard(u.GetStore(), copied.GetKey(), copied.GetSize(), "") // pushed, collected or copied in the meantime
			continue
		}
		t.tx.relocate(d, old, &metav1.Blob{Size: old.GetSize(), Store: u.GetStore(), Key: copied.GetKey(), Copies: copies})
		moved++
	}
	uploads(t).endUpload(c.GetId(), u, metav1.UploadOutcome_UPLOAD_OUTCOME_COMMITTED, uploadEnd{})
	return countResult(moved, false), nil
}

// relocate points a blob at an object in the cluster's own store and releases its previous object, if any.
func (t *contents) relocate(d Digest, old, next *metav1.Blob) {
	if old != nil {
		t.releaseKey(d, old, true)
	}
	if old != nil && old.GetSize() != next.GetSize() {
		t.resize(d, old.GetSize(), next.GetSize())
	}
	t.put(digestKey(nil, rangeBlob, d), next)
	t.putLive(next.GetStore(), next.GetKey(), d)
	t.queueRegionCopies(d, next, t.index)
}

// resize corrects all counters that included a blob with the size of a damaged object. It writes a few rows for each
// repository that has the blob.
func (t *contents) resize(d Digest, from, to int64) {
	linked := t.namesAt(rangeGrace, d)
	for _, repository := range t.namesAt(rangeReference, d) {
		if t.needed(repository, d) && t.grace(repository, d) == nil {
			linked = append(linked, repository)
		}
	}
	for _, repository := range linked {
		t.count(repository, counterDelta{bytes: to - from})
		quotas{t}.resizeShare(ProjectOf(repository), d, to)
	}
	for _, name := range t.namesAt(rangeHold, d) {
		l, _ := cutLife([]byte(name))
		quotas{t}.resizeShare(ProjectOf(l.Repository), d, to)
	}
}

// namesAt returns the distinct names that follow a blob's digest in the keys of a range.
func (r *rows) namesAt(in byte, d Digest) (names []string) {
	prefix := digestKey(nil, in, d)
	for low := digestKey(nil, in, d); ; {
		key := r.first(low, prefixEnd(prefix))
		if key == nil {
			return names
		}
		name, _ := cutName(key[len(prefix):])
		names, low = append(names, name), prefixEnd(blobRepositoryKey(nil, in, d, name))
	}
}

// resizeShare changes the size with which a blob counts toward a project's usage.
func (t quotas) resizeShare(project string, blob Digest, size int64) {
	row, m := t.tx.shareOf(project, blob), t.tx.meter(project)
	switch {
	case row.GetReferences() > 0:
		m.Used += size - row.GetSize()
	case row.GetHolds() > 0:
		m.Held += size - row.GetSize()
	default:
		return
	}
	row.Size = size
	t.tx.put(inRepository(nil, rangeShare, project, blob), row)
	t.putMeter(project, m)
}
