package meta

import (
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

// recordDeletion records the deletion of a tag or manifest for each store whose import has not ended. It omits the deletions that
// a pass repeats from the old registry.
func (t *txn) recordDeletion(repository, tag string, d Digest) {
	if t.system.GetVersion() < version12 || t.adoptedFrom != "" {
		return
	}
	stores := slices.DeleteFunc(t.adoptedStores(t.system, t.clock), func(s Adopted) bool {
		migrated := s.IsSettling && s.GetServed().GetBlobs() == 0
		return migrated || s.IsGivenUp || s.IsGone
	})
	if len(stores) == 0 || isCached(t.repository(repository)) {
		return
	}
	for _, store := range stores {
		t.put(deletionKey(store.Name, repository, tag, d), &metav1.Stamp{Index: t.index, WallTime: t.wall})
	}
}

// deletedSince reports whether a tag value, or a manifest if tag is empty, was deleted here after a date of the old registry.
func (r *rows) deletedSince(store, repository, tag string, d Digest, date int64) bool {
	deletion := &metav1.Stamp{}
	return r.read(deletionKey(store, repository, tag, d), deletion) && deletion.GetWallTime() >= date
}

// DeletedSince reports whether a manifest was deleted here after the date at which the old registry got it. It knows the deletions
// since version 12, from the first pass until the store is migrated or decommissioned.
func (s Seen) DeletedSince(repository string, d Digest, date int64) (bool, error) {
	deleted := s.v.deletedSince(s.store, repository, "", d, date)
	return deleted, s.v.err
}
