package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A merge is a rename to a name that exists, typically because replication has copied the repository under its new name. The
// target stays visible and loses nothing. If the merge is canceled, the target keeps the content that it has got so far.

// mergeStages returns the passes over the source. Unlike copyStages, they copy a tag only after it is admitted.
func (r renamer) mergeStages(admission *renameAdmission) []renameStage {
	admitted := func(visit renameVisit) renameVisit {
		return func(key, value []byte) (int, error) {
			if admission.pendingKey != nil { // the next step starts there again
				return 0, nil
			}
			return visit(key, value)
		}
	}
	return []renameStage{
		{rangeManifest, func(key, _ []byte) (int, error) {
			_, d := cutDigestKey(key)
			r.row.Copied++
			return r.mergeManifest(d)
		}},
		{rangeTagged, admission.checkTag},
		{stageUntagged, admission.checkUntagged},
		{rangeTag, admitted(r.mergeTag)},
		{rangeHistory, admitted(r.copyHistoryEntry)},
		{rangeDescription, r.mergeDescription},
		{rangeTombstone, r.keepingContent(r.copyTombstone)},
		{rangeInheritedTag, r.keepingContent(r.copyInheritedTag)},
	}
}

// mergeManifest copies a manifest that the target lacks, after its children.
func (r renamer) mergeManifest(d Digest) (work int, err error) {
	t, row := r.tx, r.tx.manifest(r.from, d)
	if row == nil || t.manifest(r.to, d) != nil {
		return t.copyUse(r.from, r.to, d), nil
	}
	for _, child := range row.GetChildren() {
		n, err := r.mergeManifest(Digest(child))
		if err != nil {
			return 0, err
		}
		work += n
	}
	if err := t.unpackManifest(r.to, d, t.packManifest(r.from, d, row), nil, promotedCopy(r.from, row)); err != nil {
		return 0, err
	}
	t.copyVerdict(r.from, r.to, d)
	reports{&t.change}.promoteAttachments(r.from, r.to, d)
	return work + manifestCost(row) + t.copyUse(r.from, r.to, d), nil
}

// mergeTag copies a tag, unless the target has it or has deleted it. The target's content must not replace signatures or an
// immutable tag.
func (r renamer) mergeTag(key, value []byte) (int, error) {
	_, tag, _ := cutTagKey(key)
	t := r.tx
	own, other := Digest(t.tag(r.from, tag).GetDigest()), Digest(t.tag(r.to, tag).GetDigest())
	mustStay := SubjectOfTag(tag) != "" || t.guard(r.from).MoveTag(tag) != nil
	deleted := t.hasPrefix(addName(t.life(r.to).key(rangeHistory, ""), tag))
	switch {
	case other == "" && (mustStay || !deleted):
		t.count(r.to, counterDelta{tags: 1})
		return r.copyTag(key, value)
	case other != own && mustStay:
		return 0, conflict(metav1.Noun_NOUN_TAG,
			"%s:%s is immutable or holds signatures, and differs in %s: delete that tag, and merge again", r.from, tag, r.to)
	}
	r.row.Copied++
	r.inherit(tag, r.from, &metav1.Tombstone{Digest: own.Bytes(), MediaType: t.manifest(r.from, own).GetMediaType()})
	return 0, nil
}

// keepingContent rejects the merge if the old name would serve other content for an immutable tag that was deleted there.
func (r renamer) keepingContent(visit renameVisit) renameVisit {
	return func(key, value []byte) (int, error) {
		_, tag, _ := cutTagKey(key)
		if row := r.tx.tag(r.to, tag); row != nil {
			if err := r.tx.guard(r.from).SetTagFrom(r.to, tag, Digest(row.GetDigest())); err != nil {
				return 0, err
			}
		}
		return visit(key, value)
	}
}

func (r renamer) mergeDescription(_, _ []byte) (int, error) {
	if from, to := r.tx.life(r.from), r.tx.life(r.to); r.tx.description(to) == nil {
		r.tx.putDescription(to, r.tx.description(from), r.tx.readme(from))
	}
	return 0, nil
}
