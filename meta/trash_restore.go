package meta

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// checkCanSeeDeleted returns KIND_UNKNOWN unless the caller was an admin of a deleted repository at its deletion and
// still is one. A user who is granted the name later does not get access to its past.
func (a Access) checkCanSeeDeleted(id policy.Identity, rights policy.Rights, l Life) error {
	row := a.r.formerLife(l)
	allowed := row != nil && rights.Allows(policy.Administer, l.Repository)
	if allowed && !rights.Allows(policy.Administer, policy.Everything) {
		allowed = a.wasAdmin(id, l.Repository, row)
	}
	if !allowed {
		return cmp.Or(a.r.err, noDeletedRepository(l.Repository))
	}
	return nil
}

func noDeletedRepository(repository string) error {
	return unknown(metav1.Noun_NOUN_REPOSITORY, "repository %s: not found, and not in the trash with you as an admin", clip(repository))
}

// restoreRepository begins or completes the restore of a deleted repository. Both steps are idempotent.
func (t *txn) restoreRepository(c *metav1.RestoreRepository) (*metav1.Result, error) {
	l := Life{c.GetRepository(), c.GetLife()}
	row := t.repository(l.Repository)
	if row != nil && t.life(l.Repository) == l && !row.GetDeleting() {
		return nil, nil
	}
	if err := t.access().checkCanSeeDeleted(identityOf(t.env.GetActor()), t.rights, l); err != nil {
		return nil, err
	}
	switch {
	case row != nil && t.life(l.Repository) != l:
		return nil, conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: another repository now has this name", l.Repository)
	case row != nil && !row.GetRestoring(), row == nil && c.GetDone():
		return nil, conflict(metav1.Noun_NOUN_REPOSITORY,
			"repository %s: is being deleted; finish that with `pontoon repo delete %[1]s`, then restore it", l.Repository)
	case row == nil:
		t.restoring = t.system.GetVersion() >= version10 // labels the event of the new repository
		t.ensureRepository(l.Repository)
		row = t.repository(l.Repository)
		row.Created = t.formerLife(l).GetCreated()
		if t.system.GetVersion() >= version11 && t.wasCached(l) {
			row.Kind = metav1.RepositoryKind_REPOSITORY_KIND_PROXY
		}
	}
	row.Deleting, row.Restoring = !c.GetDone(), !c.GetDone()
	t.put(nameKey(nil, rangeRepository, l.Repository), row)
	if c.GetDone() {
		t.restoreAliases(l)
		t.del(l.key(rangeLife, ""))
		t.event(&metav1.Event{Action: metav1.Action_ACTION_RESTORE_REPOSITORY, Repository: l.Repository})
	}
	return nil, nil
}

// wasCached reports whether a pull-through cache had fetched the trash of a repository. One manifest decides for all (META-16).
func (r *rows) wasCached(l Life) bool {
	var held metav1.HeldManifest
	r.scan(l.key(rangeHeld, ""), nil, func(k, value []byte) bool {
		r.decode(k, value, &held)
		return false
	})
	return held.GetFetched()
}

// undoesCacheDeletion reports whether a command only returns to a pull-through cache what a user or retention has deleted from it
// (META-16). A restore cannot move a cached tag, or recreate one that the upstream has withdrawn.
func (t *change) undoesCacheDeletion(c *metav1.Command, repository string) bool {
	l := Life{repository, cmp.Or(c.GetRestoreRepository().GetLife(), c.GetRestoreContent().GetLife())}
	differs := func(v *metav1.TagValue) bool { return !t.isLastCached(l, v.GetTag(), Digest(v.GetDigest())) }
	return l.Created != 0 && t.restoresToCache(t.system, l) && !slices.ContainsFunc(c.GetRestoreContent().GetTags(), differs)
}

// restoresToCache reports whether a pull-through cache has filled both l and the repository that has its name now, if there is one.
func (r *rows) restoresToCache(system *metav1.System, l Life) bool {
	row := r.repository(l.Repository)
	if system.GetVersion() < version12 || (row != nil && !isCached(row)) {
		return false
	}
	return r.life(l.Repository) == l || r.wasCached(l)
}

