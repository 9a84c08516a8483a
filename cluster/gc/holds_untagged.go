package gc

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// findUntaggedManifests finds the manifests that no tag keeps: those that gc.untagged would delete after their grace
// period, and those that only they keep, such as the images of an index and the signatures of an image.
func (hc *holdCounter) findUntaggedManifests(ctx context.Context) error {
	var at meta.UntaggedCursor
	err := hc.forEachView(ctx, func(v *meta.View) (bool, error) {
		if _, err := skipGrace(v); err != nil {
			return false, err
		}
		rows, next, done, _, err := v.Untagged(at, holdsPage, 10*holdsPage)
		for _, m := range rows {
			hc.remember(manifestRef{m.Repository, m.Digest}, m.Manifest)
			hc.inHistory = hc.inHistory || m.Held
		}
		at = next
		return done || hc.truncated, err
	})
	if err != nil {
		return err
	}
	next := 0
	return hc.forEachView(ctx, func(v *meta.View) (bool, error) {
		for end := min(next+holdsPage, len(hc.found)); next < end; next++ {
			if err := hc.rememberRelated(v, hc.found[next]); err != nil {
				return false, err
			}
		}
		return next == len(hc.found), nil
	})
}

// remember keeps only the references of a manifest's row, because annotations may be long and there may be maxUntagged
// rows.
func (hc *holdCounter) remember(at manifestRef, row *metav1.Manifest) {
	hc.truncated = len(hc.found) >= maxUntagged
	if hc.truncated || hc.untagged[at] != nil {
		return
	}
	hc.untagged[at] = &metav1.Manifest{
		Blobs: row.GetBlobs(), OptionalBlobs: row.GetOptionalBlobs(), Children: row.GetChildren(), Large: row.GetLarge(),
	}
	hc.found = append(hc.found, at)
}

// rememberRelated remembers the children and referrers of a manifest that nothing else keeps.
func (hc *holdCounter) rememberRelated(v *meta.View, at manifestRef) error {
	var related []meta.Digest
	for _, child := range hc.untagged[at].GetChildren() {
		related = append(related, meta.Digest(child))
	}
	referrers, err := v.ReferrerSummaries(at.repository, at.digest, "", maxUsers)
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
		untaggedOnly, err := hc.onlyUntaggedUse(v, at.repository, d)
		if err != nil {
			return err
		}
		if len(tags) == 0 && untaggedOnly {
			hc.remember(manifestRef{at.repository, d}, row)
		}
	}
	return nil
}

// onlyUntaggedUse reports whether all manifests in the repository that reference the layer or manifest d are untagged.
func (hc *holdCounter) onlyUntaggedUse(v *meta.View, repository string, d meta.Digest) (bool, error) {
	users, err := v.Users(repository, d, maxUsers)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return true, nil // The repository is being deleted.
	}
	for _, u := range users {
		if u != d && hc.untagged[manifestRef{repository, u}] == nil {
			return false, err
		}
	}
	return len(users) < maxUsers, err
}

// countUntagged sums the layers that only the untagged manifests need.
func (hc *holdCounter) countUntagged(ctx context.Context) error {
	seen, next := map[meta.Digest]bool{}, 0
	return hc.forEachView(ctx, func(v *meta.View) (bool, error) {
		if _, err := skipGrace(v); err != nil {
			return false, err
		}
		system, _ := v.System() // skipGrace has read it without an error.
		for end := min(next+holdsPage/10, len(hc.found)); next < end; next++ {
			bytes, err := hc.exclusiveBytes(v, hc.found[next], seen)
			if err != nil {
				return false, err
			}
			hc.add(HeldUntagged, bytes, 0)
			if hc.inHistory || meta.Window(system, hc.found[next].repository, "") > 0 {
				hc.sums[HeldUntagged].ToTrash = true
			}
		}
		return next == len(hc.found), nil
	})
}

// exclusiveBytes returns the size of the manifest's layers that are not in seen and that neither a tag nor the trash
// needs. Layers that only the trash also needs are counted under HeldTrash.
func (hc *holdCounter) exclusiveBytes(v *meta.View, at manifestRef, seen map[meta.Digest]bool) (bytes int64, err error) {
	row := hc.untagged[at]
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
		untaggedOnly, err := hc.noTagNeeds(v, d)
		if err != nil {
			return 0, err
		}
		switch inTrash, err := v.History().Holds(d); {
		case err != nil:
			return 0, err
		case untaggedOnly && inTrash:
			hc.add(HeldTrash, blob.GetSize(), 0)
		case untaggedOnly:
			bytes += blob.GetSize()
		}
	}
	return bytes, nil
}

// noTagNeeds reports whether no tag in any repository needs the layer.
func (hc *holdCounter) noTagNeeds(v *meta.View, d meta.Digest) (bool, error) {
	repositories, err := v.NeededBy(d, maxUsers)
	if err != nil || len(repositories) == maxUsers {
		return false, err
	}
	for _, repository := range repositories {
		if untaggedOnly, err := hc.onlyUntaggedUse(v, repository, d); err != nil || !untaggedOnly {
			return false, err
		}
	}
	return true, nil
}
