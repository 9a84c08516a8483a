package meta

import (
	"cmp"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// mayKnow refuses a deleted repository to who was not its admin when it was deleted, or is none now. Who is given a name later
// is not given its past.
func (a Access) mayKnow(id policy.Identity, rights policy.Rights, l Life) error {
	row := a.r.formerLife(l)
	may := row != nil && rights.Allows(policy.Administer, l.Repository)
	if may && row.GetPolicy() != a.rules.Policy().GetRevision() && !rights.Allows(policy.Administer, policy.Everything) {
		then, err := a.Policy(row.GetPolicy())
		may = err == nil && policy.Compile(then).For(id, nil).Allows(policy.Administer, l.Repository)
	}
	if !may {
		return cmp.Or(a.r.err, noLife(l.Repository))
	}
	return nil
}

func noLife(repository string) error {
	return unknown(metav1.Noun_NOUN_REPOSITORY, "repository %s: not found, and not in the trash with you as an admin", clip(repository))
}

// restoreRepository begins or ends the restore of a deleted repository. Doing either twice is doing it once.
func (t *txn) restoreRepository(c *metav1.RestoreRepository) (*metav1.Result, error) {
	l := Life{c.GetRepository(), c.GetLife()}
	row := t.repository(l.Repository)
	if row != nil && t.life(l.Repository) == l && !row.GetDeleting() {
		return nil, nil
	}
	if err := t.access().mayKnow(identityOf(t.env.GetActor()), t.rights, l); err != nil {
		return nil, err
	}
	switch {
	case row != nil && t.life(l.Repository) != l:
		return nil, conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: another repository now has this name", l.Repository)
	case row != nil && !row.GetRestoring(), row == nil && c.GetDone():
		return nil, conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: is being deleted; finish that with `pontoon repo delete %[1]s`, then restore it", l.Repository)
	case row == nil:
		t.ensureRepository(l.Repository)
		row = t.repository(l.Repository)
		row.Created = t.formerLife(l).GetCreated()
	}
	row.Deleting, row.Restoring = !c.GetDone(), !c.GetDone()
	t.put(nameKey(nil, rangeRepository, l.Repository), row)
	if c.GetDone() {
		t.del(l.key(rangeLife, ""))
		t.event(&metav1.Event{Action: metav1.Action_ACTION_RESTORE_REPOSITORY, Repository: l.Repository})
	}
	return nil, nil
}

// restoreContent is a push of what is held: the same rows, rights, protections and quotas (META-4, META-10).
func (t *txn) restoreContent(c *metav1.RestoreContent) (*metav1.Result, error) {
	if err := cmp.Or(bounded("manifests", len(c.GetManifests())), bounded("tags", len(c.GetTags()))); err != nil {
		return nil, err
	}
	l := Life{c.GetRepository(), c.GetLife()}
	row := t.repository(l.Repository)
	if row == nil || t.life(l.Repository) != l {
		return nil, t.restoreDeleted(l, c)
	}
	if err := t.pushable(l.Repository); err != nil && (!row.GetRestoring() || !t.rights.Allows(policy.Administer, l.Repository)) {
		return nil, err
	}
	t.restoring = true
	return nil, t.unload(l.Repository, c.GetManifests(), c.GetTags(), func(d Digest) error { return t.revive(l, d) })
}

func (t *txn) restoreTag(repository string, v *metav1.TagValue) error {
	if err := checkName(metav1.Noun_NOUN_TAG, "tag", v.GetTag()); err != nil {
		return err
	}
	d, row := Digest(v.GetDigest()), t.tag(repository, v.GetTag())
	switch now := Digest(row.GetDigest()); {
	case t.manifest(repository, d) == nil:
		return notHeld(d)
	case now == d && (t.promotedFrom == "" || SubjectOfTag(v.GetTag()) != ""): // a promotion renews the age, which fallback tags lack
		return nil
	case now != d && row.GetRevision() > v.GetRevision():
		e := Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_TAG, "tag %s: was pushed again, and is now %s", v.GetTag(), now)
		e.Current = now.String()
		return e
	}
	return t.setTag(repository, v.GetTag(), d)
}

func notHeld(d Digest) error {
	return unknown(metav1.Noun_NOUN_MANIFEST, "manifest %s: is neither in the repository nor in the trash", d)
}

