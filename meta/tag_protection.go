package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Guard checks a change in one repository against its tags (META-10). The access rules must allow the caller to change
// each affected tag, and no protection or pin may forbid the change. This is how immutable tags are enforced. Apply and
// previews both use it. Each method returns nil, KIND_DENIED, KIND_TOO_LARGE, or KIND_IMMUTABLE with the protection and
// the tag in Names. A Guard is valid until its View is closed.
type Guard struct {
	access     Access
	rights     policy.Rights
	repository string
}

// Guard returns the Guard of a repository for a caller with the given rights.
func (a Access) Guard(rights policy.Rights, repository string) Guard {
	return Guard{a, rights, repository}
}

func (t *change) guard(repository string) Guard { return t.access().Guard(t.rights, repository) }

func (g Guard) pins() pins { return pins{g.access.r, g.repository, g.access.now} }

// protected reports whether any tag protection matches the repository.
func (g Guard) protected() bool { return len(g.access.rules.Protections(g.repository, "")) > 0 }

// unrestricted reports whether the action is allowed for all tags, so that none needs to be read.
func (g Guard) unrestricted(act policy.Act) bool {
	_, all := g.rights.Grant(policy.Access{Repository: g.repository, Verb: act.Verb()}, policy.AllTags)
	return all && !g.protected() && g.access.r.formerNames(g.repository) == nil
}

// SetTag checks pointing a tag at a manifest of the repository. An empty digest stands for any content that the tag has
// not had.
func (g Guard) SetTag(tag string, d Digest) error { return g.SetTagFrom(g.repository, tag, d) }

// SetTagFrom is like SetTag, for a manifest that has yet to be copied from the repository from.
func (g Guard) SetTagFrom(from, tag string, d Digest) error {
	if err := g.checkPinnedSignatures(from, tag, d); err != nil || g.unrestricted(policy.Move) {
		return err
	}
	r, tombstone := g.access.r, &metav1.Tombstone{}
	// A deleted list has no signature to lose, and a new signature never has the digest of an old one.
	isList := IsSignatureList(tag) && g.access.system.GetVersion() >= version12
	switch row := r.tag(g.repository, tag); {
	case row != nil && Digest(row.GetDigest()) == d:
		return g.check(policy.Create, tag, nil, "")
	case row != nil && g.addsSignature(tag, Digest(row.GetDigest()), from, d),
		row == nil && isList && r.read(tombstoneKey(g.repository, tag), tombstone) && Digest(tombstone.GetDigest()) != d:
		return cmp.Or(g.check(policy.Sign, tag, nil, ""), fromPolicyError(g.rights, g.rights.Unprotected(g.repository, tag, policy.Sign)))
	case row != nil:
		return g.check(policy.Move, tag, nil, "it is "+Digest(row.GetDigest()).String())
	}
	next := &metav1.Tombstone{Digest: d.Bytes(), MediaType: r.manifest(from, d).GetMediaType()}
	switch {
	case r.read(tombstoneKey(g.repository, tag), tombstone) && !sameContent(tombstone, next):
		return g.checkMove(tag, next, fmt.Sprintf("it was %s until it was deleted", Digest(tombstone.GetDigest())))
	case !isList && g.checkInherited(tag, next) != nil:
		return g.check(policy.Move, tag, nil, "it had other content under that former name")
	case SubjectOfTag(tag) != "":
		return g.check(policy.Sign, tag, nil, "")
	}
	return g.check(policy.Create, tag, nil, "")
}

// checkPinnedSignatures rejects a move of cosign's .sig tag that would remove a signature from a pinned image (META-13). A pull-through
// cache follows its upstream.
func (g Guard) checkPinnedSignatures(from, tag string, d Digest) error {
	if !strings.HasSuffix(tag, ".sig") || g.access.system.GetVersion() < version12 {
		return nil
	}
	r, pinned := g.access.r, g.pins().checkImage(true, SubjectOfTag(tag))
	if pinned == nil || d == "" || isCached(r.repository(g.repository)) {
		return nil
	}
	if old := Digest(r.tag(g.repository, tag).GetDigest()); old == "" || old == d || g.addsSignature(tag, old, from, d) {
		return nil
	}
	return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PIN, "tag %s: can only gain signatures, because %v", tag, pinned)
}

// MoveTag checks pointing a tag at different content, whether or not the tag exists now.
func (g Guard) MoveTag(tag string) error { return g.check(policy.Move, tag, nil, "") }

