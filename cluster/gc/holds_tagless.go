package gc

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// findTagless finds the manifests that no tag keeps: those that gc.untagged would delete once their grace is over, and what
// only these keep, as an index does its images and an image its signatures.
func (w *weighing) findTagless(ctx context.Context) error {
	var at meta.UntaggedCursor
	err := w.walk(ctx, func(v *meta.View) (bool, error) {
		if _, err := foresee(v); err != nil {
			return false, err
		}
		rows, next, done, _, err := v.Untagged(at, holdsPage, 10*holdsPage)
		for _, m := range rows {
			w.note(manifestAt{m.Repository, m.Digest}, m.Manifest)
			w.claimed = w.claimed || m.Held
		}
		at = next
		return done || w.full, err
	})
	if err != nil {
		return err
	}
	next := 0
	return w.walk(ctx, func(v *meta.View) (bool, error) {
		for end := min(next+holdsPage, len(w.found)); next < end; next++ {
			if err := w.follow(v, w.found[next]); err != nil {
				return false, err
			}
		}
		return next == len(w.found), nil
	})
}

// note remembers of a row what it names: annotations may be long, and there may be untaggedMost of them.
func (w *weighing) note(at manifestAt, row *metav1.Manifest) {
	if w.full = len(w.found) >= untaggedMost; w.full || w.untagged[at] != nil {
		return
	}
	w.untagged[at] = &metav1.Manifest{
		Blobs: row.GetBlobs(), OptionalBlobs: row.GetOptionalBlobs(), Children: row.GetChildren(), Large: row.GetLarge(),
	}
	w.found = append(w.found, at)
}

// follow notes what the manifest names, or is named by, and nothing else keeps.
func (w *weighing) follow(v *meta.View, at manifestAt) error {
	var near []meta.Digest
	for _, child := range w.untagged[at].GetChildren() {
		near = append(near, meta.Digest(child))
	}
	referrers, _, err := v.Referrers(at.repository, at.digest, "", meta.ReferrerCursor{}, usersMost)
	if err != nil {
		return err
	}
	for _, r := range referrers {
		near = append(near, r.Digest)
	}
	for _, d := range near {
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
		alone, err := w.only(v, at.repository, d)
		if err != nil {
			return err
		}
		if len(tags) == 0 && alone {
			w.note(manifestAt{at.repository, d}, row)
		}
	}
	return nil
}

// only says whether all that needs a layer or names a manifest in the repository is without a tag.
func (w *weighing) only(v *meta.View, repository string, d meta.Digest) (bool, error) {
	users, err := v.Users(repository, d, usersMost)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return true, nil // the repository is being deleted
	}
	for _, u := range users {
		if u != d && w.untagged[manifestAt{repository, u}] == nil {
			return false, err
		}
	}
	return len(users) < usersMost, err
}

// weighTagless adds up the layers that only these manifests need.
func (w *weighing) weighTagless(ctx context.Context) error {
	seen, next := map[meta.Digest]bool{}, 0
	return w.walk(ctx, func(v *meta.View) (bool, error) {
		if _, err := foresee(v); err != nil {
			return false, err
		}
		system, _ := v.System() // foresee had it
		for end := min(next+holdsPage/10, len(w.found)); next < end; next++ {
			bytes, err := w.weigh(v, w.found[next], seen)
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

// weigh is the size of the manifest's layers that were not seen before and that neither a tag nor the trash needs.
func (w *weighing) weigh(v *meta.View, at manifestAt, seen map[meta.Digest]bool) (bytes int64, err error) {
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
			continue // lost, or one that may be absent
		}
		if err != nil {
			return 0, err
		}
		free, err := w.free(v, d)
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

// free says whether no tag of any repository needs a layer.
func (w *weighing) free(v *meta.View, d meta.Digest) (bool, error) {
	repositories, err := v.NeededBy(d, usersMost)
	if err != nil || len(repositories) == usersMost {
		return false, err
	}
	for _, repository := range repositories {
		if alone, err := w.only(v, repository, d); err != nil || !alone {
			return false, err
		}
	}
	return true, nil
}
