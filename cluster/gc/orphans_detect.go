package gc

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// epochs returns the key prefixes to search for orphans: the cluster's own epoch and the epochs in forget.
func (c *Collector) epochs(ctx context.Context, forget []string) (all []string, err error) {
	err = c.view(ctx, func(v *meta.View) error {
		system, err := v.System()
		all = []string{system.GetEpoch()}
		return err
	})
	for _, epoch := range forget {
		if !slices.Contains(all, epoch) {
			all = append(all, epoch)
		}
	}
	return all, err
}

func (c *Collector) listObjects(epoch, after string) func(context.Context) iter.Seq2[blobs.Object, error] {
	return func(ctx context.Context) iter.Seq2[blobs.Object, error] {
		return c.cfg.Store.List(ctx, epoch+"/", after)
	}
}

func (c *Collector) listMultiparts(epoch string) func(context.Context) iter.Seq2[blobs.Multipart, error] {
	return func(ctx context.Context) iter.Seq2[blobs.Multipart, error] {
		return c.cfg.Store.ListMultiparts(ctx, epoch+"/")
	}
}

// viewer opens a view, as Collector.view does.
type viewer func(context.Context, func(*meta.View) error) error

// viewInCycle opens a view in which a cycle is running. Only such a view may declare an object an orphan, because the state
// machine otherwise accepts data that was stored before its upload was recorded (GC-1). It fails on a deposed leader whose
// cycle another leader has ended.
func (c *Collector) viewInCycle(ctx context.Context, fn func(*meta.View) error) error {
	return c.view(ctx, func(v *meta.View) error {
		row, err := v.Collection()
		if err != nil {
			return err
		}
		if row.GetRunning() == nil {
			return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_CYCLE, "search for orphans: no cycle is running")
		}
		return fn(v)
	})
}

// findOrphans returns the listed orphans that may be deleted, and the leftovers, which must be kept. Multipart uploads under a key
// that is marked for deletion are left to the sweep phase.
func findOrphans[T blobs.Object | blobs.Multipart](
	ctx context.Context, c *Collector, view viewer, epoch string, listed []T, entry func(string, T) listedEntry,
) (orphans, leftovers []T, err error) {
	cutoff := c.cfg.Now().Add(-c.cfg.OrphanAge)
	err = view(ctx, func(v *meta.View) error {
		for _, item := range listed {
			s := entry(epoch, item)
			orphan, err := c.isOrphan(v, s, cutoff)
			if err != nil {
				return err
			}
			if !orphan {
				continue
			}
			switch leftover, err := c.isLeftover(v, s); {
			case err != nil:
				return err
			case leftover:
				leftovers = append(leftovers, item)
			default:
				orphans = append(orphans, item)
			}
		}
		return nil
	})
	return orphans, leftovers, err
}

func objectEntry(epoch string, o blobs.Object) listedEntry {
	return listedEntry{epoch: epoch, key: o.Key, date: o.Modified}
}

func multipartEntry(epoch string, m blobs.Multipart) listedEntry {
	return listedEntry{epoch: epoch, key: m.Key, date: m.Initiated, multipart: true}
}

// listedEntry is an object or multipart upload that was listed under an epoch's prefix.
type listedEntry struct {
	epoch, key string
	date       time.Time
	multipart  bool
}

// isOrphan reports whether s is an orphan (GC-7): it has a valid key of the epoch, its timestamp is not after cutoff, its
// key has no row, and its upload is not open. A multipart upload under a live key is also an orphan, because the finished
// object does not need it. An entry without a timestamp is treated as new.
func (c *Collector) isOrphan(v *meta.View, s listedEntry, cutoff time.Time) (bool, error) {
	name, _, err := blobs.ParseKey(s.key)
	if err != nil || name.Epoch != s.epoch || s.date.IsZero() || s.date.After(cutoff) {
		return false, nil
	}
	row, err := v.Object(c.cfg.StoreName, s.key)
	switch {
	case err == nil && s.multipart && row.GetLive() != nil && c.region.Name != "": // It may be an unfinished copy.
		blob, err := v.StoredBlob(meta.Digest(row.GetLive().GetDigest()))
		return c.expects(v, blob, s.key), err
	case err == nil:
		return s.multipart && row.GetLive() != nil, nil
	case meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN:
		return false, err
	}
	u, err := v.Upload(name.Upload)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return true, nil
	}
	return err == nil && u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED, err
}
