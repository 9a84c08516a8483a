package meta

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Arrivals describes which layers have arrived at a standby site. It must not be changed while a View uses it.
type Arrivals struct {
	// Through is the log index up to which layers have arrived, except for the missing ones. It is unknown whether later
	// layers have.
	Through uint64
	// missing maps a layer to the index at which it was stored. oldest is the lowest of these indexes.
	missing map[Digest]uint64
	oldest  uint64
	// find, if not nil, is used instead of missing.
	find func(Digest) (stored uint64, missing bool)
}

// AddMissing records that a queued layer has not arrived. It holds back only tags that were set after the layer was stored,
// so that the repair or migration of an old layer does not revert a tag.
func (a *Arrivals) AddMissing(c *metav1.ReplicaCopy) {
	d, index := Digest(c.GetDigest()), c.GetIndex()
	if index == 0 {
		return
	}
	if a.missing == nil {
		a.missing, a.oldest = map[Digest]uint64{}, index
	}
	a.missing[d], a.oldest = max(a.missing[d], index), min(a.oldest, index)
}

// AwaitLayers makes Tag and TagNames show the newest value of each tag whose layers have arrived. A tag without such a value
// does not exist for them.
func (v *View) AwaitLayers(a *Arrivals) { v.arrivals = a }

// hasArrived reports whether the layers of an image have arrived, for a tag that was pointed to it at the index set.
func (r *rows) hasArrived(a *Arrivals, repository string, d Digest, set uint64) bool {
	if set > a.Through || (a.missing == nil && a.find == nil) || set < a.oldest {
		return set <= a.Through
	}
	isMissing := func(packed []byte) bool {
		stored, ok := a.missing[Digest(packed)]
		if a.find != nil {
			stored, ok = a.find(Digest(packed))
		}
		return ok && stored <= set
	}
	seen := map[Digest]bool{}
	for next := [][]byte{d.Bytes()}; len(next) > 0; next = next[1:] {
		if seen[Digest(next[0])] {
			continue
		}
		seen[Digest(next[0])] = true
		m := r.manifest(repository, Digest(next[0]))
		// A large manifest is stored like a layer.
		if isMissing(next[0]) || slices.ContainsFunc(m.GetBlobs(), isMissing) || slices.ContainsFunc(m.GetOptionalBlobs(), isMissing) {
			return false
		}
		next = append(next, m.GetChildren()...)
	}
	return true
}

// arrivedTag returns row if its layers have arrived. Otherwise it returns the newest earlier value of which that is true, or nil.
// It never returns a value from before a deletion of the tag, or an image that has been deleted.
func (r *rows) arrivedTag(a *Arrivals, repository, tag string, row *metav1.Tag) (arrived *metav1.Tag) {
	if a == nil || row == nil || r.hasArrived(a, repository, Digest(row.GetDigest()), cmp.Or(row.GetSince(), row.GetPushed()).GetIndex()) {
		return row
	}
	r.scan(addName(r.life(repository).key(rangeHistory, ""), tag), nil, func(k, value []byte) bool {
		former := &metav1.FormerValue{}
		if !r.decode(k, value, former) || former.GetEnding() != metav1.Ending_ENDING_MOVED {
			return false
		}
		d, since := Digest(former.GetDigest()), former.GetSince()
		if r.manifest(repository, d) != nil && r.hasArrived(a, repository, d, since.GetIndex()) {
			arrived = &metav1.Tag{Digest: former.GetDigest(), Revision: since.GetIndex(), Pushed: since, PushTime: former.GetPushTime()}
		}
		return arrived == nil
	})
	return arrived
}

// HeldTag is a tag whose layers have not arrived at a standby site.
type HeldTag struct {
	Repository, Tag string
	// Pushed is the digest whose layers are missing. Kept is the digest that the standby serves, or empty if there is none.
	Pushed, Kept Digest
}

// HeldTags returns the tags whose layers have not arrived. It reads all tags, unless no layer is missing.
func (v *View) HeldTags(a *Arrivals) (held []HeldTag, err error) {
	if a.missing == nil && a.Through >= v.Index() {
		return nil, v.err
	}
	v.scan(prefixKey(nil, rangeTag), nil, func(k, value []byte) bool {
		repository, rest := cutName(k[1:])
		tag, _ := cutName(rest)
		if row := (&metav1.Tag{}); v.decode(k, value, row) {
			if kept := v.arrivedTag(a, repository, tag, row); kept != row && !HiddenByRename(v.repository(repository)) {
				held = append(held, HeldTag{repository, tag, Digest(row.GetDigest()), Digest(kept.GetDigest())})
			}
		}
		return true
	})
	return held, v.err
}