// DropTag checks deleting a tag.
func (g Guard) DropTag(tag string) error {
	return cmp.Or(g.check(policy.Drop, tag, nil, ""), g.pins().checkTag(tag))
}

// DropManifest checks deleting a manifest, against its own tags and those of its enclosing indexes and its subject.
func (g Guard) DropManifest(d Digest) error {
	return cmp.Or(g.check(policy.Drop, "", []Digest{d}, "it needs manifest "+d.String()),
		g.checkFormerTags(d), g.pins().checkImage(true, d))
}

// changeMediaType checks serving a manifest under another media type, which makes it a different image.
func (g Guard) changeMediaType(d Digest) error {
	return g.check(policy.Move, "", []Digest{d}, "it needs manifest "+d.String()+" with the media type that this has now")
}

// dropBlob checks deleting a blob, against the tags of all manifests that reference it.
func (g Guard) dropBlob(d Digest) error {
	users := g.digests(blobRepositoryKey(nil, rangeReference, d, g.repository))
	return cmp.Or(g.check(policy.Drop, "", users, "it needs blob "+d.String()),
		g.checkFormerTags(users...), g.pins().checkImage(true, users...))
}

// DropRepository checks deleting all tags. That is too slow for Apply, so the caller passes the index of this View in
// DeleteRepository.
func (g Guard) DropRepository() error {
	err := g.rights.Judge(policy.Access{Repository: g.repository, Verb: policy.Administer}, "")
	if prefix := nameKey(nil, rangeTag, g.repository); err == nil && g.protected() {
		g.access.r.scan(prefix, nil, func(k, _ []byte) bool {
			tag, _ := cutName(k[len(prefix):])
			err = g.rights.Unprotected(g.repository, tag, policy.Drop)
			return err == nil
		})
	}
	return cmp.Or(g.access.r.err, fromPolicyError(g.rights, err), g.pins().checkUnpinned(""))
}

// checkUnchangedSince returns an error if the result of DropRepository at index may be outdated.
func (g Guard) checkUnchangedSince(index uint64, row *metav1.Repository) error {
	if g.protected() && index < max(row.GetTagged(), g.rulesChanged()) {
		return conflict(metav1.Noun_NOUN_REPOSITORY,
			"repository %s: its tags or the access rules changed concurrently: try again", g.repository)
	}
	return nil
}

// rulesChanged returns the log index of the last change of the access policy or of the repository's project.
func (g Guard) rulesChanged() uint64 {
	rules := g.access.rules
	return max(rules.Policy().GetApplied().GetIndex(), rules.Project(ProjectOf(g.repository)).GetChanged().GetIndex())
}

// maxWalk limits the manifests and tags that one check reads, because all writes wait for it.
const maxWalk = 10_000

// check checks an action on tag, if it is not empty, and on all tags that depend on one of the manifests. Referrers and
// fallback tags are checked against the tags of their subject. reason is appended to the error.
func (g Guard) check(act policy.Act, tag string, manifests []Digest, reason string) error {
	w := guardWalk{Guard: g, act: act, manifests: manifests, reason: reason}
	return w.run(tag, nil)
}

// checkMove checks giving a tag the content next, which a protection from a former name allows if the tag had that content there.
func (g Guard) checkMove(tag string, next *metav1.Tombstone, reason string) error {
	if g.access.system.GetVersion() < version12 {
		next = nil
	}
	w := guardWalk{Guard: g, act: policy.Move, reason: reason}
	return w.run(tag, next)
}

// guardWalk holds the state of one check.
type guardWalk struct {
	Guard
	act policy.Act
	// manifests are those found so far. tags counts the checked tags, excluding fallback tags.
	manifests []Digest
	tags      int
	reason    string
}

// run implements Guard.check. next is the new content of tag, or nil for any other content.
func (w *guardWalk) run(tag string, next *metav1.Tombstone) error {
	if w.unrestricted(w.act) {
		return nil
	}
	err := w.authorize("")
	if err != nil {
		return fromPolicyError(w.rights, err)
	}
	if tag != "" {
		err = w.checkTag(tag, next)
	}
	for i, seen := 0, map[Digest]bool{}; i < len(w.manifests) && err == nil; i++ {
		if d := w.manifests[i]; !seen[d] {
			seen[d], err = true, w.checkManifest(d)
		}
		if err == nil && len(w.manifests)+w.tags > maxWalk {
			return tooLarge(metav1.Noun_NOUN_TAG,
				"more than %d tags and manifests depend on this, too many to check at once: delete them first", maxWalk)
		}
	}
	if subject := SubjectOfTag(tag); err == nil && subject != "" && w.tags == 0 {
		err = w.checkUntagged(tag, subject)
	}
	if err != nil && w.reason != "" {
		err = fmt.Errorf("%w (%s)", err, w.reason)
	}
	return cmp.Or(w.access.r.err, fromPolicyError(w.rights, err))
}

