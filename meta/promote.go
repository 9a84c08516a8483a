package meta

import (
	"bytes"
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// promotionFeature declares the commands of promotions.
var promotionFeature = feature{
	commands: []commandSpec{command(versionOfElsewhere, mayCopy, (*txn).promoteContent, changesRepository, checksQuota)},
}

// promoteContent is a push of what another repository has: the same rows, rights, protections and quotas (META-4, META-10).
func (t *txn) promoteContent(c *metav1.PromoteContent) (*metav1.Result, error) {
	to, from := c.GetRepository(), c.GetFrom()
	if err := cmp.Or(bounded("manifests", len(c.GetManifests())), bounded("tags", len(c.GetTags())), t.pushable(to), t.pushable(from)); err != nil {
		return nil, err
	}
	t.promotedFrom = from
	bring := func(d Digest) error {
		row, old := t.manifest(from, d), t.manifest(to, d)
		if row == nil {
			return noManifest(from, d)
		}
		if old != nil && old.GetMediaType() != row.GetMediaType() {
			if err := t.guard(to).retype(d); err != nil {
				return err
			}
		}
		t.ensureRepository(to)
		t.copyVerdict(from, to, d)
		reports{&t.change}.promoteAttachments(from, to, d)
		copied := cmp.Or(old.GetCopy(), CopyOf(old))
		if old == nil {
			copied = promotedCopy(from, row)
		}
		return t.unpack(to, d, t.pack(from, d, row), old, copied)
	}
	rest := c.GetManifests()
	for _, v := range c.GetTags() { // each right after its manifest: webhooks tell such a pair of events as one push
		n := 1 + slices.IndexFunc(rest, func(d []byte) bool { return bytes.Equal(d, v.GetDigest()) })
		if err := t.unload(to, rest[:n], []*metav1.TagValue{v}, bring); err != nil {
			return nil, err
		}
		rest = rest[n:]
	}
	return nil, t.unload(to, rest, nil, bring)
}

// Promotion is an image on its way to a tag of another repository, or of the same.
type Promotion struct {
	From       string
	Digest     Digest
	Repository string
	Tag        string
	// Replace lets a fallback tag of the target lose entries that the source's lacks.
	Replace bool
}

// Promoted is what a promotion changes.
type Promoted struct {
	// Steps are to be proposed in order. The tag is in the last, and moves only unless it was written after the View.
	Steps []*metav1.PromoteContent
	// Before is what the tag names now; empty if it is not there.
	Before Digest
	// Manifests and AttachedTags count what the target lacks.
	Manifests, AttachedTags int32
}

// Plan finds the image with its platforms, and the referrers and fallback tags of all that comes along. It judges no right.
// A fallback tag whose entries would be lost is KIND_CONFLICT.
func (p Promotion) Plan(v *View) (Promoted, error) {
	if v.manifest(p.From, p.Digest) == nil || v.repository(p.From).GetDeleting() {
		return Promoted{}, cmp.Or(v.err, error(noManifest(p.From, p.Digest)))
	}
	w := &promoting{Promotion: p, v: v, Promoted: Promoted{Before: Digest(v.tag(p.Repository, p.Tag).GetDigest())}}
	w.row = func(d Digest) *metav1.Manifest { return v.manifest(p.From, d) }
	for _, step := range w.plan(&metav1.TagValue{Tag: p.Tag, Digest: p.Digest.Bytes(), Revision: v.Index()}, w.attachments) {
		w.Steps = append(w.Steps, &metav1.PromoteContent{Repository: p.Repository, From: p.From, Manifests: step.GetManifests(), Tags: step.GetTags()})
	}
	for _, d := range w.order {
		if v.manifest(p.Repository, d) == nil {
			w.Manifests++
		}
	}
	return w.Promoted, cmp.Or(v.err, w.err)
}

// promoting is a plan under way.
type promoting struct {
	Promotion
	Promoted
	convoy
	v   *View
	err error
}

func (w *promoting) attachments(subject Digest) {
	for _, d := range w.v.referrersOf(w.From, subject) {
		w.image(d, 0)
	}
	for _, tag := range tagsOfSubject(subject) {
		if d := Digest(w.v.tag(w.From, tag).GetDigest()); d != "" && w.takes(tag, d) {
			w.image(d, 0)
			w.tags = append(w.tags, &metav1.TagValue{Tag: tag, Digest: d.Bytes(), Revision: w.v.Index()})
		}
	}
}

// takes says whether the target's fallback tag is to name d. Such a tag is a list, to which both sides may have added.
func (w *promoting) takes(tag string, d Digest) bool {
	switch there := Digest(w.v.tag(w.Repository, tag).GetDigest()); {
	case there == d:
		return true
	case there == "", w.Replace, w.v.listsAll(d, there):
		w.AttachedTags++
		return true
	case !w.v.listsAll(there, d):
		w.err = conflict(metav1.Noun_NOUN_TAG, "%s:%s has different signatures or attachments than %s has under that tag: "+
			"use --replace-attached to replace them with those of the source", w.Repository, tag, w.From)
	}
	return false
}
