package standby

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// statWorkers is the number of layers that are looked for concurrently.
	statWorkers = 32
	// relocationPage is the number of imported layers that are changed in one write.
	relocationPage = 5000
)

// Missing describes the layers of a state that the replica lacks.
type Missing struct {
	Layers []*metav1.ReplicaCopy
	// Tags lists the tags that are reverted because of these layers.
	Tags []meta.HeldTag
	// migrated lists further layers, of which the replica has only the copy from before `import migrate`.
	migrated []meta.Digest
	// seen holds the layers that are queued or known to be missing.
	seen map[meta.Digest]bool
}

// Prepare changes a state that was loaded from a backup as a failover would, for a cluster whose primary store is the replica.
// own is that store's name in the metadata. Founding the cluster and Missing.Record must follow.
func Prepare(ctx context.Context, store *kv.Store, replica blobs.Source, own string) (*Missing, error) {
	state, err := meta.Open(store)
	if err != nil {
		return nil, err
	}
	v := state.View()
	m, err := findMissing(ctx, v, replica)
	v.Close()
	if err = errors.Join(err, state.Close()); err != nil {
		return nil, err
	}
	return m, m.prepare(ctx, store, replica, own, false)
}

// findMissing looks for the queued layers in the replica. Some were copied after the last log entry.
func findMissing(ctx context.Context, v *meta.View, replica blobs.Source) (_ *Missing, err error) {
	m, arrivals := &Missing{seen: map[meta.Digest]bool{}}, &meta.Arrivals{Through: v.Index()}
	var after *metav1.ReplicaCopy
	for more := true; more; {
		var page []*metav1.ReplicaCopy
		if page, more, err = v.ReplicaCopies(after, pageSize); err != nil {
			return nil, err
		}
		var layers []meta.AdoptedBlob
		queued := map[meta.Digest]*metav1.ReplicaCopy{}
		for _, c := range page {
			d := meta.Digest(c.GetDigest())
			blob, err := v.StoredBlob(d)
			if err != nil {
				return nil, err
			}
			after = c
			if !blob.GetLost() && blob.GetStore() == c.GetStore() && blob.GetKey() == c.GetKey() {
				if queued[d] == nil {
					layers = append(layers, meta.AdoptedBlob{Digest: d, Blob: blob})
				}
				queued[d], m.seen[d] = c, true
			}
		}
		_, absent, err := lookFor(ctx, replica, layers, replicaKey)
		if err != nil {
			return nil, err
		}
		migrated, absent, err := lookFor(ctx, replica, absent, importedKey)
		if err != nil {
			return nil, err
		}
		m.migrated = append(m.migrated, digestsOf(migrated)...)
		for _, l := range absent {
			m.Layers = append(m.Layers, queued[l.Digest])
			arrivals.AddMissing(queued[l.Digest])
		}
	}
	slices.Sort(m.migrated)
	m.migrated = slices.Compact(m.migrated)
	m.Tags, err = v.HeldTags(arrivals)
	return m, err
}

func replicaKey(l meta.AdoptedBlob) string { return meta.ReplicaKey(l.GetKey()) }

func importedKey(l meta.AdoptedBlob) string { return meta.ImportedKey(l.Digest) }

func digestsOf(layers []meta.AdoptedBlob) (all []meta.Digest) {
	for _, l := range layers {
		all = append(all, l.Digest)
	}
	return all
}

// lookFor separates the layers that the replica has under their key from the others. It reads only objects that are too long.
func lookFor(
	ctx context.Context, replica blobs.Source, layers []meta.AdoptedBlob, key func(meta.AdoptedBlob) string,
) (present, absent []meta.AdoptedBlob, _ error) {
	found := make([]bool, len(layers))
	stats, ctx := errgroup.WithContext(ctx)
	stats.SetLimit(statWorkers)
	for i, l := range layers {
		stats.Go(func() error {
			copied := paced.Layer{Key: key(l), Digest: l.Digest.String(), Size: l.GetSize()}
			size, err := replica.Stat(ctx, copied.Key)
			if errors.Is(err, blobs.ErrNotFound) {
				return nil
			}
			if err != nil {
				return err
			}
			found[i], err = paced.NewReader(0).IsCopy(ctx, replica, copied, size)
			return err
		})
	}
	if err := stats.Wait(); err != nil {
		return nil, nil, fmt.Errorf("look for layers in the replica: %w", err)
	}
	for i, l := range layers {
		if found[i] {
			present = append(present, l)
		} else {
			absent = append(absent, l)
		}
	}
	return present, absent, nil
}

// prepare reverts the tags, and points the imported layers to their copies, so that the new cluster needs no imported store
// (STANDBY-6). If the replica is complete, it has all imported layers that are not queued, and they are not looked for.
func (m *Missing) prepare(ctx context.Context, store *kv.Store, replica blobs.Source, own string, complete bool) error {
	if err := meta.RevertTags(store, m.Tags); err != nil {
		return err
	}
	var stores []meta.Adopted
	err := meta.UseImportedCopies(store, own, func(v *meta.View) (_ []meta.Digest, err error) {
		stores, err = v.AdoptedStores()
		return m.migrated, err
	})
	missing := map[meta.Digest]bool{}
	for _, c := range m.Layers {
		missing[meta.Digest(c.GetDigest())] = true
	}
	for _, imported := range stores {
		for after, more := meta.Digest(""), true; more && err == nil; {
			err = meta.UseImportedCopies(store, own, func(v *meta.View) (_ []meta.Digest, err error) {
				var page []meta.AdoptedBlob
				if page, more, err = v.ServedFrom(imported.Name, after, relocationPage); err != nil || len(page) == 0 {
					return nil, err
				}
				after = page[len(page)-1].Digest
				page = slices.DeleteFunc(page, func(l meta.AdoptedBlob) bool { return missing[l.Digest] })
				if !complete {
					page, _, err = lookFor(ctx, replica, page, importedKey)
				}
				return digestsOf(page), err
			})
		}
	}
	return err
}

// Record marks the layers as lost in the new cluster.
func (m *Missing) Record(into *cluster.Restoration) error {
	var commands []*metav1.Command
	for _, c := range m.Layers {
		mark := &metav1.MarkLost{Digest: c.GetDigest(), Store: c.GetStore(), Key: c.GetKey()}
		commands = append(commands, &metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: mark}})
	}
	for batch := range slices.Chunk(commands, pageSize) {
		if err := into.Record(time.Now(), batch...); err != nil {
			return err
		}
	}
	return nil
}

// RevertedTags returns the tags in the form of a report.
func (m *Missing) RevertedTags() []RevertedTag {
	tags := []RevertedTag{}
	for _, h := range m.Tags {
		tags = append(tags, RevertedTag{h.Repository, h.Tag, h.Pushed.String(), h.Kept.String()})
	}
	return tags
}
