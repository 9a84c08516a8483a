package meta

import (
	"bytes"
	"cmp"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TagCourse is the action that an import pass takes for a tag. A tag follows the old registry only until it is written in
// this one:
//
//	old registry, since last pass   here: absent   as imported   pushed here
//	unchanged                       stays absent   stays         stays
//	new or moved                    TagNew         TagMoved      TagKept, unless the digests are equal
//	deleted                         stays absent   TagDeleted    stays
//
// A new or moved tag is not written if that value or its image was deleted here. If the old registry's date is later, the
// result is TagKept, because a new push is indistinguishable from a clock that is ahead.
type TagCourse int

// Values of TagCourse.
const (
	// TagStays leaves the tag unchanged and only records what the pass found.
	TagStays TagCourse = iota
	TagNew
	// TagMoved also covers a repeated push of the same image, which renews the tag's date.
	TagMoved
	TagDeleted
	// TagKept is a conflict: importing the tag would undo a push or a deletion, so it is rejected.
	TagKept
)

func (r *rows) seenTag(store, repository, tag string) *metav1.SeenTag {
	row := &metav1.SeenTag{}
	if !r.read(seenKey(store, repository, tag), row) {
		return nil
	}
	return row
}

func (r *rows) importAction(store, repository string, c *metav1.AdoptTag, seen *metav1.SeenTag, local *metav1.Tag) TagCourse {
	course := importActionFor(c, seen, local)
	writes := course == TagNew || course == TagMoved
	if !writes || c.GetAgain() {
		return course
	}
	d := Digest(c.GetNow().GetDigest())
	switch deleted := max(r.deletedAt(store, repository, "", d), r.deletedAt(store, repository, c.GetName(), d)); {
	case deleted == 0, d == Digest(local.GetDigest()):
		return course
	case deleted >= c.GetNow().GetDate():
		return TagStays
	}
	return TagKept
}

// importActionFor implements the table of TagCourse.
func importActionFor(c *metav1.AdoptTag, seen *metav1.SeenTag, local *metav1.Tag) TagCourse {
	sourceDigest := c.GetNow().GetDigest()
	unchanged := bytes.Equal(sourceDigest, seen.GetDigest())
	follows := local.GetAdopted() && bytes.Equal(local.GetDigest(), seen.GetDigest())
	switch {
	case len(sourceDigest) == 0 && follows:
		return TagDeleted
	case len(sourceDigest) == 0:
		return TagStays
	case local == nil && (!unchanged || c.GetAgain()):
		return TagNew
	case follows && (!unchanged || c.GetNow().GetDate() > seen.GetDate()):
		return TagMoved
	case unchanged, bytes.Equal(sourceDigest, local.GetDigest()):
		return TagStays
	}
	return TagKept
}

// Course returns the action that AdoptContent would take for a tag now. It returns an error for TagKept, and if a tag
// protection or a pin forbids the action.
func (s Seen) Course(g Guard, c *metav1.AdoptTag) (TagCourse, error) {
	seen, local := s.v.seenTag(s.store, g.repository, c.GetName()), s.v.tag(g.repository, c.GetName())
	course := s.v.importAction(s.store, g.repository, c, seen, local)
	var err error
	switch course {
	case TagKept:
		err = tagConflict(c, seen, local)
	case TagDeleted:
		err = g.DropTag(c.GetName())
	case TagMoved:
		if SubjectOfTag(c.GetName()) == "" { // whether a move only adds a signature is unknown until its manifest is here
			err = g.SetTag(c.GetName(), Digest(c.GetNow().GetDigest()))
		}
	}
	return course, cmp.Or(s.v.err, err)
}

func tagConflict(c *metav1.AdoptTag, seen *metav1.SeenTag, local *metav1.Tag) error {
	if importActionFor(c, seen, local) != TagKept {
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_TAG,
			"the tag or its image was deleted here. To import it, choose to reimport deleted content")
	}
	return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_TAG,
		"the tag was written here and keeps %s; in the old registry it is %s. To import it, delete the tag here first",
		Digest(local.GetDigest()), Digest(c.GetNow().GetDigest()))
}

