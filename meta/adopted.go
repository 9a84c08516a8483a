package meta

import (
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeAdoptedStore byte = 0x60 // name store -> AdoptedStore
	rangeServed       byte = 0x61 // name store, digest blob -> nothing: its bytes are in that store, and not lost
	rangeUnverified   byte = 0x62 // name store, digest blob -> nothing: served, and its digest was not computed yet
	rangeFaulty       byte = 0x63 // name store, digest blob -> FaultyBlob
	// name store, name repository, name tag, or 0x00 and digest -> SeenTag, or nothing for a manifest: as the last pass found
	// it there
	rangeSeen byte = 0x76
)

// adoptionFeature declares the commands, key ranges and events of stores that are imported in place.
var adoptionFeature = feature{
	commands: []commandSpec{
		command(versionOfRemotes, adminOfAll, withContents(adoptions.adoptStore)),
		command(versionOfRemotes, adminOfAll, withContents(adoptions.decideStore)),
		command(versionOfRemotes, adminOfAll, (*txn).adoptContent, changesRepository, checksQuota, endsAsDeleted),
		command(versionOfRemotes, adminOfAll, (*txn).regainBlobs),
		command(versionOfRemotes, nodesOnly, withContents(adoptions.noteVerified)),
		command(versionOfRemotes, nodesOnly, withContents(adoptions.openCopies)),
		command(versionOfRemotes, nodesOnly, withContents(adoptions.commitCopies)),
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

// The life of a blob that is adopted in the store of a registry that was there before:
//
//	(none) ── adopt ──► served, unverified ── verify ──► served ── copy, push ──► in the cluster's own store
//	              ▲             └── missing or wrong ──────┴──► lost ── push ──────┘
//	              └────────────── adopted again, if it was missing ──┘
//
// Its key is condemned like any other when the blob leaves it. But only once the store is given up are such keys deleted, and from
// then on nothing is adopted there. So a condemned key can be adopted again: it is whole, and its name is that of its digest (GC-5).
//
// A restore keeps these rows. What operators have decided names the old epoch, so a restored cluster neither copies nor deletes.

const (
	// maxAdoptedStores bounds the stores, maxPlaces the names that nodes have for one of them, maxPlace such a name in bytes.
	maxAdoptedStores = 32
	maxPlaces        = 16
	maxPlace         = 4096
)

// adoptions are the rules of adopted stores.
type adoptions struct{ *contents }

// adoptedStore answers a row that may be changed, nil if there is none.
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

// decided says whether a decision was made in this cluster.
func decided(d *metav1.StoreDecision, system *metav1.System) bool {
	return d != nil && d.GetEpoch() == system.GetEpoch()
}

// addTo answers a sum with n more blobs of a size.
func addTo(sum *metav1.BlobSum, n, size int64) *metav1.BlobSum {
	return &metav1.BlobSum{Blobs: sum.GetBlobs() + n, Bytes: sum.GetBytes() + n*size}
}

func (t adoptions) adoptStore(c *metav1.AdoptStore) (*metav1.Result, error) {
	name := c.GetName()
	if err := checkName(metav1.Noun_NOUN_STORE, "store", name); err != nil {
		return nil, err
	}
	row := t.adoptedStore(name)
	switch {
	case row == nil && t.any(nameKey(nil, rangeObject, name)):
		return nil, conflict(metav1.Noun_NOUN_STORE, "store %q: is the cluster's own store", clip(name))
	case row == nil && len(t.adoptedStores(t.system, t.clock)) >= maxAdoptedStores:
		return nil, tooLarge(metav1.Noun_NOUN_STORE, "store %q: at most %d stores can be imported in place", clip(name), maxAdoptedStores)
	case row == nil:
		row = &metav1.AdoptedStore{Adopted: t.stamp()}
	case decided(row.GetGivenUp(), t.system):
		return nil, givenUp(name)
	}
	if row.GetAdopted().GetIndex() == t.index || row.GetGone() != nil {
		t.event(&metav1.Event{Action: metav1.Action_ACTION_ADOPT_STORE, Subject: name})
	}
	row.Gone = nil
	return nil, t.putWithPlaces(name, row, c.GetPlaces())
}

func givenUp(name string) *Error {
	return conflict(metav1.Noun_NOUN_STORE, "store %q: is decommissioned, so its objects may be deleted at any time and cannot be imported", clip(name))
}

// putWithPlaces refuses a place that another store has: to give up the one would delete layers of the other.
func (t adoptions) putWithPlaces(name string, row *metav1.AdoptedStore, places []string) error {
	if err := bounded("places", len(places)); err != nil {
		return err
	}
	others := t.adoptedStores(t.system, t.clock)
	for _, place := range places {
		if len(place) > maxPlace {
			return tooLarge(metav1.Noun_NOUN_STORE, "store %q: its location has %d bytes, at most %d are accepted", clip(name), len(place), maxPlace)
		}
		for _, other := range others {
			if other.Name != name && slices.Contains(other.GetPlaces(), place) {
				return conflict(metav1.Noun_NOUN_STORE, "store %q: %s is already imported as %q; use that name", clip(name), place, other.Name)
			}
		}
		row.Places = append(slices.DeleteFunc(row.Places, func(p string) bool { return p == place }), place)
	}
	row.Places = row.Places[max(0, len(row.Places)-maxPlaces):]
	t.putAdoptedStore(name, row)
	return nil
}

func (t adoptions) decideStore(c *metav1.DecideStore) (*metav1.Result, error) {
	row := t.adoptedStore(c.GetName())
	if row == nil {
		return nil, notAdopted(c.GetName())
	}
	now := &metav1.StoreDecision{Made: t.stamp(), Epoch: t.system.GetEpoch()}
	e := &metav1.Event{Action: metav1.Action_ACTION_GIVE_UP_STORE, Subject: c.GetName()}
	switch c.GetVerdict() {
	case metav1.StoreVerdict_STORE_VERDICT_SETTLE:
		row.Settling, e.Action = now, metav1.Action_ACTION_SETTLE_STORE
	case metav1.StoreVerdict_STORE_VERDICT_STOP_SETTLING:
		row.Settling, e.Action = nil, metav1.Action_ACTION_STOP_SETTLING
	case metav1.StoreVerdict_STORE_VERDICT_GIVE_UP:
		row.GivenUp = now
		t.soon(nameKey(nil, rangeSeen, c.GetName()))
	case metav1.StoreVerdict_STORE_VERDICT_GONE:
		row.Gone, e.Action = now, metav1.Action_ACTION_LOSE_STORE
	default:
		return nil, invalid(metav1.Noun_NOUN_STORE, "store %q: got verdict %d, expected a known one", clip(c.GetName()), c.GetVerdict())
	}
	t.event(e)
	return nil, t.putWithPlaces(c.GetName(), row, c.GetPlaces())
}

// adopting refuses a store in which nothing can be adopted.
func (t *contents) adopting(store string) error {
	switch row := t.adoptedStore(store); {
	case row == nil || decided(row.GetGone(), t.system):
		return notAdopted(store)
	case decided(row.GetGivenUp(), t.system):
		return givenUp(store)
	}
	return nil
}

// adoptBlob makes an object of an adopted store the blob of a digest, unless that has bytes already. It answers the row that counts
// now, and links it to no repository. One that is answered as lost was found wrong there, or has another size.
func (t *contents) adoptBlob(store string, d Digest, key string, size int64) (*metav1.Blob, error) {
	if err := t.adopting(store); err != nil {
		return nil, err
	}
	if _, hex, _ := strings.Cut(d.String(), ":"); size < 0 || len(key) > maxKey || hasNUL(key) || !strings.Contains(key, hex) {
		return nil, invalid(metav1.Noun_NOUN_STORE, "blob %s: got key %q of %d bytes, expected one that is named after the digest", d, clip(key), size)
	}
	if was := t.blob(d); was != nil {
		if !was.GetLost() || was.GetSize() != size || t.faultyBlob(store, d).GetFault() == metav1.BlobFault_BLOB_FAULT_WRONG {
			return was, nil
		}
		t.leave(d, was, false)
	}
	row := t.adoptedStore(store)
	if c := t.object(store, key).GetCondemned(); c != nil {
		row.Unused = addTo(row.GetUnused(), -1, c.GetSize())
	}
	row.Served, row.Unverified = addTo(row.GetServed(), 1, size), addTo(row.GetUnverified(), 1, size)
	t.putAdoptedStore(store, row)
	t.mark(inRepository(nil, rangeServed, store, d))
	t.mark(inRepository(nil, rangeUnverified, store, d))
	blob := &metav1.Blob{Size: size, Store: store, Key: key}
	t.put(digestKey(nil, rangeBlob, d), blob)
	t.putLive(store, key, d)
	return blob, nil
}

// leave condemns the key that a blob had, in whichever store. settled says that the blob goes on in the cluster's own.
func (t *contents) leave(d Digest, was *metav1.Blob, settled bool) {
	store, size := was.GetStore(), was.GetSize()
	t.condemn(store, was.GetKey(), size, "")
	row := t.adoptedStore(store)
	if row == nil {
		return
	}
	t.unlist(rangeServed, store, d, size, &row.Served)
	t.unlist(rangeUnverified, store, d, size, &row.Unverified)
	t.unlist(rangeFaulty, store, d, size, &row.Faulty)
	row.Unused, row.LastUnused = addTo(row.GetUnused(), 1, size), t.object(store, was.GetKey()).GetCondemned()
	if settled {
		row.Settled = addTo(row.GetSettled(), 1, size)
	}
	t.putAdoptedStore(store, row)
}

// unlist takes a blob out of one of a store's ranges and out of its sum, if it is there.
func (t *contents) unlist(r byte, store string, d Digest, size int64, sum **metav1.BlobSum) {
	if key := inRepository(nil, r, store, d); t.has(key) {
		t.del(key)
		*sum = addTo(*sum, -1, size)
	}
}

// lose marks a blob lost (BLOB-7). Of an adopted one the fault is kept, for the operator.
func (t *contents) lose(d Digest, blob *metav1.Blob, fault metav1.BlobFault) {
	blob.Lost = true
	t.put(digestKey(nil, rangeBlob, d), blob)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_LOSE_BLOB, Before: d.Bytes()})
	store, size := blob.GetStore(), blob.GetSize()
	if row := t.adoptedStore(store); row != nil {
		t.unlist(rangeServed, store, d, size, &row.Served)
		t.unlist(rangeUnverified, store, d, size, &row.Unverified)
		row.Faulty = addTo(row.GetFaulty(), 1, size)
		t.put(inRepository(nil, rangeFaulty, store, d), &metav1.FaultyBlob{Fault: fault, Found: t.stamp()})
		t.putAdoptedStore(store, row)
	}
}

