package meta

import (
	"bytes"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// From version 9 on each tag has a second row, whose key sorts the tags of a repository newest first. It sorts by push time, or by
// the time of the last write for a tag written before version 10. Tags with the same time are sorted by log index.
//
// The tags of an upgraded cluster get theirs in steps of Tidy. Writes do not ask how far that is: they replace a row that may not
// be there yet, and a step writes again what they wrote.
//
//	version 9 ──► System.unordered walks over all tags ──► empty: every tag has its row

// recentRank is how many bytes of such a key stand between the repository and the tag.
const recentRank = 16

func recentKey(repository, tag string, row *metav1.Tag) []byte {
	k := nameKey(make([]byte, 0, 3+len(repository)+recentRank+len(tag)), rangeRecent, repository)
	k = binary.BigEndian.AppendUint64(k, ^uint64(sortTime(row)))
	return addName(binary.BigEndian.AppendUint64(k, ^row.GetRevision()), tag)
}

// replaceTag writes the rows of a tag that had old, and keeps both orders in step (META-20). Either may be nil, for none.
func (t *change) replaceTag(repository, tag string, old, row *metav1.Tag) {
	ordered := t.system.GetVersion() >= versionOfConsole
	if ordered && old != nil {
		t.del(recentKey(repository, tag, old))
	}
	if row == nil {
		t.del(tagKey(nil, repository, tag))
		return
	}
	if ordered {
		t.mark(recentKey(repository, tag, row))
	}
	t.put(tagKey(nil, repository, tag), row)
}

// firstTag is where the walk of an upgrade begins; nil if there is nothing to do.
func (r *rows) firstTag() []byte { return r.first(oneRow(nil, rangeTag), oneRow(nil, rangeTag+1)) }

// orderMore gives the next tags of an upgraded cluster their rows, and answers how many.
func (t *change) orderMore() (n int) {
	if len(t.system.GetUnordered()) == 0 {
		return 0
	}
	system, row := proto.CloneOf(t.system), &metav1.Tag{}
	system.Unordered = nil
	t.walk(t.system.GetUnordered(), oneRow(nil, rangeTag+1), func(k, value []byte) bool {
		if n == choreStep {
			system.Unordered = bytes.Clone(k)
			return false
		}
		repository, rest := cutName(k[1:])
		if tag, _ := cutName(rest); t.decode(k, value, row) {
			t.mark(recentKey(repository, tag, row))
		}
		n++
		return true
	})
	t.putSystem(system)
	return n
}

// Unordered says whether the order by time may still lack tags of a repository, after an upgrade.
func (v *View) Unordered(repository string) bool {
	at := v.system.GetUnordered()
	return len(at) > 0 && bytes.Compare(at, beyond(nameKey(nil, rangeTag, repository))) < 0
}
