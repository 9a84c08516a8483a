package meta

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// From version 12 on, each history entry of a tag has a row in rangeFormerTag, so that finding the former tags of an image reads only
// its own entries. After an upgrade, Tidy adds the rows of earlier entries, as System.unindexed_history advances.

// formerTagKey returns the key in rangeFormerTag for the history entry at key.
func formerTagKey(key []byte, v *metav1.FormerValue) []byte {
	l, rest := cutLife(key[1:])
	return append(l.key(rangeFormerTag, Digest(v.GetDigest())), rest...)
}

func (t *change) isIndexedEntry(key []byte) bool {
	return t.system.GetVersion() >= version12 && valueAt(key).Tag != ""
}

// putEntry writes a new history entry.
func (t *change) putEntry(key []byte, v *metav1.FormerValue) {
	if t.isIndexedEntry(key) {
		t.putEmpty(formerTagKey(key, v))
	}
	t.put(key, v)
}

// deleteEntry deletes a history entry that has no claim.
func (t *change) deleteEntry(key []byte) {
	if t.isIndexedEntry(key) {
		t.del(formerTagKey(key, t.formerValue(key).FormerValue))
	}
	t.buf.del(key)
}

// backfillFormerTags indexes the next batch of history entries after an upgrade, and returns their number.
func (t *change) backfillFormerTags() (n int) {
	if len(t.system.GetUnindexedHistory()) == 0 {
		return 0
	}
	system, v := proto.CloneOf(t.system), &metav1.FormerValue{}
	system.UnindexedHistory = nil
	t.scanRange(t.system.GetUnindexedHistory(), prefixKey(nil, rangeHistory+1), func(k, value []byte) bool {
		if n == cleanupStep {
			system.UnindexedHistory = bytes.Clone(k)
			return false
		}
		if t.isIndexedEntry(k) && t.decode(k, value, v) {
			t.putEmpty(formerTagKey(k, v))
		}
		n++
		return true
	})
	t.putSystem(system)
	return n
}

// lacksFormerTags reports whether the backfill has yet to index some of the history of l.
func lacksFormerTags(system *metav1.System, l Life) bool {
	next := system.GetUnindexedHistory()
	return len(next) > 0 && bytes.Compare(next, l.End()) < 0
}

// formerTags returns the history entries of the tags that pointed to a manifest, at most maxWalk.
func (r *rows) formerTags(l Life, d Digest) (values []Value) {
	prefix := l.key(rangeFormerTag, d)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		values = append(values, r.formerValue(append(l.key(rangeHistory, ""), k[len(prefix):]...)))
		return len(values) < maxWalk
	})
	return values
}