// forgotten counts out the objects of an adopted store that were deleted, and refuses them unless it was given up.
func (t *contents) forgotten(store string, count *metav1.CountResult) error {
	row := t.adoptedStore(store)
	if row == nil {
		return nil
	}
	if !decided(row.GetGivenUp(), t.system) {
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "store %q: its keys are kept until it is decommissioned", clip(store))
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

func (t adoptions) noteVerified(c *metav1.NoteVerified) (*metav1.Result, error) {
	store := c.GetStore()
	if err := bounded("blobs", len(c.GetBlobs())); err != nil {
		return nil, err
	}
	if t.adoptedStore(store) == nil {
		return nil, notAdopted(store)
	}
	for _, found := range c.GetBlobs() {
		d, err := UnpackDigest(found.GetDigest())
		switch {
		case err != nil:
			return nil, err
		case !t.has(inRepository(nil, rangeServed, store, d)):
		case found.GetFault() != metav1.BlobFault_BLOB_FAULT_UNSPECIFIED:
			t.lose(d, t.blob(d), found.GetFault())
		default:
			row := t.adoptedStore(store)
			t.unlist(rangeUnverified, store, d, t.blob(d).GetSize(), &row.Unverified)
			t.putAdoptedStore(store, row)
		}
	}
	return nil, nil
}

func (t adoptions) openCopies(c *metav1.OpenCopies) (*metav1.Result, error) {
	if err := checkUploadID(c.GetId()); err != nil {
		return nil, err
	}
	if err := checkName(metav1.Noun_NOUN_STORE, "store", c.GetStore()); err != nil {
		return nil, err
	}
	return uploads(t).begin(c.GetId(), &metav1.Upload{Store: c.GetStore()})
}

// commitCopies needs its upload open (GC-2): the keys of one that has ended are orphans, and may be gone.
func (t adoptions) commitCopies(c *metav1.CommitCopies) (*metav1.Result, error) {
	if err := bounded("blobs", len(c.GetBlobs())); err != nil {
		return nil, err
	}
	u, err := uploads(t).uploadOf(c.GetId(), "")
	if err != nil {
		return nil, err
	}
	if u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
		return nil, noUpload(c.GetId())
	}
	var moved int64
	for _, copied := range c.GetBlobs() {
		d, err := UnpackDigest(copied.GetDigest())
		if err != nil {
			return nil, err
		}
		if err := t.claim(u.GetStore(), c.GetId(), "", copied.GetKey()); err != nil {
			return nil, err
		}
		was := t.blob(d)
		if was == nil || was.GetStore() != c.GetFrom() || was.GetSize() != copied.GetSize() {
			t.condemn(u.GetStore(), copied.GetKey(), copied.GetSize(), "") // pushed, collected or copied meanwhile
			continue
		}
		t.locate(d, was, &metav1.Blob{Size: was.GetSize(), Store: u.GetStore(), Key: copied.GetKey()})
		moved++
	}
	uploads(t).endUpload(c.GetId(), u, metav1.UploadOutcome_UPLOAD_OUTCOME_COMMITTED, ended{})
	return counted(moved, false), nil
}

