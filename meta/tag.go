package meta

import (
	"bytes"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeTag       byte = 0x14 // name repository, name tag -> Tag
	rangeTagged    byte = 0x15 // name repository, digest, name tag -> nothing: the reverse index of rangeTag
	rangeTombstone byte = 0x34 // name repository, name tag -> Tombstone
	// name repository, u64 ^wall time, u64 ^revision, name tag -> nothing: the time index of tags, newest first
	rangeTagsByTime byte = 0x90
)

// tagFeature declares the commands and key ranges of tags.
var tagFeature = feature{
	commands: []commandSpec{
		command(version1, mayDeleteTag, (*txn).deleteTag, changesRepository, allowedInProxy, endsAsDeleted),
	},
	ranges: []keyRange{
		{rangeTag, "tag", restoreKeep},
		{rangeTagged, "tagged", restoreKeep},
		{rangeTombstone, "tombstone", restoreRewrite},
		{rangeTagsByTime, "recent", restoreKeep},
	},
}

func mayDeleteTag(t accounts, c *metav1.DeleteTag) error {
	return t.may(t.deleteVerb(c.GetForEver()), c.GetRepository(), c.GetTag())
}

func (r *rows) tag(repository, tag string) *metav1.Tag {
	return lookup[metav1.Tag](r, tagKey(r.key[:0], repository, tag))
}

// tagsOf returns at most n tags that point to a manifest, or all of them if n is negative.
func (r *rows) tagsOf(repository string, d Digest, n int) (out []string) {
	if n == 0 {
		return nil
	}
	prefix := inRepository(nil, rangeTagged, repository, d)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		name, _ := cutName(k[len(prefix):])
		out = append(out, name)
		return len(out) != n
	})
	return out
}

// checkCondition checks the caller's precondition on a tag (META-6).
func (t *txn) checkCondition(repository, tag string, c *metav1.TagCondition) error {
	if !c.GetAbsent() && len(c.GetDigest()) == 0 {
		return nil
	}
	row := t.tag(repository, tag)
	current := Digest(row.GetDigest())
	if (c.GetAbsent() && row == nil) || (!c.GetAbsent() && bytes.Equal(c.GetDigest(), row.GetDigest())) {
		return nil
	}
	e := Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_TAG, "tag %s: is %s now", tag, digestOrAbsent(current))
	e.Current = current.String()
	return e
}

func digestOrAbsent(d Digest) string {
	if d == "" {
		return "not there"
	}
	return d.String()
}

// setTag points a tag at a manifest of the repository. Every tag move goes through it, so that tag protections and
// admission rules always apply (META-10, META-18).
func (t *txn) setTag(repository, tag string, d Digest) error {
	if err := t.guard(repository).SetTag(tag, d); err != nil {
		return err
	}
	old := t.tag(repository, tag)
	if t.correctPushTime(repository, tag, old, d) {
		return nil
	}
	before := Digest(old.GetDigest())
	if before != d {
		t.recordMove(repository, tag, d)
	}
	if old == nil {
		t.count(repository, counterDelta{tags: 1})
		t.recordNewTag(repository, tag)
	} else if before != d {
		t.del(taggedKey(nil, repository, before, tag))
		t.startGrace(repository, before)
	}
	row := t.trash().nextValue(repository, tag, old, d)
	row.PushTime = t.pushTime(repository, tag, old, d)
	t.replaceTag(repository, tag, old, row)
	t.inheritProtections(repository, tag, d)
	t.recordTagPush(repository, tag, row)
	t.putEmpty(taggedKey(nil, repository, d, tag))
	t.event(&metav1.Event{Action: metav1.Action_ACTION_PUT_TAG, Repository: repository, Tag: tag, Before: before.Bytes(), After: d.Bytes()})
	return nil
}

