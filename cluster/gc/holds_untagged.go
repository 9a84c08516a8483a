package gc

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// findUntaggedManifests finds the manifests that no tag keeps: those that gc.untagged would delete after their grace
// period, and those that only they keep, such as the images of an index and the signatures of an image.
func (w *holdCounter) findUntaggedManifests(ctx context.Context) error {
	var at meta.UntaggedCursor
	err := w.forEachView(ctx, func(v *meta.View) (bool, error) {
		if _, err := skipGrace(v); err != nil {
			return false, err
		}
		rows, next, done, _, err := v.Untagged(at, holdsPage, 10*holdsPage)
		for _, m := range rows {
			w.remember(manifestRef{m.Repository, m.Digest}, m.Manifest)
			w.claimed = w.claimed || m.Held
		}
		at = next
		return done || w.truncated, err
	})
	if err != nil {
		return err
	}
	next := 0
	return w.forEachView(ctx, func(v *meta.View) (bool, error) {
		for end := min(next+holdsPage, len(w.found)); next < end; next++ {
			if err := w.follow(v, w.found[next]); err != nil {
				return false, err
			}
		}
		return next == len(w.found), nil
	})
}

// remember keeps only the references of a manifest's row, because annotations may be long and there may be maxUntagged
// rows.
func (w *holdCounter) remember(at manifestRef, row *metav1.Manifest) {
	if w.truncated = len(w.found) >= maxUntagged; w.truncated || w.untagged[at] != nil {
		return
	}
	w.untagged[at] = &metav1.Manifest{
		Blobs: row.GetBlobs(), OptionalBlobs: row.GetOptionalBlobs(), Children: row.GetChildren(), Large: row.GetLarge(),
	}
	w.found = append(w.found, at)
}

// follow remembers the children and referrers of a manifest that nothing else keeps.
func (w *holdCounter) follow(v *meta.View, at manifestRef) error {
	var related []meta.Digest
	for _, child := range w.untagged[at].GetChildren() {
		related = append(related, meta.Digest(child))
	}
	referrers, _, err := v.Referrers(at.repository, at.digest, "", meta.ReferrerCursor{}, maxUsers)
	if err != nil {
		return err
	}
	for _, r := range referrers {
		related = append(related, r.Digest)
	}
	for _, d := range related {
		row, err := v.Manifest(at.repository, d)
		if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			continue
		}
		if err != nil {
			return err
		}
		tags, err := v.TagsOf(at.repository, d, 1)
		if err != nil {
			return err
		}
		untaggedOnly, err := w.onlyUntaggedUse(v, at.repository, d)
		if err != nil {
			return err
		}
		if len(tags) == 0 && untaggedOnly {
			w.remember(manifestRef{at.repository, d}, row)
		}
	}
	return nil
}

// onlyUntaggedUse reports whether all manifests in the repository that reference the layer or manifest d are untagged.
func (w *holdCounter) onlyUntaggedUse(v *meta.View, repository string, d meta.Digest) (bool, error) {
	users, err := v.Users(repository, d, maxUsers)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return true, nil // The repository is being deleted.
	}
	for _, u := range users {
		if u != d && w.untagged[manifestRef{repository, u}] == nil {
			return false, err
		}
	}
	return len(users) < maxUsers, err
}

// countUntagged sums the layers that only the untagged manifests need.
func (w *holdCounter) countUntagged(ctx context.Context) error {
	seen, next := map[meta.Digest]bool{}, 0
	return w.forEachView(ctx, func(v *meta.View) (bool, error) {
		if _, err := skipGrace(v); err != nil {
			return false, err
		}
		system, _ := v.System() // skipGrace has read it without an error.
		for end := min(next+holdsPage/10, len(w.found)); next < end; next++ {
			bytes, err := w.exclusiveBytes(v, w.found[next], seen)
			if err != nil {
				return false, err
			}
			w.add(HeldUntagged, bytes, 0)
			if w.claimed || meta.Window(system, w.found[next].repository, "") > 0 {
				w.sums[HeldUntagged].ToTrash = true
			}
		}
		return next == len(w.found), nil
	})
}

// exclusiveBytes returns the size of the manifest's layers that are not in seen and that neither a tag nor the trash
// needs. Layers that only the trash also needs are counted under HeldTrash.
func (w *holdCounter) exclusiveBytes(v *meta.View, at manifestRef, seen map[meta.Digest]bool) (bytes int64, err error) {
	row := w.untagged[at]
	layers := slices.Concat(row.GetBlobs(), row.GetOptionalBlobs())
	if row.GetLarge() {
		layers = append(layers, at.digest.Bytes())
	}
	for _, packed := range layers {
		d := meta.Digest(packed)
		if seen[d] {
			continue
		}
		seen[d] = true
		blob, err := v.BlobLocation(d)
		if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			continue // The layer is lost, or is optional and absent.
		}
		if err != nil {
			return 0, err
		}
		free, err := w.noTagNeeds(v, d)
		if err != nil {
			return 0, err
		}
		switch held, err := v.History().Holds(d); {
		case err != nil:
			return 0, err
		case free && held:
			w.add(HeldTrash, blob.GetSize(), 0)
		case free:
			bytes += blob.GetSize()
		}
	}
	return bytes, nil
}

// noTagNeeds reports whether no tag in any repository needs the layer.
func (w *holdCounter) noTagNeeds(v *meta.View, d meta.Digest) (bool, error) {
	repositories, err := v.NeededBy(d, maxUsers)
	if err != nil || len(repositories) == maxUsers {
		return false, err
	}
	for _, repository := range repositories {
		if untaggedOnly, err := w.onlyUntaggedUse(v, repository, d); err != nil || !untaggedOnly {
			return false, err
		}
	}
	return true, nil
}
