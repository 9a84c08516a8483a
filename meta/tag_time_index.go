package meta

import (
	"bytes"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// From version 9 on, each tag has a second row in a time index, which sorts the tags of a repository newest first. It
// uses the push time, or the time of the last write for a tag written before version 10. Tags with the same time are
// sorted by log index.
//
// After an upgrade, Tidy backfills the index in steps. Tag writes ignore its progress: they delete an index row that may
// not exist yet, and the backfill may write their row again.
//
//	version 9 ──► System.unordered advances over all tags ──► empty: every tag is in the index

// timeRankBytes is the number of bytes between the repository and the tag in a key of the time index.
const timeRankBytes = 16

func timeIndexKey(repository, tag string, row *metav1.Tag) []byte {
	k := nameKey(make([]byte, 0, 3+len(repository)+timeRankBytes+len(tag)), rangeTagsByTime, repository)
	k = binary.BigEndian.AppendUint64(k, ^uint64(sortTime(row)))
	return addName(binary.BigEndian.AppendUint64(k, ^row.GetRevision()), tag)
}

// replaceTag replaces a tag's row old with row, and updates the time index (META-20). Either row may be nil.
func (t *change) replaceTag(repository, tag string, old, row *metav1.Tag) {
	ordered := t.system.GetVersion() >= version9
	if ordered && old != nil {
		t.del(timeIndexKey(repository, tag, old))
	}
	if row == nil {
		t.del(tagKey(nil, repository, tag))
		return
	}
	if ordered {
		t.putEmpty(timeIndexKey(repository, tag, row))
	}
	t.put(tagKey(nil, repository, tag), row)
}

// firstTag returns the key at which the backfill starts, or nil if there are no tags.
func (r *rows) firstTag() []byte {
	return r.first(prefixKey(nil, rangeTag), prefixKey(nil, rangeTag+1))
}

// backfillTimeIndex adds the next batch of tags to the time index after an upgrade, and returns their number.
func (t *change) backfillTimeIndex() (n int) {
	if len(t.system.GetUnordered()) == 0 {
		return 0
	}
	system, row := proto.CloneOf(t.system), &metav1.Tag{}
	system.Unordered = nil
	t.scanRange(t.system.GetUnordered(), prefixKey(nil, rangeTag+1), func(k, value []byte) bool {
		if n == cleanupStep {
			system.Unordered = bytes.Clone(k)
			return false
		}
		repository, rest := cutName(k[1:])
		if tag, _ := cutName(rest); t.decode(k, value, row) {
			t.putEmpty(timeIndexKey(repository, tag, row))
		}
		n++
		return true
	})
	t.putSystem(system)
	return n
}

// Unordered reports whether the time index may still lack tags of a repository after an upgrade.
func (v *View) Unordered(repository string) bool {
	at := v.system.GetUnordered()
	return len(at) > 0 && bytes.Compare(at, prefixEnd(nameKey(nil, rangeTag, repository))) < 0
}