// revive makes a held manifest live.
func (t *txn) revive(l Life, d Digest) error {
	if t.manifest(l.Repository, d) != nil {
		t.letGo(l.Repository, d) // so that it stays until the next step
		t.trash().back(l.Repository, d)
		return nil
	}
	held := t.held(l, d)
	if held == nil {
		return notHeld(d)
	}
	for _, packed := range held.GetManifest().GetChildren() {
		if child := Digest(packed); child != d && t.has(l.key(rangeHeld, child)) && t.manifest(l.Repository, child) == nil { // also where indexes may be sparse: it would lose its claim
			return conflict(metav1.Noun_NOUN_MANIFEST, "manifest %s: was deleted while its index was being restored; try again", child)
		}
	}
	return t.unpack(l.Repository, d, held, nil, CopyOf(held.GetManifest()))
}

// Restore answers the commands that bring a value back, in order: its image with all platforms, and the signatures and
// attachments of these that went after the moment. Without a moment that is just before the value ended. The tag comes last,
// so it shows nothing that is not whole (META-11). If it is there, it moves only unless it was written after the index seen.
func (h History) Restore(v Value, at Point, seen uint64) ([]*metav1.RestoreContent, error) {
	if !h.Restorable(v) {
		return nil, cmp.Or(h.v.err, error(unknown(metav1.Noun_NOUN_MANIFEST, "its image is no longer in the trash: %s", whyReleased[v.GetRelease()])))
	}
	r := &revival{History: h, Life: v.Life, asked: at, at: cmp.Or(at, Point{Index: v.GetEnded().GetIndex() - 1})}
	r.row = func(d Digest) *metav1.Manifest { return cmp.Or(h.live(v.Life, d), h.v.held(v.Life, d).GetManifest()) }
	for _, step := range r.plan(&metav1.TagValue{Tag: v.Tag, Digest: v.GetDigest(), Revision: seen}, r.attachments) {
		step.Repository, step.Life = v.Repository, v.Created
	}
	return r.steps, h.v.err
}

var whyReleased = map[metav1.Release]string{
	metav1.Release_RELEASE_UNSPECIFIED: "its time in the trash has expired",
	metav1.Release_RELEASE_WINDOW:      "its time in the trash has expired, or trash.keep is 0 for it",
	metav1.Release_RELEASE_QUOTA:       "the project's trash exceeded its quota",
	metav1.Release_RELEASE_EMPTIED:     "it was deleted permanently",
}

// revival finds what comes back with one value.
type revival struct {
	History
	Life
	// at is the moment that was asked for, or else the last of the value.
	asked, at Point
	convoy
}

// attachments adds the referrers and fallback tags of a manifest. One that was deleted before the moment stays deleted.
func (r *revival) attachments(subject Digest) {
	for _, d := range r.v.referrersOf(r.Repository, subject) {
		r.image(d, 0)
	}
	prefix := r.key(rangeAttached, subject)
	r.v.scan(prefix, nil, func(k, _ []byte) bool {
		if d := Digest(k[len(prefix):]); r.at.Before(r.v.held(r.Life, d).GetDropped()) {
			r.image(d, 0)
		}
		return true
	})
	for _, tag := range tagsOfSubject(subject) {
		r.earlier(tag)
		if row := r.v.tag(r.Repository, tag); row != nil {
			r.image(Digest(row.GetDigest()), 0)
			r.tags = append(r.tags, &metav1.TagValue{Tag: tag, Digest: row.GetDigest()})
		} else if d := r.former(tag); d != "" {
			r.image(d, 0)
			r.tags = append(r.tags, &metav1.TagValue{Tag: tag, Digest: d.Bytes()})
		}
	}
}

// earlier adds what a fallback tag had named before, and a run or a deletion has removed after the moment.
func (r *revival) earlier(tag string) {
	for _, v := range r.v.lastValues(r.Life, tag) {
		d := Digest(v.GetDigest())
		if alone := r.v.lastValues(r.Life, "@"+d.String()); len(alone) > 0 && r.at.Before(alone[0].GetEnded()) &&
			(alone[0].GetRun() != 0 || alone[0].GetEnding() == metav1.Ending_ENDING_DELETED) {
			r.image(d, 0)
		}
	}
}

// former answers with what a fallback tag comes back, if it does: its value at the moment that was asked for, and else its last.
func (r *revival) former(tag string) (d Digest) {
	last := true
	r.v.scan(addName(r.key(rangeHistory, ""), tag), nil, func(k, _ []byte) bool {
		v := r.v.formerValue(k)
		// A repository goes in steps, and this tag may have gone before that of its image.
		if !r.at.Before(v.GetEnded()) && (!last || v.GetEnding() != metav1.Ending_ENDING_WITH_REPOSITORY) {
			return false
		}
		if (last || !r.at.Before(v.GetSince())) && r.Restorable(v) {
			d = Digest(v.GetDigest())
		}
		last = false
		return r.asked != Point{}
	})
	return d
}