// isLastCached reports whether d is the last value that a cache has fetched for a tag, and the cache itself has not deleted the tag.
func (r *rows) isLastCached(l Life, tag string, d Digest) bool {
	if row := r.tag(l.Repository, tag); row != nil {
		return Digest(row.GetDigest()) == d
	}
	lives := []Life{r.life(l.Repository)}
	r.scan(livesPrefix(l.Repository), nil, func(k, _ []byte) bool {
		deleted, _ := cutLife(k[1:])
		lives = append(lives, deleted)
		return true
	})
	var last Value
	for _, life := range lives {
		prefix := addName(life.key(rangeHistory, ""), tag)
		if key := r.first(prefix, prefixEnd(prefix)); key != nil && r.formerValue(key).GetEnded().GetIndex() > last.GetEnded().GetIndex() {
			last = r.formerValue(key)
		}
	}
	return Digest(last.GetDigest()) == d && last.GetEnded().GetActor() != Fetcher().GetName()
}

// restoreContent restores manifests and tags from the trash. It writes the same rows as a push, and the same permissions,
// reference checks, tag protections and quotas apply (META-4, META-10).
func (t *txn) restoreContent(c *metav1.RestoreContent) (*metav1.Result, error) {
	if err := cmp.Or(checkLength("manifests", len(c.GetManifests())), checkLength("tags", len(c.GetTags()))); err != nil {
		return nil, err
	}
	l := Life{c.GetRepository(), c.GetLife()}
	row := t.repository(l.Repository)
	if row == nil || t.life(l.Repository) != l {
		return nil, t.restoreDeleted(l, c)
	}
	if err := t.checkWritable(l.Repository); err != nil && (!row.GetRestoring() || !t.rights.Allows(policy.Administer, l.Repository)) {
		return nil, err
	}
	t.restoring = true
	return nil, t.applyCopyStep(l.Repository, c.GetManifests(), c.GetTags(), func(d Digest) error { return t.restoreManifest(l, d) })
}

func (t *txn) restoreTag(repository string, v *metav1.TagValue) error {
	if err := checkName(metav1.Noun_NOUN_TAG, "tag", v.GetTag()); err != nil {
		return err
	}
	d, row := Digest(v.GetDigest()), t.tag(repository, v.GetTag())
	switch current := Digest(row.GetDigest()); {
	case t.manifest(repository, d) == nil:
		return notInTrash(d)
	case current == d && (t.promotedFrom == "" || SubjectOfTag(v.GetTag()) != ""):
		// A promotion renews a tag's age, which fallback tags do not have.
		return nil
	case current != d && row.GetRevision() > v.GetRevision():
		e := Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_TAG, "tag %s: was pushed again, and is now %s", v.GetTag(), current)
		e.Current = current.String()
		return e
	}
	return t.setTag(repository, v.GetTag(), d)
}

func notInTrash(d Digest) error {
	return unknown(metav1.Noun_NOUN_MANIFEST, "manifest %s: is neither in the repository nor in the trash", d)
}

// restoreManifest moves a manifest from the trash back into the repository.
func (t *txn) restoreManifest(l Life, d Digest) error {
	if t.manifest(l.Repository, d) != nil {
		t.startGrace(l.Repository, d) // keeps it until the next step
		t.trash().onManifestWritten(l.Repository, d)
		return nil
	}
	held := t.held(l, d)
	if held == nil {
		return notInTrash(d)
	}
	for _, packed := range held.GetManifest().GetChildren() {
		// This applies even if indexes may be sparse: the child would lose its claim.
		if child := Digest(packed); child != d && t.has(l.key(rangeHeld, child)) && t.manifest(l.Repository, child) == nil {
			return conflict(metav1.Noun_NOUN_MANIFEST, "manifest %s: was deleted while its index was being restored; try again", child)
		}
	}
	t.copyUpstreamDenial(l.key(rangeUpstreamListing, d), inRepository(nil, rangeUpstreamListing, l.Repository, d))
	return t.unpackManifest(l.Repository, d, held, nil, CopyOf(held.GetManifest()))
}

