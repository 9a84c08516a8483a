package meta

import (
	"fmt"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// condemnedVisit limits the rows that one call of Condemned reads, so that its caller can pause between calls.
const condemnedVisit = 1000

// Stay gives the reasons why a key that is marked for deletion must not be deleted yet (GC-6). The zero value means that
// it may be deleted.
type Stay struct {
	// Backup is the ID of the oldest backup, if that can restore an index at or before the one at which the key was
	// marked.
	Backup string
	// Until is the cluster time at which the deletion delay ends, or 0 if it has ended.
	Until int64
	// Leftover is true if another copy of the cluster may need the key, and no operator has released it (GC-11).
	Leftover bool
}

// IsDue reports whether the key may be deleted.
func (s Stay) IsDue() bool { return s == Stay{} }

// deletionCheck decides whether keys that are marked for deletion may be deleted now (GC-6).
type deletionCheck struct {
	oldest *BackupItem
	index  uint64
	clock  int64
	// released is the index of the last release of leftovers.
	released uint64
}

func (r *rows) newDeletionCheck(clock int64) (s deletionCheck) {
	s.oldest, s.index = r.oldestRestorable()
	s.clock = clock
	s.released = r.collection().GetLeftoversReleased().GetIndex()
	return s
}

func (s deletionCheck) stay(c *metav1.Condemned) (out Stay) {
	if s.oldest != nil && !wasNeverLive(c) && c.GetIndex() >= s.index {
		out.Backup = s.oldest.ID
	}
	if s.clock < c.GetNotBefore() {
		out.Until = c.GetNotBefore()
	}
	out.Leftover = c.GetLeftoverSince() > s.released
	return out
}

// forgetKeys deletes the rows of storage keys whose objects have been deleted. An object that a late write leaves under
// such a key is an orphan.
func (t cycles) forgetKeys(c *metav1.ForgetKeys) (*metav1.Result, error) {
	if err := checkLength("keys", len(c.GetKeys())); err != nil {
		return nil, err
	}
	if err := checkName(metav1.Noun_NOUN_STORE, "store", c.GetStore()); err != nil {
		return nil, err
	}
	deletions := t.tx.newDeletionCheck(t.tx.clock)
	result := countResult(0, false)
	for _, key := range c.GetKeys() {
		if hasNUL(key) {
			return nil, invalid(metav1.Noun_NOUN_STORE, "storage key: got %q, expected one without NUL", clip(key))
		}
		row := t.tx.object(c.GetStore(), key)
		if row == nil {
			continue
		}
		if err := checkDeletable(key, row, deletions); err != nil {
			return nil, err
		}
		t.tx.del(objectKey(nil, c.GetStore(), key))
		// A copy of the cluster from before the marking still refers to the object.
		t.tx.changed = max(t.tx.changed, row.GetCondemned().GetIndex())
		if wasNeverLive(row.GetCondemned()) {
			t.tx.del(supersededKey(c.GetStore(), key))
		}
		result.GetCount().Rows++
		result.GetCount().Bytes += row.GetCondemned().GetSize()
	}
	if err := t.tx.countDeletedObjects(c.GetStore(), result.GetCount()); err != nil {
		return nil, err
	}
	if row := t.tx.collection(); c.GetCycle() != 0 && row.GetRunning().GetBegun().GetIndex() == c.GetCycle() {
		t.countInCycle(row, &metav1.CycleCount{DeletedKeys: result.GetCount().GetRows(), DeletedBytes: result.GetCount().GetBytes()})
	}
	return result, nil
}

// checkDeletable rejects a key that must not be deleted yet. It is an error rather than a skip, because the sender has
// deleted the object or is about to.
func checkDeletable(key string, row *metav1.Object, deletions deletionCheck) error {
	var reason string
	switch c := row.GetCondemned(); {
	case c == nil:
		reason = "is not marked for deletion"
	case deletions.stay(c).Backup != "":
		reason = fmt.Sprintf("was marked for deletion at index %d, and backup %s can restore index %d",
			c.GetIndex(), deletions.oldest.ID, deletions.index)
	case deletions.stay(c).Leftover:
		reason = "is a leftover that was not released"
	case deletions.stay(c).Until != 0:
		reason = fmt.Sprintf("is kept for %d s more", (c.GetNotBefore()-deletions.clock+second-1)/second)
	default:
		return nil
	}
	e := Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "storage key %s: %s", clip(key), reason)
	e.Names = []string{clip(key)}
	return e
}

// CondemnedKey is a storage key that is marked for deletion.
type CondemnedKey struct {
	Key string
	*metav1.Condemned
	Stay Stay
}

// Condemned lists at most n keys of a store that are marked for deletion, in key order, starting after the given key. It
// reads a limited number of rows, so a page may be empty without being the last. Unless done is true, pass next to
// continue.
func (v *View) Condemned(store, after string, n int) (rows []CondemnedKey, next string, done bool, err error) {
	deletions := v.newDeletionCheck(v.ClusterTime())
	prefix := nameKey(nil, rangeObject, store)
	visited := 0
	last := []byte(after)
	done = true
	v.scan(prefix, afterName(prefix, after), func(k, value []byte) bool {
		done = len(rows) < n && visited < condemnedVisit
		if !done {
			return false
		}
		visited++
		last = append(last[:0], k[len(prefix):len(k)-1]...)
		if isLive(value) {
			return true
		}
		var row metav1.Object
		if v.decode(k, value, &row) && row.GetCondemned() != nil {
			rows = append(rows, CondemnedKey{Key: string(last), Condemned: row.GetCondemned(), Stay: deletions.stay(row.GetCondemned())})
		}
		return true
	})
	if v.err != nil {
		return nil, after, false, v.err
	}
	return rows, string(last), done, nil
}

// isLive reports, without decoding, whether an encoded Object has only the field live, as nearly all do.
func isLive(value []byte) bool {
	const live = 2<<3 | 2 // protobuf tag: field 2, length-delimited
	return len(value) >= 2 && value[0] == live && int(value[1]) == len(value)-2 && value[1] < 0x80
}

// ObjectItem is a storage key with its state.
type ObjectItem struct {
	Key string
	*metav1.Object
}

// Objects lists at most n keys of a store that start with prefix and sort after the given key. The order is that of an
// object store's listing, so the two lists can be merged.
func (v *View) Objects(store, prefix, after string, n int) (rows []ObjectItem, more bool, err error) {
	if after < prefix {
		after = ""
	}
	if hasNUL(store+prefix) || (after != "" && !strings.HasPrefix(after, prefix)) {
		return nil, false, v.err // no such key exists, or all sort before after
	}
	all := nameKey(nil, rangeObject, store)
	keyPrefix := append(nameKey(nil, rangeObject, store), prefix...)
	return list(&v.rows, keyPrefix, afterName(all, after), n, func(rest, value []byte) (ObjectItem, bool) {
		it := ObjectItem{Object: &metav1.Object{}}
		key, _ := cutName(rest)
		it.Key = prefix + key
		return it, v.decode(rest, value, it.Object)
	})
}