func (t *txn) deleteTag(c *metav1.DeleteTag) (*metav1.Result, error) {
	repository, tag := c.GetRepository(), c.GetTag()
	if err := t.checkWritable(repository); err != nil {
		return nil, err
	}
	if err := checkName(metav1.Noun_NOUN_TAG, "tag", tag); err != nil {
		return nil, err
	}
	row := t.tag(repository, tag)
	if row == nil {
		return nil, noTag(repository, tag)
	}
	if err := t.checkSeen(repository, tag, "", c.GetSeen()); err != nil {
		return nil, err
	}
	if err := t.checkCondition(repository, tag, c.GetCondition()); err != nil {
		return nil, err
	}
	if err := t.dropTag(repository, tag, Digest(row.GetDigest())); err != nil {
		return nil, err
	}
	t.startGrace(repository, Digest(row.GetDigest()))
	if t.cause.GetForEver() {
		t.scheduleDeletion(repository, Digest(row.GetDigest()))
	}
	return nil, nil
}

// dropTag deletes an existing tag. Every tag deletion goes through it, so that tag protections always apply (META-10).
func (t *txn) dropTag(repository, tag string, d Digest) error {
	old := t.tag(repository, tag)
	deletion := t.provenance(old)
	withRepository := t.repository(repository).GetDeleting() // all tags were checked when the deletion began
	if !withRepository {
		if err := t.guard(repository).DropTag(tag); err != nil {
			return err
		}
	}
	t.putTombstone(repository, tag, d)
	t.trash().endTag(repository, tag)
	t.replaceTag(repository, tag, old, nil)
	t.del(taggedKey(nil, repository, d, tag))
	t.count(repository, counterDelta{tags: -1})
	t.recordDeletion(repository, tag, d)
	if !withRepository || t.system.GetVersion() >= version5 {
		t.event(&metav1.Event{
			Action:     metav1.Action_ACTION_DELETE_TAG,
			Repository: repository,
			Tag:        tag,
			Before:     d.Bytes(),
			Provenance: deletion,
		})
	}
	return nil
}

func noTag(repository, tag string) *Error {
	return unknown(metav1.Noun_NOUN_TAG, "tag %s: is not in repository %s", clip(tag), clip(repository))
}

// Tag returns a tag, or KIND_UNKNOWN.
func (v *View) Tag(repository, tag string) (*metav1.Tag, error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_TAG); err != nil {
		return nil, err
	}
	row := v.arrivedTag(v.arrivals, repository, tag, v.tag(repository, tag))
	if v.err == nil && row == nil {
		return nil, noTag(repository, tag)
	}
	return row, v.err
}

// TagItem is a tag with its name.
type TagItem struct {
	Name string
	*metav1.Tag
}

// Tags lists at most n tags of a repository that sort after the given name, in byte order.
func (v *View) Tags(repository, after string, n int) (rows []TagItem, more bool, err error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_REPOSITORY); err != nil {
		return nil, false, err
	}
	prefix := nameKey(nil, rangeTag, repository)
	return list(&v.rows, prefix, afterName(prefix, after), n, func(rest, value []byte) (TagItem, bool) {
		it := TagItem{Tag: &metav1.Tag{}}
		it.Name, _ = cutName(rest)
		return it, v.decode(rest, value, it.Tag)
	})
}

// TagNames is like Tags, but returns only the names. Decoding the rows is most of the cost of a long list.
func (v *View) TagNames(repository, after string, n int) (names []string, more bool, err error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_REPOSITORY); err != nil {
		return nil, false, err
	}
	prefix := nameKey(nil, rangeTag, repository)
	return list(&v.rows, prefix, afterName(prefix, after), n, func(rest, value []byte) (string, bool) {
		name, _ := cutName(rest)
		if v.arrivals == nil {
			return name, true
		}
		row := &metav1.Tag{}
		return name, v.decode(rest, value, row) && v.arrivedTag(v.arrivals, repository, name, row) != nil
	})
}

// TagsOf lists at most n tags that point to a manifest.
func (v *View) TagsOf(repository string, d Digest, n int) ([]string, error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_REPOSITORY); err != nil {
		return nil, err
	}
	out := v.tagsOf(repository, d, n)
	return out, v.err
}
