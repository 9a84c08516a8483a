package meta

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Guard judges what a change in one repository would do to its tags (META-10): rules must allow the caller each tag that is
// touched, and no protection or pin may be against it. Apply asks it, and so do previews. Each method answers nil, KIND_DENIED,
// KIND_TOO_LARGE, or KIND_IMMUTABLE with the protection and the tag as Names. It is valid as long as its View.
type Guard struct {
	access     Access
	rights     policy.Rights
	repository string
}

// Guard answers the guard of a repository for one caller.
func (a Access) Guard(rights policy.Rights, repository string) Guard {
	return Guard{a, rights, repository}
}

func (t *change) guard(repository string) Guard { return t.access().Guard(t.rights, repository) }

func (g Guard) pins() pins { return pins{g.access.r, g.repository, g.access.now} }

// protected says whether any protection matches the repository.
func (g Guard) protected() bool { return len(g.access.rules.Protections(g.repository, "")) > 0 }

// free says whether no tag could stand in the way of an act: then none is looked up.
func (g Guard) free(act policy.Act) bool {
	_, all := g.rights.Grant(policy.Access{Repository: g.repository, Verb: act.Verb()}, policy.AllTags)
	return all && !g.protected()
}

// SetTag judges pointing a tag at a manifest of the repository; an empty digest stands for any other content than it has had.
func (g Guard) SetTag(tag string, d Digest) error { return g.SetTagFrom(g.repository, tag, d) }

// SetTagFrom is SetTag for a manifest that is still to come from a repository.
func (g Guard) SetTagFrom(from, tag string, d Digest) error {
	if g.free(policy.Move) {
		return nil
	}
	r, was := g.access.r, &metav1.Tombstone{}
	switch row := r.tag(g.repository, tag); {
	case row != nil && Digest(row.GetDigest()) == d:
		return g.walk(policy.Create, tag, nil, "")
	case row != nil && g.addsSignature(tag, Digest(row.GetDigest()), from, d):
		return cmp.Or(g.walk(policy.Sign, tag, nil, ""), refused(g.rights, g.rights.Unprotected(g.repository, tag, policy.Sign)))
	case row != nil:
		return g.walk(policy.Move, tag, nil, "it is "+Digest(row.GetDigest()).String())
	case r.read(tombstoneKey(g.repository, tag), was) &&
		(Digest(was.GetDigest()) != d || was.GetMediaType() != r.manifest(from, d).GetMediaType()):
		return g.walk(policy.Move, tag, nil, fmt.Sprintf("it was %s until it was deleted", Digest(was.GetDigest())))
	case SubjectOfTag(tag) != "":
		return g.walk(policy.Sign, tag, nil, "")
	}
	return g.walk(policy.Create, tag, nil, "")
}

// MoveTag judges giving a tag other content, whether or not it is there now.
func (g Guard) MoveTag(tag string) error { return g.walk(policy.Move, tag, nil, "") }

// DropTag judges deleting a tag.
func (g Guard) DropTag(tag string) error {
	return cmp.Or(g.walk(policy.Drop, tag, nil, ""), g.pins().keepTag(tag))
}

// DropManifest judges deleting a manifest, by its tags, those of all indexes above it, and those of its subject.
func (g Guard) DropManifest(d Digest) error {
	return cmp.Or(g.walk(policy.Drop, "", []Digest{d}, "it needs manifest "+d.String()), g.pins().keep(true, d))
}

// retype judges serving the bytes of a manifest under another media type, which makes them another image.
func (g Guard) retype(d Digest) error {
	return g.walk(policy.Move, "", []Digest{d}, "it needs manifest "+d.String()+" with the media type that this has now")
}

// dropBlob judges deleting a blob, by the tags of all manifests that name it.
func (g Guard) dropBlob(d Digest) error {
	users := g.digests(ofBlob(nil, rangeReference, d, g.repository))
	return cmp.Or(g.walk(policy.Drop, "", users, "it needs blob "+d.String()), g.pins().keep(true, users...))
}

// DropRepository judges deleting all tags. That is too much work for Apply: DeleteRepository names the index of this View.
func (g Guard) DropRepository() error {
	err := g.rights.Judge(policy.Access{Repository: g.repository, Verb: policy.Administer}, "")
	if prefix := nameKey(nil, rangeTag, g.repository); err == nil && g.protected() {
		g.access.r.scan(prefix, nil, func(k, _ []byte) bool {
			tag, _ := cutName(k[len(prefix):])
			err = g.rights.Unprotected(g.repository, tag, policy.Drop)
			return err == nil
		})
	}
	return cmp.Or(g.access.r.err, refused(g.rights, err), g.pins().on(""))
}

// judgedAt refuses if what DropRepository saw at an index may have changed since.
func (g Guard) judgedAt(index uint64, row *metav1.Repository) error {
	if g.protected() && index < max(row.GetTagged(), g.access.rules.Policy().GetApplied().GetIndex()) {
		return conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: its tags or the access rules changed concurrently: try again", g.repository)
	}
	return nil
}