// locate gives a blob bytes in the cluster's own store, in place of those that it had, if any.
func (t *contents) locate(d Digest, was, now *metav1.Blob) {
	if was != nil {
		t.leave(d, was, true)
	}
	if was != nil && was.GetSize() != now.GetSize() {
		t.resize(d, was.GetSize(), now.GetSize())
	}
	t.put(digestKey(nil, rangeBlob, d), now)
	t.putLive(now.GetStore(), now.GetKey(), d)
}

// resize corrects all that has counted a blob with the length of a damaged object. It costs a few rows for each repository that has it.
func (t *contents) resize(d Digest, from, to int64) {
	linked := t.namesAt(rangeGrace, d)
	for _, repository := range t.namesAt(rangeReference, d) {
		if t.needed(repository, d) && t.grace(repository, d) == nil {
			linked = append(linked, repository)
		}
	}
	for _, repository := range linked {
		t.count(repository, tally{bytes: to - from})
		quotas{t}.reweigh(ProjectOf(repository), d, to)
	}
	for _, name := range t.namesAt(rangeHold, d) {
		l, _ := cutLife([]byte(name))
		quotas{t}.reweigh(ProjectOf(l.Repository), d, to)
	}
}

// namesAt answers the names that follow a blob in the keys of a range, each once.
func (r *rows) namesAt(in byte, d Digest) (names []string) {
	prefix := digestKey(nil, in, d)
	for low := digestKey(nil, in, d); ; {
		key := r.first(low, beyond(prefix))
		if key == nil {
			return names
		}
		name, _ := cutName(key[len(prefix):])
		names, low = append(names, name), beyond(ofBlob(nil, in, d, name))
	}
}

// reweigh gives a project's share of a blob another size.
func (t quotas) reweigh(project string, blob Digest, size int64) {
	row, m := t.shareOf(project, blob), t.meter(project)
	switch {
	case row.GetReferences() > 0:
		m.Used += size - row.GetSize()
	case row.GetHolds() > 0:
		m.Held += size - row.GetSize()
	default:
		return
	}
	row.Size = size
	t.put(inRepository(nil, rangeShare, project, blob), row)
	t.putMeter(project, m)
}
