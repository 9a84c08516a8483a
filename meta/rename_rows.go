package meta

import (
	"bytes"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A rename writes and deletes rows directly, not as pushes and deletions. The rows keep their times, and no events are written.

// renameStage is one pass over a repository's rows in a key range.
type renameStage struct {
	prefix byte
	// visit handles one row, and returns the number of other rows that it has changed. It may keep key and value.
	visit func(key, value []byte) (work int, err error)
}

// stageUntagged is the prefix of the second pass over rangeManifest. Rename.next identifies a pass by its prefix.
const stageUntagged = rangeRename

// copyStages returns the passes over the source. History precedes tags, because a failover reverts a tag by its history.
func (r renamer) copyStages(admission *renameAdmission) []renameStage {
	stages := []renameStage{
		{rangeManifest, r.copyManifest},
		{rangePendingDeletion, r.copyPendingDeletion},
		{rangeDeparted, r.copyRow},
		{rangeRevokedChild, r.copyRow},
		{rangeRestoredTag, r.copyRow},
		{rangeGraced, r.copyGrace},
		{rangeDescription, r.copyRow},
		{rangeReadme, r.copyRow},
		{rangeHistory, r.copyHistoryEntry},
		{rangeTag, r.copyTag},
		{rangeTombstone, r.copyTombstone},
		{rangeInheritedTag, r.copyInheritedTag},
		{rangeTagged, admission.checkTag},
	}
	if r.tx.tracksRenames() {
		stages = append(stages, renameStage{stageUntagged, admission.checkUntagged})
	}
	return stages
}

// deleteStages returns the passes over the hidden repository.
func (r renamer) deleteStages(hidden string) []renameStage {
	stages := []renameStage{
		{rangeTag, r.deleteTag},
		{rangeHistory, r.deleteHistoryEntry},
		{rangeHeld, r.deleteHeld},
		{rangeDescription, r.deleteRow},
		{rangeReadme, r.deleteRow},
		{rangeGraced, r.deleteGrace},
		{rangeDeparted, r.deleteRow},
		{rangeRevokedChild, r.deleteRevokedChild},
		{rangeRestoredTag, r.deleteRow},
		{rangePendingDeletion, r.deleteRow},
		{rangePulls, r.deleteRow},
		{rangePin, r.deletePin},
		{rangeManifest, r.deleteManifest},
	}
	if hidden == r.to {
		stages = append(stages, renameStage{rangeInheritedTag, r.deleteInheritedTag})
	}
	return stages
}

// walk continues the passes at Rename.next for about limit rows, and reports whether they are complete.
func (r renamer) walk(repository string, stages []renameStage, limit int) (done bool, err error) {
	next := r.row.GetNext()
	if len(next) > 0 {
		stages = stages[slices.IndexFunc(stages, func(s renameStage) bool { return s.prefix == next[0] }):]
	}
	r.row.Next = nil
	for _, stage := range stages {
		prefix := r.prefixOf(stage.prefix, repository)
		start := prefix
		if len(next) > 0 && next[0] == stage.prefix {
			start = inRange(prefix[0], next)
		}
		r.tx.scanRange(start, prefixEnd(prefix), func(key, value []byte) bool {
			if limit <= 0 {
				r.row.Next = inRange(stage.prefix, key)
				return false
			}
			var work int
			work, err = stage.visit(bytes.Clone(key), bytes.Clone(value))
			limit -= 1 + work
			return err == nil
		})
		if err != nil || r.row.Next != nil {
			return false, err
		}
	}
	return true, nil
}

// inRange returns a copy of a key with another range prefix.
func inRange(prefix byte, key []byte) []byte { return append([]byte{prefix}, key[1:]...) }

// prefixOf returns the key prefix of a repository's rows in a range.
func (r renamer) prefixOf(prefix byte, repository string) []byte {
	switch prefix {
	case rangeHistory, rangeHeld, rangeDescription, rangeReadme:
		return r.tx.life(repository).key(prefix, "")
	case stageUntagged:
		prefix = rangeManifest
	}
	return nameKey(nil, prefix, repository)
}

// targetKey returns the key that a row of the source has in the target.
func (r renamer) targetKey(key []byte) []byte {
	_, rest := cutName(key[1:])
	return append(r.prefixOf(key[0], r.to), rest...)
}

func cutDigestKey(key []byte) (repository string, d Digest) {
	repository, rest := cutName(key[1:])
	return repository, Digest(rest)
}

func cutTagKey(key []byte) (repository, tag string, rest []byte) {
	repository, rest = cutName(key[1:])
	tag, rest = cutName(rest)
	return repository, tag, rest
}

func (r renamer) copyRow(key, value []byte) (int, error) {
	r.tx.buf.set(r.targetKey(key), value)
	return 0, nil
}

func (r renamer) deleteRow(key, _ []byte) (int, error) {
	r.tx.buf.del(key)
	return 0, nil
}

func (r renamer) deleteRevokedChild(key, _ []byte) (int, error) {
	repository, _ := cutName(key[1:])
	r.tx.forgetIndex(repository, key)
	return 0, nil
}

// eachLink calls fn with the key range and the blob of each link of a manifest, including its reference to itself.
func (r renamer) eachLink(repository string, d Digest, row *metav1.Manifest, fn func(prefix byte, blob Digest)) {
	fn(rangeReference, d)
	for _, blob := range slices.Concat(row.GetBlobs(), row.GetOptionalBlobs()) {
		if r.tx.has(linkKey(nil, rangeReference, Digest(blob), repository, d)) {
			fn(rangeReference, Digest(blob))
		} else {
			fn(rangeAbsent, Digest(blob))
		}
	}
}

func (r renamer) copyManifest(key, value []byte) (int, error) {
	_, d := cutDigestKey(key)
	row := &metav1.Manifest{}
	r.tx.decode(key, value, row)
	r.tx.retainBody(d, nil)
	r.eachLink(r.from, d, row, func(prefix byte, blob Digest) { r.tx.putEmpty(linkKey(nil, prefix, blob, r.to, d)) })
	r.tx.linkRelatives(r.to, d, row)
	r.row.Copied++
	return manifestCost(row) + r.tx.copyManifestState(r.from, r.to, d, row), nil
}

// copyManifestState copies the rows of a manifest that can change while writes are paused, and returns the number of its pins.
// Verification results and VEX statements are copied as in a promotion.
func (t *change) copyManifestState(from, to string, d Digest, row *metav1.Manifest) int {
	row.Copy = t.withSourceNames(promotedCopy(from, row), from, d, row)
	t.put(inRepository(nil, rangeManifest, to, d), row)
	if pulls := t.pulls(from, d); pulls.GetCount() > 0 {
		t.put(inRepository(nil, rangePulls, to, d), pulls)
	}
	t.copyVerdict(from, to, d)
	reports{t}.promoteAttachments(from, to, d)
	all, _, _ := t.pinsUnder(inRepository(nil, rangePin, from, d), nil, maxPins, t.now()) // the error is kept in rows.err
	for _, pin := range all {
		_, rest := cutName(pin.Key[1:])
		key := append(nameKey(nil, rangePin, to), rest...)
		t.putEmpty(dueKey(pin.GetUntil(), key))
		t.put(key, pin.Pin)
	}
	return len(all)
}

// updateRenameCopy repeats copyManifestState after a change, if a rename has already copied the manifest.
func (t *change) updateRenameCopy(repository string, d Digest) {
	if row := t.repository(repository); row.GetRenaming() == "" || row.GetDeleting() {
		return
	}
	to := t.rename(repository).GetTo()
	if t.manifest(to, d) == nil {
		return
	}
	t.deleteVerdict(to, d)
	reports{t}.deleteAttachments(to, d)
	outdated, _, _ := t.pinsUnder(inRepository(nil, rangePin, to, d), nil, maxPins, 0) // the error is kept in rows.err
	for _, pin := range outdated {
		t.dropPin(pin.Key, pin.Pin)
	}
	t.copyManifestState(repository, to, d, t.manifest(repository, d))
}

func (r renamer) deleteManifest(key, value []byte) (int, error) {
	repository, d := cutDigestKey(key)
	row := &metav1.Manifest{}
	r.tx.decode(key, value, row)
	r.eachLink(repository, d, row, func(prefix byte, blob Digest) { r.tx.del(linkKey(nil, prefix, blob, repository, d)) })
	for _, child := range row.GetChildren() {
		r.tx.del(childKey(nil, repository, Digest(child), d))
	}
	if subject := Digest(row.GetSubject()); subject != "" {
		r.tx.del(referrerKey(nil, repository, subject, row.GetArtifactType(), d))
	}
	r.tx.deleteVerdict(repository, d)
	reports{&r.tx.change}.deleteAttachments(repository, d)
	r.tx.releaseBody(d)
	r.tx.del(key)
	return manifestCost(row), nil
}

func (r renamer) copyPendingDeletion(key, value []byte) (int, error) {
	r.tx.putEmpty(dueKey(r.tx.now()+renameRecheckInterval, r.targetKey(key)))
	return r.copyRow(key, value)
}

func (r renamer) deletePin(key, value []byte) (int, error) {
	pin := &metav1.Pin{}
	r.tx.decode(key, value, pin)
	r.tx.dropPin(key, pin)
	return 0, nil
}

func (r renamer) copyGrace(key, _ []byte) (int, error) {
	_, d := cutDigestKey(key)
	row := r.tx.grace(r.from, d)
	if ProjectOf(r.from) != ProjectOf(r.to) { // the upload was charged to the old project
		row = &metav1.Grace{Since: row.GetSince()}
	}
	r.tx.put(blobRepositoryKey(nil, rangeGrace, d, r.to), row)
	return r.copyRow(key, nil)
}

func (r renamer) deleteGrace(key, _ []byte) (int, error) {
	r.tx.dropGrace(cutDigestKey(key))
	return 0, nil
}

// copyHistoryEntry copies an entry together with its image in the trash. From then on, the two copies expire independently.
func (r renamer) copyHistoryEntry(key, value []byte) (int, error) {
	v, to, copied := valueAt(key), r.tx.life(r.to), r.targetKey(key)
	r.tx.decode(key, value, v.FormerValue)
	v.Unadmitted = v.GetUnadmitted() || r.gainsRule(v.Tag)
	r.tx.putEntry(bytes.Clone(copied), v.FormerValue)
	if !v.Claims() {
		return 0, nil
	}
	for _, k := range claimKeys(to, copied, v.FormerValue) {
		r.tx.putEmpty(k)
	}
	work := 0
	for next := [][]byte{v.GetDigest()}; len(next) > 0; next = next[1:] {
		d := Digest(next[0])
		held := r.tx.held(v.Life, d)
		if held == nil || r.tx.has(to.key(rangeHeld, d)) {
			continue
		}
		held.Manifest.Copy = promotedCopy(r.from, held.GetManifest())
		if policyProject(r.from) != policyProject(r.to) {
			held.Vouched = registryPart(&metav1.Verdict{Former: held.GetVouched()}, r.tx.verdicts).GetFormer()
		}
		r.tx.put(to.key(rangeHeld, d), held)
		r.tx.trash().updateHeldRows(to, d, held, r.tx.putEmpty, 1)
		next = append(next, held.GetManifest().GetChildren()...)
		work += manifestCost(held.GetManifest())
	}
	return work, nil
}

func (r renamer) deleteHistoryEntry(key, _ []byte) (int, error) {
	r.tx.trash().release(r.tx.formerValue(key), metav1.Release_RELEASE_EMPTIED)
	r.tx.deleteEntry(key)
	return 0, nil
}

func (r renamer) deleteHeld(key, _ []byte) (int, error) {
	l, d := cutLife(key[1:])
	return r.tx.trash().unhold(l, Digest(d)), nil
}

func (r renamer) copyTag(key, value []byte) (int, error) {
	_, tag, _ := cutTagKey(key)
	row := &metav1.Tag{}
	r.tx.decode(key, value, row)
	d := Digest(row.GetDigest())
	r.supersedeEarlierTag(tag, row)
	r.tx.replaceTag(r.to, tag, nil, row)
	r.tx.putEmpty(taggedKey(nil, r.to, d, tag))
	r.row.Copied++
	return 0, r.keepImmutable(tag, &metav1.Tombstone{Digest: d.Bytes(), MediaType: r.tx.manifest(r.from, d).GetMediaType()})
}

func (r renamer) deleteTag(key, value []byte) (int, error) {
	repository, tag, _ := cutTagKey(key)
	row := &metav1.Tag{}
	r.tx.decode(key, value, row)
	if repository == r.from {
		r.tx.putTombstone(repository, tag, Digest(row.GetDigest()))
		r.endTombstone(tag)
	}
	r.tx.replaceTag(repository, tag, row, nil)
	r.tx.del(taggedKey(nil, repository, Digest(row.GetDigest()), tag))
	return 0, nil
}
