package meta

import (
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// vacateName records that the repository with a name was deleted, or renamed to successor. The row is kept for ever, like the copies
// of that repository in other clusters.
func (t *change) vacateName(name, successor string, wall int64) {
	key := nameKey(nil, rangeVacatedName, name)
	if t.tracksRenames() && wall >= lookup[metav1.Rename](&t.rows, key).GetDecided().GetWallTime() {
		t.put(key, &metav1.Rename{To: successor, Decided: &metav1.Stamp{WallTime: wall}})
	}
}

// vacateEarlierNames calls vacateName for the deletions and renames that are still known from before version 12.
func (t *change) vacateEarlierNames() {
	var names []string
	t.scan(prefixKey(nil, rangeLife), nil, func(k, _ []byte) bool {
		l, _ := cutLife(k[1:])
		names = append(names, l.Repository)
		return true
	})
	for _, name := range slices.Compact(names) {
		for _, former := range allRows[metav1.FormerLife](&t.rows, livesPrefix(name)) {
			t.vacateName(name, "", former.GetDeleted().GetWallTime())
		}
	}
	for _, alias := range t.knownRenames() {
		t.vacateName(alias.GetName(), alias.GetTarget(), alias.GetCreated().GetWallTime())
	}
}

// supersedeEarlierTag makes the write time of a moved tag later than the end of any repository that had the new name (META-17).
// Otherwise replication would prefer that repository's tag, which other clusters may still have.
func (r renamer) supersedeEarlierTag(tag string, row *metav1.Tag) {
	earlier := lookup[metav1.Rename](&r.tx.rows, nameKey(nil, rangeVacatedName, r.to))
	if earlier.GetTo() != "" && r.isSameRepository(earlier.GetTo(), tag, Digest(row.GetDigest())) {
		return
	}
	ended := earlier.GetDecided().GetWallTime()
	if written := ProvenanceOf(row); ended > 0 && written.GetTime() <= ended {
		row.PushTime = PushTimeOf(row) // It may derive from the write time, and retention depends on it.
		written.Time = ended + 1
		row.Provenance = written
	}
}

// isSameRepository reports whether other is the repository that is being renamed, or has received a tag or its image by replication.
// An operator who repeats a rename on a replication target moves such a copy aside, and its later writes must still win.
func (r renamer) isSameRepository(other, tag string, d Digest) bool {
	return other == r.from || r.tx.tag(other, tag).GetProvenance().GetRelayed() || r.tx.manifest(other, d).GetCopy() != nil
}