// Restore returns the commands that restore a value, in order. They restore its image with all platforms, and the
// signatures and attachments that were deleted after the point at. The zero Point means just before the value ended. The
// tag is set last, so it never points to an incomplete image (META-11). An existing tag is not moved if it was written
// after the index seen.
func (h History) Restore(v Value, at Point, seen uint64) ([]*metav1.RestoreContent, error) {
	if !h.Restorable(v) {
		gone := unknown(metav1.Noun_NOUN_MANIFEST, "its image is no longer in the trash: %s", releaseReasons[v.GetRelease()])
		return nil, cmp.Or(h.v.err, error(gone))
	}
	r := &restorePlanner{History: h, Life: v.Life, asked: at, at: cmp.Or(at, Point{Index: v.GetEnded().GetIndex() - 1})}
	r.row = func(d Digest) *metav1.Manifest { return cmp.Or(h.live(v.Life, d), h.v.held(v.Life, d).GetManifest()) }
	for _, step := range r.plan(&metav1.TagValue{Tag: v.Tag, Digest: v.GetDigest(), Revision: seen}, r.addAttachments) {
		step.Repository, step.Life = v.Repository, v.Created
	}
	return r.steps, h.v.err
}

var releaseReasons = map[metav1.Release]string{
	metav1.Release_RELEASE_UNSPECIFIED: "its time in the trash has expired",
	metav1.Release_RELEASE_WINDOW:      "its time in the trash has expired, or trash.keep is 0 for it",
	metav1.Release_RELEASE_QUOTA:       "the project's trash exceeded its quota",
	metav1.Release_RELEASE_EMPTIED:     "it was deleted permanently",
}

// restorePlanner collects the content that is restored with one value.
type restorePlanner struct {
	History
	Life
	// asked is the requested point. at is the same or, if none was requested, the last index at which the value was
	// current.
	asked, at Point
	copyPlan
}

// addAttachments adds the referrers and fallback tags of a manifest. Those deleted before the restore point stay deleted.
func (r *restorePlanner) addAttachments(subject Digest) {
	for _, d := range r.v.referrersOf(r.Repository, subject) {
		r.addImage(d, 0)
	}
	prefix := r.key(rangeAttached, subject)
	r.v.scan(prefix, nil, func(k, _ []byte) bool {
		if d := Digest(k[len(prefix):]); r.at.Before(r.v.held(r.Life, d).GetDropped()) {
			r.addImage(d, 0)
		}
		return true
	})
	for _, tag := range tagsOfSubject(subject) {
		r.addFormerSignatures(tag)
		if row := r.v.tag(r.Repository, tag); row != nil {
			r.addImage(Digest(row.GetDigest()), 0)
			r.tags = append(r.tags, &metav1.TagValue{Tag: tag, Digest: row.GetDigest()})
		} else if d := r.valueToRestore(tag); d != "" {
			r.addImage(d, 0)
			r.tags = append(r.tags, &metav1.TagValue{Tag: tag, Digest: d.Bytes()})
		}
	}
}

// addFormerSignatures adds the former values of a fallback tag that retention or a user deleted after the restore point.
func (r *restorePlanner) addFormerSignatures(tag string) {
	for _, v := range r.v.lastValues(r.Life, tag) {
		d := Digest(v.GetDigest())
		if entries := r.v.lastValues(r.Life, "@"+d.String()); len(entries) > 0 && r.at.Before(entries[0].GetEnded()) &&
			(entries[0].GetRun() != 0 || entries[0].GetEnding() == metav1.Ending_ENDING_DELETED) {
			r.addImage(d, 0)
		}
	}
}

// valueToRestore returns the digest to restore for a deleted fallback tag: its value at the requested point, or else its
// last value. It prefers a later list that only adds signatures. It returns "" if the tag is not to be restored.
func (r *restorePlanner) valueToRestore(tag string) (d Digest) {
	last := true
	r.v.scan(addName(r.key(rangeHistory, ""), tag), nil, func(k, _ []byte) bool {
		v := r.v.formerValue(k)
		// A repository is deleted in steps, so this tag may have been deleted before its image's tag.
		if !r.at.Before(v.GetEnded()) && (!last || v.GetEnding() != metav1.Ending_ENDING_WITH_REPOSITORY) {
			return false
		}
		wanted := (last || !r.at.Before(v.GetSince())) && r.Restorable(v)
		if wanted && (d == "" || !IsSignatureList(tag) || !r.HasSignatures(r.Life, d, Digest(v.GetDigest()))) {
			d = Digest(v.GetDigest())
		}
		last = false
		return r.asked != Point{}
	})
	return d
}
