package s3

import (
	"context"
	"slices"
	"sync/atomic"
)

// Hidden counts the registry's objects that delete markers hide.
type Hidden struct {
	// Layers counts the layers, and Other the objects of backups and of the audit log, and ownership markers.
	Layers, Other int64
	// Bytes is the size of all of them.
	Bytes int64
}

// ListHidden counts the objects that Undelete would make visible.
func (s *Store) ListHidden(ctx context.Context) (Hidden, error) {
	return s.undelete(ctx, func(version) bool { return false })
}

// Undelete removes the delete markers from the registry's objects, and counts the objects that were hidden. It deletes no
// data, so it can be repeated after an error. Heads and test objects stay deleted.
func (s *Store) Undelete(ctx context.Context) (Hidden, error) {
	return s.undelete(ctx, func(version) bool { return true })
}

// UndeleteData is like Undelete, for a replica that is in use. It leaves ownership markers deleted, because operators delete
// them to release a store.
func (s *Store) UndeleteData(ctx context.Context) (objects int64, err error) {
	if versioned, err := s.usesVersions(ctx); err != nil || !versioned {
		return 0, err
	}
	var removed atomic.Int64
	_, err = s.undelete(ctx, func(v version) bool {
		remove := s.kindOf(v) != mutableObject
		if remove && v.isLatest {
			removed.Add(1)
		}
		return remove
	})
	return removed.Load(), err
}

// undelete counts the hidden objects, and deletes the delete markers for which remove returns true.
func (s *Store) undelete(ctx context.Context, remove func(version) bool) (h Hidden, err error) {
	var hiddenKey string
	for page, err := range s.versionPages(ctx) {
		if err != nil {
			return h, err
		}
		page = slices.DeleteFunc(page, func(v version) bool { return s.kindOf(v) == transientObject })
		for _, v := range page {
			switch {
			case v.isMarker && v.isLatest:
				hiddenKey = v.key
			case v.isMarker || v.key != hiddenKey:
			case s.kindOf(v) == layerObject:
				h.Layers, h.Bytes, hiddenKey = h.Layers+1, h.Bytes+v.size, ""
			default:
				h.Other, h.Bytes, hiddenKey = h.Other+1, h.Bytes+v.size, ""
			}
		}
		err = eachVersion(page, func(v version) error {
			if !v.isMarker || !remove(v) {
				return nil
			}
			return s.deleteVersion(ctx, v)
		})
		if err != nil {
			return h, err
		}
	}
	return h, nil
}
