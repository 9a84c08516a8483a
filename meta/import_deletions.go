package meta

import (
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The old registry can get an image from this one between two import passes, for example through a replication rule. A pass cannot
// tell such an image from a new push, so it needs a record of the deletions here. Tag history and events do not suffice: a permanent
// deletion can leave no history, and events expire.

// deletionKey returns the key of a deleted tag value, or of a deleted manifest if tag is empty. The rows are in rangeSeen, under the
// empty repository name, so they are deleted with the store's other rows.
func deletionKey(store, repository, tag string, d Digest) []byte {
	return append(addName(addName(seenPrefix(store, ""), repository), tag), d...)
}

// recordedSinceKey returns the key of the Stamp at which a store that was imported before version 12 began to get such rows.
func recordedSinceKey(store string) []byte { return deletionKey(store, "", "", "") }

// recordDeletion records the deletion of a tag or manifest for each store that accepts passes. It omits the deletions that
// a pass repeats from the old registry. For a migrated store, it also omits later images, so that the rows do not grow for ever.
func (t *txn) recordDeletion(repository, tag string, d Digest) {
	if t.system.GetVersion() < version12 || t.adoptedFrom != "" {
		return
	}
	stores := slices.DeleteFunc(t.adoptedStores(t.system, t.clock), func(s Adopted) bool {
		migrated := s.IsSettling && s.GetServed().GetBlobs() == 0
		isLater := t.manifest(repository, d).GetPushed().GetIndex() > s.GetSettling().GetMade().GetIndex()
		return (migrated && isLater) || s.IsGivenUp || s.IsGone
	})
	if len(stores) == 0 || isCached(t.repository(repository)) {
		return
	}
	for _, store := range stores {
		t.put(deletionKey(store.Name, repository, tag, d), &metav1.Stamp{Index: t.index, WallTime: t.wall})
	}
}

// deletedAt returns the wall time at which a tag value, or an absent manifest if tag is empty, was deleted here, or 0.
func (r *rows) deletedAt(store, repository, tag string, d Digest) int64 {
	deletion := &metav1.Stamp{}
	if !r.read(deletionKey(store, repository, tag, d), deletion) || (tag == "" && r.manifest(repository, d) != nil) {
		return 0
	}
	return deletion.GetWallTime()
}

// DeletedAt returns the wall time at which an absent manifest was deleted here, or 0. It knows the deletions
// since version 12 and the first pass, except those of images that were pushed after the store was migrated.
func (s Seen) DeletedAt(repository string, d Digest) (int64, error) {
	at := s.v.deletedAt(s.store, repository, "", d)
	return at, s.v.err
}

// EarlierDeletions has the deletions in one repository that Seen.DeletedAt does not know. It may outlive the View.
type EarlierDeletions struct {
	// repository is the wall time at which the whole repository was deleted, or 0.
	repository int64
	dates      map[deletedValue]int64
	// unknownFrom and unknownUntil are the wall times between which an absent repository may have been deleted without a trace.
	unknownFrom, unknownUntil int64
}

// MayOmit reports whether content with a date of the old registry may have been deleted here with its repository and history.
func (e EarlierDeletions) MayOmit(date int64) bool {
	return e.unknownFrom <= date && date < e.unknownUntil
}

// deletedValue is a value of a tag, or a manifest if tag is empty.
type deletedValue struct {
	tag    string
	digest Digest
}

// Since reports whether a manifest, or the value of a tag unless that is empty, was deleted after a date of the old registry.
func (e EarlierDeletions) Since(tag string, d Digest, date int64) bool {
	last := max(e.repository, e.dates[deletedValue{"", d}], e.dates[deletedValue{tag, d}])
	return last > 0 && last >= date
}

// EarlierDeletions derives the deletions between the first pass and version 12 from a repository's tag history. It omits the platforms and
// referrers of permanently deleted images, which have no history.
func (s Seen) EarlierDeletions(repository string) (EarlierDeletions, error) {
	v, e := s.v, EarlierDeletions{dates: map[deletedValue]int64{}}
	first := v.adoptedStore(s.store).GetAdopted()
	last := lookup[metav1.Stamp](&v.rows, recordedSinceKey(s.store))
	if first == nil || (last == nil && v.system.GetVersion() >= version12) {
		return e, v.err
	}
	v.scan(append(prefixKey(nil, rangeHistory), repository+"@"...), nil, func(k, value []byte) bool {
		entry := valueAt(k)
		v.decode(k, value, entry.FormerValue)
		ended, d := entry.GetEnded(), Digest(entry.GetDigest())
		if ended.GetIndex() < first.GetIndex() || (last != nil && ended.GetIndex() > last.GetIndex()) {
			return true
		}
		if image := (deletedValue{"", d}); !v.has(inRepository(nil, rangeManifest, repository, d)) {
			e.dates[image] = max(e.dates[image], ended.GetWallTime())
		} else if tag := (deletedValue{entry.Tag, d}); entry.Tag != "" && !endedByMove(entry.FormerValue) {
			e.dates[tag] = max(e.dates[tag], ended.GetWallTime())
		}
		return true
	})
	// The history of a deleted repository ends with its trash window.
	vacated := lookup[metav1.Rename](&v.rows, nameKey(nil, rangeVacatedName, repository))
	at := vacated.GetDecided().GetWallTime()
	if vacated.GetTo() == "" && v.repository(repository) == nil && at >= first.GetWallTime() && at <= last.GetWallTime() {
		e.repository = at
	} else if v.repository(repository) == nil {
		e.unknownFrom, e.unknownUntil = first.GetWallTime(), cmp.Or(last.GetWallTime(), v.WallTime())
	}
	return e, v.err
}
