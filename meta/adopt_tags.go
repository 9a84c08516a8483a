package meta

import (
	"bytes"
	"cmp"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TagCourse is what a pass does with a tag. It follows the old registry only while nobody has written it here:
//
//	there, since the last pass   here: absent   as adopted   pushed here
//	the same                     stays absent   stays        stays
//	new or moved                 TagNew         TagMoved     TagKept, unless both name one image
//	deleted                      stays absent   TagDeleted   stays
type TagCourse int

// The courses of a tag.
const (
	// TagStays changes nothing but what was seen.
	TagStays TagCourse = iota
	TagNew
	// TagMoved also stands for a push of the same image, which renews the date.
	TagMoved
	TagDeleted
	// TagKept is refused: it would undo a push.
	TagKept
)

func (r *rows) seenTag(store, repository, tag string) *metav1.SeenTag {
	row := &metav1.SeenTag{}
	if !r.read(seenKey(store, repository, tag), row) {
		return nil
	}
	return row
}

func courseOf(c *metav1.AdoptTag, seen *metav1.SeenTag, here *metav1.Tag) TagCourse {
	now := c.GetNow().GetDigest()
	same := bytes.Equal(now, seen.GetDigest())
	follows := here.GetAdopted() && bytes.Equal(here.GetDigest(), seen.GetDigest())
	switch {
	case len(now) == 0 && follows:
		return TagDeleted
	case len(now) == 0:
		return TagStays
	case here == nil && (!same || c.GetAgain()):
		return TagNew
	case follows && (!same || c.GetNow().GetDate() > seen.GetDate()):
		return TagMoved
	case same, bytes.Equal(now, here.GetDigest()):
		return TagStays
	}
	return TagKept
}

// Course is what AdoptContent would do with a tag now. The error is also the refusal of TagKept, or of a protection or pin.
func (s Seen) Course(g Guard, c *metav1.AdoptTag) (TagCourse, error) {
	here := s.v.tag(g.repository, c.GetName())
	course := courseOf(c, s.v.seenTag(s.store, g.repository, c.GetName()), here)
	var err error
	switch course {
	case TagKept:
		err = keptTag(c, here)
	case TagDeleted:
		err = g.DropTag(c.GetName())
	case TagMoved:
		if SubjectOfTag(c.GetName()) == "" { // whether it only adds a signature shows when its manifest is here
			err = g.SetTag(c.GetName(), Digest(c.GetNow().GetDigest()))
		}
	}
	return course, cmp.Or(s.v.err, err)
}

func keptTag(c *metav1.AdoptTag, here *metav1.Tag) error {
	return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_TAG, "the tag was written here and keeps %s; in the old registry it is %s. To import it, delete the tag here first",
		Digest(here.GetDigest()), Digest(c.GetNow().GetDigest()))
}

func (t *txn) adoptTag(store, repository string, c *metav1.AdoptTag) error {
	name, now := c.GetName(), c.GetNow()
	if err := cmp.Or(checkName(metav1.Noun_NOUN_TAG, "tag", name), bounded("former values", len(c.GetFormer()))); err != nil {
		return err
	}
	seen, here := t.seenTag(store, repository, name), t.tag(repository, name)
	if !bytes.Equal(seen.GetDigest(), c.GetWas()) && !bytes.Equal(seen.GetDigest(), now.GetDigest()) {
		return conflict(metav1.Noun_NOUN_TAG, "tag %s: another import wrote it concurrently", name)
	}
	if now == nil {
		t.del(seenKey(store, repository, name))
	} else {
		t.put(seenKey(store, repository, name), now)
	}
	switch courseOf(c, seen, here) {
	case TagKept:
		return keptTag(c, here)
	case TagDeleted:
		_, err := t.deleteTag(&metav1.DeleteTag{Repository: repository, Tag: name})
		return err
	case TagNew, TagMoved:
		return t.followTag(repository, c)
	}
	return nil
}

func (t *txn) followTag(repository string, c *metav1.AdoptTag) error {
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
	row.Adopted, row.Pushed = true, t.dated(c.GetNow().GetDate())
	if row.GetPushTime() != nil {
		row.PushTime = &metav1.PushTime{Time: row.GetPushed().GetWallTime(), Basis: metav1.PushBasis_PUSH_BASIS_RECORDED}
		if c.GetNow().GetDate() <= 0 {
			row.PushTime.Basis = metav1.PushBasis_PUSH_BASIS_UNKNOWN
		}
	}
	if before > 0 && ProvenanceOf(row).GetTime() <= before { // two writes there may share a date (META-17)
		row.Provenance = &metav1.Provenance{Time: before + 1}
	}
	t.replaceTag(repository, c.GetName(), written, row)
	t.adoptHistory(repository, c)
	return nil
}

// adoptHistory writes the former values whose manifests are here. They claim nothing: their windows ended in the old registry.
func (t *txn) adoptHistory(repository string, c *metav1.AdoptTag) {
	const afterEvents = 1 << 31 // so they follow the value that setTag has just ended
	l, until := t.life(repository), c.GetNow().GetDate()
	for i := len(c.GetFormer()) - 1; i >= 0; i-- {
		former := c.GetFormer()[i]
		if t.manifest(repository, Digest(former.GetDigest())) != nil {
			v := t.valueOf(repository, &metav1.Tag{Digest: former.GetDigest(), Pushed: t.dated(former.GetDate())})
			v.Ended, v.Ending, v.Until, v.Release = t.dated(until), metav1.Ending_ENDING_MOVED, t.now(), metav1.Release_RELEASE_WINDOW
			t.put(historyKey(l, c.GetName(), t.index, afterEvents+uint32(i)), v)
		}
		until = former.GetDate()
	}
}
