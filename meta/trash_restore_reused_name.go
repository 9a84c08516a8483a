package meta

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A push to the name of a deleted repository creates a new repository, and the deleted one keeps its own trash. Only a
// user who was an admin of the deleted repository, and still is one, sees that trash or restores from it
// (Access.checkCanSeeDeleted). A restore copies content into the new repository and leaves the trash of the deleted one
// unchanged.

// restoreDeleted applies a RestoreContent whose life is not that of the current repository.
func (t *txn) restoreDeleted(l Life, c *metav1.RestoreContent) error {
	if t.system.GetVersion() < version10 || t.repository(l.Repository) == nil {
		return noDeletedRepository(l.Repository)
	}
	if err := cmp.Or(t.access().checkCanSeeDeleted(identityOf(t.env.GetActor()), t.rights, l), t.checkWritable(l.Repository)); err != nil {
		return err
	}
	t.restoring, t.restoredFrom = true, l
	t.restoreDescription(l)
	return t.applyCopyStep(l.Repository, c.GetManifests(), c.GetTags(), func(d Digest) error {
		if t.held(l, d).GetFetched() && !isCached(t.repository(l.Repository)) { // fetched and pushed content must not mix (META-16)
			return conflict(metav1.Noun_NOUN_PROXY, "repository %s: the deleted repository was a pull-through cache, "+
				"and its images cannot be restored into a repository that takes pushes", l.Repository)
		}
		t.keepFormerTags(l, d)
		return t.restoreManifest(l, d)
	})
}

// Visible reports whether the caller may see the history of a life. former is its row if it is deleted.
func (h History) Visible(id policy.Identity, l Life) (former *metav1.FormerLife, visible bool, err error) {
	if h.v.life(l.Repository) == l && h.active(l.Repository) {
		return nil, true, h.v.err
	}
	rights, err := h.v.Access().Rights(id)
	if err != nil {
		return nil, false, err
	}
	return h.v.formerLife(l), h.v.Access().checkCanSeeDeleted(id, rights, l) == nil, h.v.err
}

// active reports whether a repository exists and is neither being deleted nor being restored.
func (h History) active(repository string) bool {
	row := h.v.repository(repository)
	return row != nil && !row.GetDeleting()
}

// Deleted lists the deleted repositories that had this name, the most recently deleted first. It does not check permissions.
func (h History) Deleted(repository string) (lives []Life, err error) {
	deleted := map[Life]uint64{}
	h.v.scan(livesPrefix(repository), nil, func(k, _ []byte) bool {
		l, _ := cutLife(k[1:])
		lives, deleted[l] = append(lives, l), h.v.formerLife(l).GetDeleted().GetIndex()
		return true
	})
	slices.SortFunc(lives, func(a, b Life) int { return cmp.Compare(deleted[b], deleted[a]) })
	return lives, h.v.err
}

// LastDeleted returns the deleted repository that a restore by name selects: the one that is being restored, or else the most recently
// deleted one, preferably with content in its trash. It returns the zero Life if there is none.
func (h History) LastDeleted(repository string) (Life, error) {
	lives, err := h.Deleted(repository)
	if current := h.v.life(repository); slices.Contains(lives, current) {
		return current, err
	}
	for _, l := range lives {
		if h.v.hasPrefix(l.key(rangeHeld, "")) {
			return l, h.v.err
		}
	}
	return cmp.Or(lives...), h.v.err
}

func livesPrefix(repository string) []byte {
	return append(prefixKey(nil, rangeLife), repository+"@"...)
}

// NameReused reports whether l is deleted and another repository, existing or deleted later, has its name.
func (h History) NameReused(l Life) bool {
	if current := h.v.life(l.Repository); current.Created > 0 {
		return current != l
	}
	return h.v.first(prefixEnd(l.key(rangeLife, "")), prefixEnd(livesPrefix(l.Repository))) != nil
}

// Holding reports whether the trash of a life holds a manifest.
func (h History) Holding(l Life, d Digest) bool { return h.v.has(l.key(rangeHeld, d)) }

// RestoreInto is Restore for a value of a deleted repository whose name an existing repository has. Signature and vulnerability
// policies treat the image as new there, so a tag that they cover is written in a step of its own, which can wait for the
// verification of the image.
func (h History) RestoreInto(v Value, at Point, seen uint64) ([]*metav1.RestoreContent, error) {
	if err := needsVersion(version10, h.v.system); err != nil {
		return nil, err
	}
	steps, err := h.Restore(v, at, seen)
	if err != nil || v.Tag == "" || !h.v.Gated(v.Repository, v.Tag) {
		return steps, err
	}
	last := steps[len(steps)-1]
	tag := &metav1.RestoreContent{Repository: v.Repository, Life: v.Created, Tags: last.Tags[:1:1]}
	last.Tags = last.Tags[1:]
	return append(steps, tag), nil
}
