package meta

import metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"

// supersedeEarlierTag makes the write time of a moved tag later than the end of any repository that had the new name (META-17).
// Otherwise replication would prefer that repository's tag, which other clusters may still have.
func (r renamer) supersedeEarlierTag(tag string, row *metav1.Tag) {
	if !r.tx.tracksRenames() {
		return
	}
	ended := r.lastDeletion()
	if earlier := r.tx.rename(r.to); switchedAfter(earlier, 0) {
		if r.isSameRepository(earlier.GetTo(), tag, Digest(row.GetDigest())) {
			return
		}
		ended = max(ended, earlier.GetDecided().GetWallTime())
	}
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

// lastDeletionOf returns the wall time of the last deletion of a repository that is in the trash under a name, or 0.
func (r *rows) lastDeletionOf(name string) (wall int64) {
	for _, former := range allRows[metav1.FormerLife](r, livesPrefix(name)) {
		wall = max(wall, former.GetDeleted().GetWallTime())
	}
	return wall
}