// RevertTags points each held tag to its kept digest, or deletes it if there is none. Protections, freezes and policies do not
// apply, because the standby already serves these values. The store must not be in use, and Restore must follow, because the
// change is in no log.
func RevertTags(store *kv.Store, held []HeldTag) error {
	return editOffline(store, "revert tags", func(v *View, t *txn) error {
		for _, h := range slices.Concat(held, v.renameCopiesOf(held)) {
			old := t.tag(h.Repository, h.Tag)
			t.del(taggedKey(nil, h.Repository, h.Pushed, h.Tag))
			t.startGrace(h.Repository, h.Pushed)
			if h.Kept == "" {
				t.trash().addEntry(t.life(h.Repository), h.Tag, t.valueOf(h.Repository, old), metav1.Ending_ENDING_DELETED)
				t.replaceTag(h.Repository, h.Tag, old, nil)
				t.count(h.Repository, counterDelta{tags: -1})
				continue
			}
			// Mirrors must not take the reversion for a write that is later than the lost one.
			written := min(v.lastSetTime(h.Repository, h.Tag, h.Kept), ProvenanceOf(old).GetTime()-1)
			row := t.trash().nextValue(h.Repository, h.Tag, old, h.Kept)
			row.Provenance = &metav1.Provenance{Time: written}
			t.replaceTag(h.Repository, h.Tag, old, row)
			t.putEmpty(taggedKey(nil, h.Repository, h.Kept, h.Tag))
		}
		return nil
	})
}

// renameCopiesOf returns the copies that unfinished renames have made of held tags.
func (r *rows) renameCopiesOf(held []HeldTag) (copies []HeldTag) {
	for _, h := range held {
		row := r.rename(h.Repository)
		if row.GetState() == metav1.RenameState_RENAME_STATE_COPYING && r.tag(row.GetTo(), h.Tag) != nil {
			h.Repository = row.GetTo()
			copies = append(copies, h)
		}
	}
	return copies
}

// lastSetTime returns the wall time at which a tag last got its former value d, or 0 if its history lacks d.
func (r *rows) lastSetTime(repository, tag string, d Digest) (wall int64) {
	r.scan(addName(r.life(repository).key(rangeHistory, ""), tag), nil, func(k, value []byte) bool {
		former := &metav1.FormerValue{}
		if r.decode(k, value, former) && Digest(former.GetDigest()) == d {
			wall = former.GetSince().GetWallTime()
		}
		return wall == 0
	})
	return wall
}

// LostInFailover reports whether a tag's value d at a mirror's target may be a write of the old site that this cluster lacks.
// local and target are the last writes of the tag on the two sides; target is nil if it is unknown. The result is false once
// the tag or the mirror's rule has been set after the failover.
func (v *View) LostInFailover(m *metav1.Mirror, repository, tag string, d Digest, local, target *metav1.Provenance) (bool, error) {
	from := v.system.GetRestored()
	if !from.GetFailover() || MirrorRuleRevision(m) > from.GetIndex() {
		return false, v.err
	}
	changed := local.GetTime() > from.GetRestoredWallTime()
	if row := v.tag(repository, tag); row != nil {
		changed = row.GetRevision() >= from.GetIndex()+restoreIndexes
	}
	if changed {
		return false, v.err
	}
	if target != nil {
		return target.GetTime() > local.GetTime(), v.err
	}
	set := v.lastSetTime(repository, tag, d)
	return set == 0 || set > local.GetTime(), v.err
}

// UseImportedCopies points the layers that choose returns to their ImportedKey in the store own, which was the replica. It also
// ends replication. The conditions of RevertTags apply.
func UseImportedCopies(store *kv.Store, own string, choose func(*View) ([]Digest, error)) error {
	return editOffline(store, "use the replica's copies of imported layers", func(v *View, t *txn) error {
		digests, err := choose(v)
		t.del(prefixKey(nil, rangeReplica))
		for _, d := range digests {
			old := t.blob(d)
			t.relocate(d, old, &metav1.Blob{Size: old.GetSize(), Store: own, Key: ImportedKey(d)})
			t.del(nameKey(nil, rangeReplicaDeletion, ImportedKey(d)))
		}
		return err
	})
}

// editOffline writes the changes of edit directly to a store.
func editOffline(store *kv.Store, action string, edit func(*View, *txn) error) (err error) {
	state, err := Open(store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	v := state.View()
	defer v.Close()
	t, _, _ := v.try(nil) // Without commands, there is no error.
	if err := edit(v, t); err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	before := &rows{src: kvSource{t.buf.base}}
	quotas{&t.contents}.meterWrites(before)
	w := rewriter{store: store, batch: store.Batch(), batchBytes: restoreBatchBytes}
	w.fail(cmp.Or(t.err, before.err))
	for _, change := range t.buf.sorted() {
		if change.del {
			w.del([]byte(change.key))
		} else {
			w.set([]byte(change.key), change.value)
		}
	}
	w.flush()
	w.fail(w.batch.Discard())
	if w.err != nil {
		return fmt.Errorf("%s: %w", action, w.err)
	}
	return nil
}