func (t *txn) adoptTag(store, repository string, c *metav1.AdoptTag) error {
	name, source := c.GetName(), c.GetNow()
	if err := cmp.Or(checkName(metav1.Noun_NOUN_TAG, "tag", name), checkLength("former values", len(c.GetFormer()))); err != nil {
		return err
	}
	seen, local := t.seenTag(store, repository, name), t.tag(repository, name)
	if !bytes.Equal(seen.GetDigest(), c.GetWas()) && !bytes.Equal(seen.GetDigest(), source.GetDigest()) {
		return conflict(metav1.Noun_NOUN_TAG, "tag %s: another import wrote it concurrently", name)
	}
	if source == nil {
		t.del(seenKey(store, repository, name))
	} else {
		t.put(seenKey(store, repository, name), source)
	}
	switch t.importAction(store, repository, c, seen, local) {
	case TagKept:
		return tagConflict(c, seen, local)
	case TagDeleted:
		return t.importTagDeletion(repository, name, Digest(local.GetDigest()))
	case TagNew, TagMoved:
		return t.importTagValue(repository, c)
	}
	return nil
}

// importTagDeletion deletes a tag. From version 12 on, its image is not collected for AdoptedStay, because the image's referrers may
// have no trash window.
func (t *txn) importTagDeletion(repository, tag string, d Digest) error {
	if _, err := t.deleteTag(&metav1.DeleteTag{Repository: repository, Tag: tag}); err != nil {
		return err
	}
	if row := t.manifest(repository, d); row != nil && t.system.GetVersion() >= version12 {
		row.Confirmed = t.clock + AdoptedStay
		t.put(inRepository(nil, rangeManifest, repository, d), row)
	}
	return nil
}

func (t *txn) importTagValue(repository string, c *metav1.AdoptTag) error {
	d, err := UnpackDigest(c.GetNow().GetDigest())
	if err != nil {
		return err
	}
	if t.manifest(repository, d) == nil {
		return noManifest(repository, d)
	}
	before := ProvenanceOf(t.tag(repository, c.GetName())).GetTime()
	if err := t.setTag(repository, c.GetName(), d); err != nil {
		return err
	}
	written := t.tag(repository, c.GetName())
	row := proto.CloneOf(written)
	row.Adopted, row.Pushed = true, t.stampWithDate(c.GetNow().GetDate())
	if row.GetPushTime() != nil {
		row.PushTime = &metav1.PushTime{Time: row.GetPushed().GetWallTime(), Basis: metav1.PushBasis_PUSH_BASIS_RECORDED}
		if c.GetNow().GetDate() <= 0 {
			row.PushTime.Basis = metav1.PushBasis_PUSH_BASIS_UNKNOWN
		}
	}
	if before > 0 && ProvenanceOf(row).GetTime() <= before { // two writes in the old registry may have the same date (META-17)
		row.Provenance = &metav1.Provenance{Time: before + 1}
	}
	t.replaceTag(repository, c.GetName(), written, row)
	t.adoptHistory(repository, c)
	return nil
}

// adoptHistory writes history entries for the tag's former values whose manifests exist here. They keep nothing in the
// trash, because their trash windows ended in the old registry.
func (t *txn) adoptHistory(repository string, c *metav1.AdoptTag) {
	const afterEvents = 1 << 31 // sorts the entries after the one that setTag has just written
	l, until := t.life(repository), c.GetNow().GetDate()
	for i := len(c.GetFormer()) - 1; i >= 0; i-- {
		former := c.GetFormer()[i]
		if t.manifest(repository, Digest(former.GetDigest())) != nil {
			v := t.valueOf(repository, &metav1.Tag{Digest: former.GetDigest(), Pushed: t.stampWithDate(former.GetDate())})
			v.Ended = t.stampWithDate(until)
			v.Ending = metav1.Ending_ENDING_MOVED
			v.Until = t.now()
			v.Release = metav1.Release_RELEASE_WINDOW
			t.putEntry(historyKey(l, c.GetName(), t.index, afterEvents+uint32(i)), v)
		}
		until = former.GetDate()
	}
}
