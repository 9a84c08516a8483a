package standby

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// inspectTimeout limits the search for older layers, so that a large registry fails over quickly too (STANDBY-4).
	inspectTimeout = 15 * time.Second
	// maxImages limits Report.Images.
	maxImages = 1000
)

// inspection is a search for the layers of a state that the replica lacks.
type inspection struct {
	*Missing
	view    *meta.View
	replica blobs.Source
	// checked counts the layers that were compared with the replica's listing, and hidden counts those that are only unlisted.
	checked, hidden int
}

// inspect finds the layers of v that the replica lacks, and adds the consequences to report.
func (s *Standby) inspect(ctx context.Context, v *meta.View, report *Report) (*Missing, error) {
	missing, err := findMissing(ctx, v, s.cfg.Layers)
	if err != nil {
		return nil, err
	}
	in := &inspection{Missing: missing, view: v, replica: s.cfg.Layers}
	limited, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	if err := s.findOlder(limited, in); err != nil {
		report.Warnings = append(report.Warnings, fmt.Sprintf("the search for older layers ended after %d layers (%v), "+
			"so other images may lack layers: before a planned failover, %s; after a failover, run `pontoon gc verify`",
			in.checked, err, repairAdvice))
	}
	if in.hidden > 0 {
		report.Warnings = append(report.Warnings,
			fmt.Sprintf("delete markers hide layers (%d): run `pontoon storage undelete --primary` on this node now", in.hidden))
	}
	report.MissingLayers, report.Tags = len(missing.Layers), missing.RevertedTags()
	report.Images, report.MoreImages, err = missing.brokenImages(v)
	return missing, errors.Join(err, ctx.Err())
}

// findOlder adds the missing layers that were not waiting to be copied. It costs about one request for 1,000 layers.
func (s *Standby) findOlder(ctx context.Context, in *inspection) error {
	var failed []meta.AdoptedBlob
	for _, l := range s.unservedLayers() {
		failed = append(failed, l.AdoptedBlob)
	}
	if _, err := in.confirm(ctx, failed); err != nil {
		return err
	}
	err := in.compare(ctx, "", func(after meta.AdoptedBlob) ([]meta.AdoptedBlob, bool, error) {
		return storedLayers(in.view, s.cfg.StoreName, after.GetKey())
	})
	if err != nil {
		return err
	}
	stores, err := in.view.AdoptedStores()
	for i := 0; i < len(stores) && err == nil; i++ {
		err = in.compare(ctx, meta.ImportedKeyPrefix, func(after meta.AdoptedBlob) ([]meta.AdoptedBlob, bool, error) {
			return in.view.ServedFrom(stores[i].Name, after.Digest, pageSize)
		})
	}
	if err != nil {
		return err
	}
	return errors.Join(in.add(s.recheckUnserved(ctx)), ctx.Err())
}

// storedLayers returns the next page of a store's layers, ordered by key.
func storedLayers(v *meta.View, store, after string) (layers []meta.AdoptedBlob, more bool, err error) {
	for more = true; more && len(layers) == 0; {
		var objects []meta.ObjectItem
		if objects, more, err = v.Objects(store, "", after, pageSize); err != nil {
			return nil, false, err
		}
		for _, o := range objects {
			after = o.Key
			if o.GetLive() == nil {
				continue
			}
			d := meta.Digest(o.GetLive().GetDigest())
			blob, err := v.StoredBlob(d)
			if err != nil {
				return nil, false, err
			}
			if !blob.GetLost() && blob.GetKey() == o.Key {
				layers = append(layers, meta.AdoptedBlob{Digest: d, Blob: blob})
			}
		}
	}
	return layers, more, nil
}

// pager returns the layers after the given layer, in the order of their keys in the replica.
type pager func(after meta.AdoptedBlob) (page []meta.AdoptedBlob, more bool, err error)

// compare merges layers with the replica's listing of a prefix.
func (in *inspection) compare(ctx context.Context, prefix string, nextPage pager) error {
	next, stop := iter.Pull2(in.replica.List(ctx, prefix, ""))
	defer stop()
	var last meta.AdoptedBlob
	var listed blobs.Object
	for listing := true; ; {
		page, more, err := nextPage(last)
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		var unlisted, otherSize []meta.AdoptedBlob
		for _, last = range page {
			key := replicaKey(last)
			for listing && listed.Key < key {
				listed, err, listing = next()
				if err != nil {
					return err
				}
			}
			switch {
			case in.seen[last.Digest]:
			case listed.Key != key:
				unlisted = append(unlisted, last)
			case listed.Size != last.GetSize():
				otherSize = append(otherSize, last)
			}
		}
		if _, err := in.confirm(ctx, otherSize); err != nil {
			return err
		}
		present, err := in.confirm(ctx, unlisted)
		if err != nil {
			return err
		}
		in.checked += len(page)
		in.hidden += present
		if !more {
			return nil
		}
	}
}

// confirm looks for each layer, adds the missing layers, and returns the number of the others.
func (in *inspection) confirm(ctx context.Context, suspects []meta.AdoptedBlob) (int, error) {
	present, absent, err := lookFor(ctx, in.replica, suspects, replicaKey)
	if err != nil {
		return 0, err
	}
	return len(present), in.add(absent)
}

// add records older layers as missing, unless they have moved. They revert no tag, because the next push repairs them.
func (in *inspection) add(layers []meta.AdoptedBlob) error {
	for _, l := range layers {
		blob, err := in.view.StoredBlob(l.Digest)
		if err != nil {
			return err
		}
		if !in.seen[l.Digest] && blob.GetKey() == l.GetKey() {
			in.seen[l.Digest] = true
			in.Layers = append(in.Layers, &metav1.ReplicaCopy{Digest: l.Digest.Bytes(), Store: blob.GetStore(), Key: blob.GetKey()})
		}
	}
	return nil
}

// brokenImages returns the sorted names of the images that need a missing layer, except for the reverted tags.
func (m *Missing) brokenImages(v *meta.View) (images []string, more bool, err error) {
	reverted, names := map[string]bool{}, map[string]bool{}
	for _, h := range m.Tags {
		reverted[h.Repository+":"+h.Tag] = true
	}
	for i := 0; i < len(m.Layers) && len(names) <= maxImages; i++ {
		affected, others, err := v.AffectedImages(meta.Digest(m.Layers[i].GetDigest()), maxImages)
		if err != nil {
			return nil, false, err
		}
		more = more || others
		for _, name := range affected {
			if !reverted[name] {
				names[name] = true
			}
		}
	}
	images = slices.AppendSeq([]string{}, maps.Keys(names))
	slices.Sort(images)
	return images[:min(len(images), maxImages)], more || len(images) > maxImages, nil
}
