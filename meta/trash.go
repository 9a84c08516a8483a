package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A manifest that is deleted from its repository stays in the trash ("held") while something claims it: a history entry
// within its trash window, or an index in the trash. It then has its own row with its body, and a hold on each of its
// blobs (META-11). Garbage collection keeps blobs with a hold. Reads and mounts ignore holds, so content in the trash
// cannot be pulled.
//
//	live ── deleted, claimed ──► held ── last claim ends ──► (none)
//	  ▲─── pushed again, restored ──┘

// trash implements tag history and the trash.
type trash struct{ tx *contents }

func (t *contents) trash() trash { return trash{t} }

func (r *rows) held(l Life, d Digest) *metav1.HeldManifest {
	row := &metav1.HeldManifest{}
	if !r.read(l.key(rangeHeld, d), row) {
		return nil
	}
	return row
}

// claimants calls fn for each history entry that claims a manifest, until fn returns false.
func (r *rows) claimants(l Life, d Digest, fn func(Value) bool) {
	prefix := l.key(rangeClaim, d)
	r.scan(append(prefix, rangeHistory), nil, func(k, _ []byte) bool { return fn(r.formerValue(k[len(prefix):])) })
}

// heldParents returns the indexes in the trash that contain a manifest, at most maxWalk.
func (r *rows) heldParents(l Life, d Digest) (parents []Digest) {
	prefix := append(l.key(rangeClaim, d), l.key(rangeHeld, "")...)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		parents = append(parents, Digest(k[len(prefix):]))
		return len(parents) < maxWalk
	})
	return parents
}

// holdIfClaimed moves a manifest that is about to be deleted into the trash, if anything claims it.
func (t trash) holdIfClaimed(repository string, d Digest, row *metav1.Manifest) {
	if !t.tx.hasHistory() {
		return
	}
	l := t.tx.life(repository)
	t.tx.keepChildren(l, d, row)
	if t.tx.cause.GetForEver() {
		t.tx.claimants(l, d, func(v Value) bool {
			t.release(v, metav1.Release_RELEASE_EMPTIED)
			return true
		})
	} else if len(row.GetSubject()) > 0 || t.deletedWithoutTag(l, d) {
		t.addEntry(l, "", t.tx.valueOf(repository, &metav1.Tag{Digest: d.Bytes(), Pushed: row.GetPushed()}), t.tx.cause.GetEnding())
	}
	if !t.tx.hasPrefix(l.key(rangeClaim, d)) {
		t.tx.forgetIndexes(repository, d, row)
		return
	}
	held := t.tx.packManifest(repository, d, row)
	held.Dropped, held.Fetched = t.tx.stamp(), isCached(t.tx.repository(repository))
	held.Vouched = formerSignatures(t.tx.verdict(repository, d), nil)
	t.tx.put(l.key(rangeHeld, d), held)
	t.tx.copyUpstreamDenial(inRepository(nil, rangeUpstreamListing, repository, d), l.key(rangeUpstreamListing, d))
	t.updateHeldRows(l, d, held, t.tx.putEmpty, 1)
	t.enqueue(l, d)
}

// deletedWithoutTag reports whether a user is deleting a manifest and no tag that is deleted with it represents it in the
// history.
func (t trash) deletedWithoutTag(l Life, d Digest) bool {
	if t.tx.cause.GetEnding() != metav1.Ending_ENDING_WITH_REPOSITORY {
		return t.tx.deletedUntagged == d
	}
	since, untagged := t.tx.formerLife(l).GetDeleted().GetIndex(), true
	t.tx.claimants(l, d, func(v Value) bool {
		untagged = v.GetEnded().GetIndex() < since || v.GetEnding() != t.tx.cause.GetEnding()
		return untagged
	})
	return untagged
}

// updateHeldRows calls write, which sets or deletes a row, for each row that exists while a manifest is in the trash. It
// adds holds, which is 1 or -1, to the project's count of trashed references to each blob.
func (t trash) updateHeldRows(l Life, d Digest, held *metav1.HeldManifest, write func([]byte), holds int64) {
	for _, b := range held.GetBlobs() {
		write(linkKey(nil, rangeHold, Digest(b), l.String(), d))
		quotas(t).addShare(ProjectOf(l.Repository), Digest(b), 0, holds)
	}
	for _, child := range held.GetManifest().GetChildren() {
		if Digest(child) != d {
			write(append(l.key(rangeClaim, Digest(child)), l.key(rangeHeld, d)...))
		}
	}
	if subject := held.GetManifest().GetSubject(); len(subject) > 0 {
		write(append(l.key(rangeAttached, Digest(subject)), d...))
	}
}

// unhold deletes a manifest from the trash, if it is there, and returns the work done.
func (t trash) unhold(l Life, d Digest) (work int) {
	held := t.tx.held(l, d)
	if held == nil {
		return 0
	}
	t.tx.del(l.key(rangeHeld, d))
	t.tx.delIfExists(l.key(rangeUpstreamListing, d))
	t.updateHeldRows(l, d, held, t.tx.del, -1)
	for _, child := range held.GetManifest().GetChildren() {
		t.claimEnded(l, Digest(child))
		t.enqueue(l, Digest(child))
	}
	return manifestCost(held.GetManifest())
}

// expire deletes a manifest that has lost its last claim from the trash, and returns the work done.
func (t trash) expire(l Life, d Digest) (work int) {
	held := t.tx.held(l, d)
	if held == nil {
		return 0
	}
	t.tx.keepSignatures(l.Repository, d, held.GetVouched())
	t.tx.keepChildren(l, d, held.GetManifest())
	inLaterLife := t.tx.life(l.Repository) != l && t.tx.has(t.tx.life(l.Repository).key(rangeHeld, d))
	if !inLaterLife && !t.tx.has(inRepository(nil, rangeManifest, l.Repository, d)) {
		t.tx.forgetIndexes(l.Repository, d, held.GetManifest())
	}
	return t.unhold(l, d)
}

// claimEnded schedules a check of a manifest that lost a claim, if the manifest is in the trash.
func (t trash) claimEnded(l Life, d Digest) {
	if t.tx.has(l.key(rangeHeld, d)) {
		t.tx.scheduleCleanup(l.key(rangeHeld, d))
	}
}

// manifestCost returns the work of writing or deleting a manifest, in rows.
func manifestCost(row *metav1.Manifest) int {
	return 1 + len(row.GetBlobs()) + len(row.GetOptionalBlobs()) + len(row.GetChildren())
}

// onManifestWritten takes a pushed or restored manifest out of the trash and cancels its pending deletion.
func (t trash) onManifestWritten(repository string, d Digest) {
	if !t.tx.hasHistory() {
		return
	}
	t.tx.restoreVerdict(repository, d)
	t.unhold(t.tx.life(repository), d)
	if key := inRepository(nil, rangePendingDeletion, repository, d); t.tx.has(key) {
		t.tx.del(key)
	}
}

// topmost returns the outermost index that contains a manifest, or the manifest itself. Deleting from the top ensures
// that each child is claimed before it is deleted.
func (t trash) topmost(repository string, d Digest) Digest {
	for i := 0; i < maxReferrerDepth && t.tx.hasHistory(); i++ {
		parents := t.tx.parents(repository, d, 1)
		if len(parents) == 0 {
			break
		}
		d = parents[0]
	}
	return d
}