// maxWalk bounds the manifests and tags that one judgement looks at: all writes wait for it.
const maxWalk = 10_000

// walk judges an act on a tag, if one is given, and on all tags that need one of the manifests. A referrer and a fallback tag
// lead on to the tags of their subject. why is added to a refusal.
func (g Guard) walk(act policy.Act, tag string, manifests []Digest, why string) error {
	if g.free(act) {
		return nil
	}
	w := &walker{Guard: g, act: act, asked: policy.Access{Repository: g.repository, Verb: act.Verb()}, manifests: manifests, why: why}
	err := g.rights.Judge(w.asked, "")
	if err != nil {
		return refused(g.rights, err)
	}
	if tag != "" {
		err = w.tag(tag)
	}
	for i, seen := 0, map[Digest]bool{}; i < len(w.manifests) && err == nil; i++ {
		if d := w.manifests[i]; !seen[d] {
			seen[d], err = true, w.manifest(d)
		}
		if err == nil && len(w.manifests)+w.tags > maxWalk {
			return tooLarge(metav1.Noun_NOUN_TAG, "more than %d tags and manifests depend on this, too many to check at once: delete them first", maxWalk)
		}
	}
	if subject := SubjectOfTag(tag); err == nil && subject != "" && w.tags == 0 {
		err = w.untagged(tag, subject)
	}
	if err != nil && w.why != "" {
		err = fmt.Errorf("%w (%s)", err, w.why)
	}
	return cmp.Or(g.access.r.err, refused(g.rights, err))
}

// walker is one walk under way.
type walker struct {
	Guard
	act   policy.Act
	asked policy.Access
	// manifests were met so far, and so many tags that are no fallback.
	manifests []Digest
	tags      int
	why       string
}

func (w *walker) tag(tag string) error {
	subject := SubjectOfTag(tag)
	if subject == "" {
		w.tags++
		return cmp.Or(w.rights.Judge(w.asked, tag), w.rights.Unprotected(w.repository, tag, w.act))
	}
	w.manifests, w.why = append(w.manifests, subject), signs(tag)
	if w.act == policy.Sign { // this tag itself is only made
		return nil
	}
	return w.rights.Unprotected(w.repository, tag, w.act)
}

func (w *walker) manifest(d Digest) error {
	for _, tag := range w.access.r.tagsOf(w.repository, d, maxWalk) {
		if err := w.tag(tag); err != nil {
			return err
		}
	}
	if subject := w.access.r.manifest(w.repository, d).GetSubject(); len(subject) > 0 {
		w.manifests, w.why = append(w.manifests, Digest(subject)), d.String()+" is attached to an image, so the rules for that image's tags apply"
	}
	w.manifests = append(w.manifests, w.digests(inRepository(nil, rangeChild, w.repository, d))...)
	return nil
}

// untagged judges the fallback tag of an image that has no tag, and may become a release. Who may write only some tags signs
// such an image if they pushed it, and clears away the signatures of one that is gone.
func (w *walker) untagged(tag string, subject Digest) error {
	row := w.access.r.manifest(w.repository, subject)
	if row.GetPushed().GetActor() == w.rights.Subject() || row == nil && w.act == policy.Drop {
		return nil
	}
	w.why = "its image has no tag, and was not pushed by you"
	return w.rights.Judge(w.asked, tag)
}

// digests are those that follow a prefix in the keys under it, up to one more than a walk takes.
func (g Guard) digests(prefix []byte) (out []Digest) {
	g.access.r.scan(prefix, nil, func(k, _ []byte) bool {
		d, _ := cutDigest(k[len(prefix):])
		out = append(out, d)
		return len(out) <= maxWalk
	})
	return out
}

func signs(tag string) string {
	return tag + " holds signatures or attachments of an image, so the rules for that image's tags apply"
}

func tombstoneKey(repository, tag string) []byte {
	return addName(nameKey(nil, rangeTombstone, repository), tag)
}

// immovable says whether moving a tag is protected.
func immovable(rules *policy.Rules, repository, tag string) bool {
	return slices.ContainsFunc(rules.Protections(repository, tag), func(p *metav1.Protection) bool { return len(p.GetMove()) > 0 })
}

// bury remembers what a deleted tag named, if moving it is protected. The row outlives the repository.
func (t *change) bury(repository, tag string, d Digest) {
	if immovable(t.rules, repository, tag) {
		t.put(tombstoneKey(repository, tag), &metav1.Tombstone{Digest: d.Bytes(), MediaType: t.manifest(repository, d).GetMediaType()})
	}
}

// noteTag tells later guards that a tag was made.
func (t *change) noteTag(repository, tag string) {
	if t.rules.Policy().GetRevision() > 0 && t.has(tombstoneKey(repository, tag)) {
		t.del(tombstoneKey(repository, tag))
	}
	if t.guard(repository).protected() {
		row := t.repository(repository)
		row.Tagged = t.index
		t.put(nameKey(nil, rangeRepository, repository), row)
	}
}