// authorize checks the action against the access rules for a tag, or for the repository if tag is empty.
func (w *guardWalk) authorize(tag string) error {
	return w.rights.Judge(policy.Access{Repository: w.repository, Verb: w.act.Verb()}, tag)
}

func (w *guardWalk) checkTag(tag string, next *metav1.Tombstone) error {
	if w.act == policy.Move {
		if err := w.checkInherited(tag, next); err != nil {
			return err
		}
	}
	subject := SubjectOfTag(tag)
	if subject == "" {
		w.tags++
		return cmp.Or(w.authorize(tag), w.rights.Unprotected(w.repository, tag, w.act))
	}
	w.manifests, w.reason = append(w.manifests, subject), fallbackTagReason(tag)
	if w.act == policy.Sign { // the fallback tag itself is only created
		return nil
	}
	return w.rights.Unprotected(w.repository, tag, w.act)
}

func (w *guardWalk) checkManifest(d Digest) error {
	for _, tag := range w.access.r.tagsOf(w.repository, d, maxWalk) {
		if err := w.checkTag(tag, nil); err != nil {
			return err
		}
	}
	if subject := w.access.r.manifest(w.repository, d).GetSubject(); len(subject) > 0 {
		w.manifests = append(w.manifests, Digest(subject))
		w.reason = d.String() + " is attached to an image, so the rules for that image's tags apply"
	}
	w.manifests = append(w.manifests, w.digests(inRepository(nil, rangeChild, w.repository, d))...)
	return nil
}

// checkUntagged checks the fallback tag of an untagged image, which may later become a release. A caller who may write
// only some tags may sign such an image if they pushed it, and may delete the signatures of an image that no longer
// exists.
func (w *guardWalk) checkUntagged(tag string, subject Digest) error {
	row := w.access.r.manifest(w.repository, subject)
	if row.GetPushed().GetActor() == w.rights.Subject() || (row == nil && w.act == policy.Drop) {
		return nil
	}
	w.reason = "its image has no tag, and was not pushed by you"
	return w.authorize(tag)
}

// digests returns the digests that follow prefix in keys, at most maxWalk+1.
func (g Guard) digests(prefix []byte) (out []Digest) {
	g.access.r.scan(prefix, nil, func(k, _ []byte) bool {
		d, _ := cutDigest(k[len(prefix):])
		out = append(out, d)
		return len(out) <= maxWalk
	})
	return out
}

func fallbackTagReason(tag string) string {
	return tag + " holds signatures or attachments of an image, so the rules for that image's tags apply"
}

func tombstoneKey(repository, tag string) []byte {
	return addName(nameKey(nil, rangeTombstone, repository), tag)
}

// isMoveProtected reports whether a protection forbids moving a tag.
func isMoveProtected(rules *policy.Rules, repository, tag string) bool {
	return slices.ContainsFunc(rules.Protections(repository, tag), func(p *metav1.Protection) bool { return len(p.GetMove()) > 0 })
}

// putTombstone records the digest of a deleted tag if moving the tag is protected. The row outlives the repository.
func (t *change) putTombstone(repository, tag string, d Digest) {
	if isMoveProtected(t.rules, repository, tag) {
		t.put(tombstoneKey(repository, tag), &metav1.Tombstone{Digest: d.Bytes(), MediaType: t.manifest(repository, d).GetMediaType()})
	}
}

// recordNewTag deletes the tombstone of a new tag and records the log index for Guard.checkUnchangedSince.
func (t *change) recordNewTag(repository, tag string) {
	if t.rules.Policy().GetRevision() > 0 && t.has(tombstoneKey(repository, tag)) {
		t.del(tombstoneKey(repository, tag))
	}
	if t.guard(repository).protected() {
		row := t.repository(repository)
		row.Tagged = t.index
		t.put(nameKey(nil, rangeRepository, repository), row)
	}
}
