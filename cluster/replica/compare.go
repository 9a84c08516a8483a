package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// compareInterval is how often the replica is compared with the metadata. A shorter Config.KeepFor shortens it.
	compareInterval = 24 * time.Hour
)

// maintenance holds the periodic steps, which run one after another.
type maintenance struct {
	*term
	// swept and auditCopied are when these steps last succeeded in this term. approved is the approval that the sweep saw.
	swept, auditCopied time.Time
	approved           uint64
	// comparedAt is the log index at which the last comparison of this term began.
	comparedAt uint64
	// requested is true for an operator's command. Its comparison records only the missing layers, which queued counts.
	requested bool
	// postponed is true if the last sweep was not allowed to delete.
	postponed bool
	queued    int
}

// view is like Replica.view, and reports progress.
func (m *maintenance) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	health.Progress(ctx)
	return m.term.view(ctx, read, fn)
}

// index returns the current log index.
func (m *maintenance) index(ctx context.Context) (index uint64, err error) {
	err = m.view(ctx, meta.Read{}, func(v *meta.View) error {
		index = v.Index()
		return nil
	})
	return index, err
}

// Compare lists the replica now, on any node. It copies the missing backups, and queues the missing layers. It returns the index
// that Status.Complete must reach before these layers have been copied, or 0 if there are none.
func (r *Replica) Compare(ctx context.Context) (uint64, error) {
	select {
	case r.comparing <- struct{}{}:
		defer func() { <-r.comparing }()
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	t, err := r.newCommandTerm(ctx)
	if err != nil {
		return 0, err
	}
	m := &maintenance{term: t, requested: true}
	marker, _, err := m.readOwnMarker(ctx)
	if err == nil {
		err = m.compareLayers(ctx, "")
	}
	if err == nil {
		err = errors.Join(m.copyMissingBackups(ctx, marker.Backups), m.copyAuditLog(ctx))
	}
	if err != nil || m.queued == 0 {
		return 0, err
	}
	return m.index(ctx)
}

// run runs the steps that are due.
func (m *maintenance) run(ctx context.Context) error {
	var row *metav1.Replica
	var clock int64
	var collection *metav1.Collection
	err := m.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		clock = v.ClusterTime()
		collection, _ = v.Collection() // The next call returns the error.
		row, err = v.Replica()
		return err
	})
	if err != nil {
		return err
	}
	interval := min(compareInterval, m.cfg.KeepFor)
	switch {
	case m.filled.Load() == 0:
		err = m.compareFirst(ctx)
	case collection.GetLeftoversReleased().GetIndex() > cmp.Or(m.comparedAt, row.GetCompared().GetIndex()):
		m.swept = time.Time{}
		err = m.compareLayers(ctx, "")
	case row.GetComparedThrough() != "", clock-row.GetCompared().GetClusterTime() >= int64(interval):
		err = m.compareLayers(ctx, row.GetComparedThrough())
	}
	if err != nil {
		return fmt.Errorf("compare layers: %w", err)
	}
	position, complete := m.progress()
	if m.postponed {
		interval = min(interval, postponedInterval)
	}
	sweepIsDue := time.Since(m.swept) >= interval || m.approved != row.GetApprovedThrough()
	if complete.Index > 0 && sweepIsDue {
		err = m.sweep(ctx, position, complete.Index)
		if err == nil {
			m.swept, m.approved = time.Now(), row.GetApprovedThrough()
		}
	}
	return errors.Join(err, m.copyAuditLogIfDue(ctx))
}

// compareFirst compares all layers, and then lets Marker.Complete advance.
func (m *maintenance) compareFirst(ctx context.Context) error {
	if err := m.compareLayers(ctx, ""); err != nil {
		return err
	}
	index, err := m.index(ctx)
	m.filled.Store(index)
	return err
}

// compareLayers queues the live layers that the replica lacks, and the deletion of objects that the metadata does not know.
// It starts after the given key of the primary store.
func (m *maintenance) compareLayers(ctx context.Context, after string) error {
	began, err := m.index(ctx)
	if err != nil {
		return err
	}
	leftovers := &metav1.Leftovers{}
	isResumed := after != ""
	for more := true; more; {
		var page []paced.Layer
		var err error
		if page, more, err = m.readLayers(ctx, m.cfg.PrimaryName, after); err != nil {
			return err
		}
		through := "" // The last page extends to the end of the listing.
		if more {
			through = page[len(page)-1].Key
		}
		var kept metav1.Leftovers
		missing, err := m.confirmMissing(ctx, func() ([]string, error) {
			kept.Reset()
			return m.compareListing(ctx, page, after, through, &kept)
		})
		if err == nil {
			err = m.queueMissing(ctx, m.cfg.PrimaryName, missing, through)
		}
		if err != nil {
			return err
		}
		leftovers.Keys += kept.GetKeys()
		leftovers.Bytes += kept.GetBytes()
		after = through
	}
	if err := m.compareImported(ctx); err != nil || m.requested {
		return err
	}
	note := &metav1.NoteReplica{Compared: true}
	if !isResumed {
		m.comparedAt, note.LeftoverObjects = began, leftovers
	}
	return m.note(ctx, note)
}

// readLayers returns a page of the keys of a store. The size is -1 unless the key is live and its layer is not lost.
func (m *maintenance) readLayers(ctx context.Context, store, after string) (page []paced.Layer, more bool, err error) {
	err = m.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		var rows []meta.ObjectItem
		if rows, more, err = v.Objects(store, "", after, pageSize); err != nil {
			return err
		}
		for _, row := range rows {
			l := paced.Layer{Key: row.Key, Size: -1}
			if live := row.GetLive(); live != nil {
				d := meta.Digest(live.GetDigest())
				blob, err := v.StoredBlob(d)
				if err != nil {
					return err
				}
				if !blob.GetLost() {
					l.Digest, l.Size = d.String(), blob.GetSize()
				}
			}
			page = append(page, l)
		}
		return nil
	})
	return page, more, err
}

// compareListing lists the replica's keys in the range (after, through], and returns the layers of page that it lacks. It
// counts the leftovers in the range.
func (m *maintenance) compareListing(
	ctx context.Context, page []paced.Layer, after, through string, leftovers *metav1.Leftovers,
) (missing []string, err error) {
	listedSizes := make(map[string]int64, len(page))
	for _, l := range page {
		listedSizes[l.Key] = -1
	}
	unknown := unknownObjects{term: m.term, leftovers: leftovers}
	for o, err := range m.cfg.Replica.Blobs.List(ctx, "", after) {
		if err != nil {
			return nil, err
		}
		health.Progress(ctx)
		if through != "" && o.Key > through {
			break
		}
		if _, known := listedSizes[o.Key]; known {
			listedSizes[o.Key] = o.Size
		} else if !m.requested && m.isOwnKey(o.Key) {
			err = unknown.add(ctx, o)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, l := range page {
		if l.Size < 0 {
			continue
		}
		found, err := m.reader.IsCopy(ctx, m.cfg.Replica.Blobs, l, listedSizes[l.Key])
		if err != nil {
			return nil, err
		}
		if !found {
			missing = append(missing, l.Key)
		}
	}
	return missing, unknown.flush(ctx)
}

// isOwnKey reports whether a key has the epoch of this cluster or of a predecessor. Other objects in the replica are never deleted.
func (t *term) isOwnKey(key string) bool {
	epoch, _, _ := strings.Cut(key, "/")
	return epoch == t.system.GetEpoch() || strings.HasPrefix(key, meta.ImportedKeyPrefix+"sha") ||
		slices.ContainsFunc(t.predecessors, func(o owner.Ownership) bool { return o.Epoch == epoch })
}

// compareImported queues the layers that were imported in place and that the replica lacks. Their keys in the replica have a
// different order, so each is looked up separately.
func (m *maintenance) compareImported(ctx context.Context) error {
	stores, err := m.importedStores(ctx)
	if err != nil {
		return err
	}
	for _, store := range stores {
		for after, more := "", true; more; {
			var page []paced.Layer
			if page, more, err = m.readLayers(ctx, store, after); err != nil {
				return err
			}
			missing, err := m.confirmMissing(ctx, func() ([]string, error) { return m.statImported(ctx, page) })
			if err == nil {
				err = m.queueMissing(ctx, store, missing, "")
			}
			if err != nil {
				return err
			}
			if more {
				after = page[len(page)-1].Key
			}
		}
	}
	return nil
}

func (m *maintenance) statImported(ctx context.Context, page []paced.Layer) (missing []string, err error) {
	for _, l := range page {
		if l.Size < 0 {
			continue
		}
		health.Progress(ctx)
		copied := l
		copied.Key = meta.ReplicaKey(l.Key)
		absent, err := isAbsent(ctx, m.cfg.Replica.Blobs, copied)
		if err != nil {
			return nil, err
		}
		if absent {
			missing = append(missing, l.Key)
		}
	}
	return missing, nil
}

// confirmMissing returns the result of find, without the layers that pushes have queued. Otherwise a layer that was just pushed
// would count as lost from the replica, which withdraws Marker.Complete. It waits while more than a page of them is queued.
func (m *maintenance) confirmMissing(ctx context.Context, find func() ([]string, error)) ([]string, error) {
	if missing, err := find(); err != nil || len(missing) == 0 {
		return nil, err
	}
	var index uint64
	queued := map[string]bool{}
	err := m.waitWhile(ctx, func(v *meta.View) (bool, error) {
		index = cmp.Or(index, v.Index())
		pushed, more, err := v.ReplicaCopies(&metav1.ReplicaCopy{Index: 1}, pageSize)
		clear(queued)
		for _, c := range pushed {
			queued[c.GetKey()] = true
		}
		return more && pushed[len(pushed)-1].GetIndex() <= index, err
	})
	if err != nil {
		return nil, err
	}
	missing, err := find() // A copy may have left the queue since the first call.
	return slices.DeleteFunc(missing, func(key string) bool { return queued[key] }), err
}

// waitWhile polls the local state until condition returns false or an error.
func (m *maintenance) waitWhile(ctx context.Context, condition func(*meta.View) (bool, error)) error {
	for {
		var wait bool
		err := m.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			wait, err = condition(v)
			return err
		})
		if err != nil || !wait {
			return err
		}
		if !pace.Wait(ctx, pollInterval) {
			return context.Cause(ctx)
		}
	}
}

func (m *maintenance) importedStores(ctx context.Context) (names []string, err error) {
	err = m.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		stores, err := v.AdoptedStores()
		for _, s := range stores {
			names = append(names, s.Name)
		}
		return err
	})
	return names, err
}

// queueMissing queues copies, and records that the comparison has finished the keys up to through, unless that is empty. It
// first waits until the queue is short, so that filling a replica does not put every layer into the queue at once.
func (m *maintenance) queueMissing(ctx context.Context, store string, keys []string, through string) error {
	m.queued += len(keys)
	if m.requested {
		through = ""
	}
	if len(keys) == 0 && through == "" {
		return nil
	}
	err := m.waitWhile(ctx, func(v *meta.View) (bool, error) {
		queued, more, err := v.ReplicaCopies(nil, pageSize)
		return len(keys) > 0 && more && queued[len(queued)-1].GetIndex() == 0, err
	})
	if err != nil {
		return err
	}
	note := &metav1.NoteReplica{ComparedThrough: through}
	for _, key := range keys {
		note.Missing = append(note.Missing, &metav1.ReplicaCopy{Store: store, Key: key})
	}
	return m.note(ctx, note)
}

// unknownObjects collects objects of the replica that may be unknown to the metadata, and queues their deletion unless they
// are leftovers.
type unknownObjects struct {
	*term
	objects   []blobs.Object
	leftovers *metav1.Leftovers
}

func (u *unknownObjects) add(ctx context.Context, o blobs.Object) error {
	u.objects = append(u.objects, o)
	if len(u.objects) < pageSize {
		return nil
	}
	return u.flush(ctx)
}

func (u *unknownObjects) flush(ctx context.Context) error {
	if len(u.objects) == 0 {
		return nil
	}
	note := &metav1.NoteReplica{}
	err := u.view(ctx, meta.Read{}, func(v *meta.View) error {
		for _, o := range u.objects {
			switch recorded, leftover, err := u.classify(v, o.Key, o.Modified); {
			case err != nil:
				return err
			case leftover:
				u.leftovers.Keys++
				u.leftovers.Bytes += o.Size
			case !recorded:
				note.Unknown = append(note.Unknown, &metav1.ReplicaDeletion{Key: o.Key, Size: o.Size})
			}
		}
		return nil
	})
	u.objects = u.objects[:0]
	if err != nil || len(note.GetUnknown()) == 0 {
		return err
	}
	return u.note(ctx, note)
}

// classify reports whether the metadata records a key of the replica, and otherwise whether it is a leftover that another copy of
// the cluster may need (GC-11).
func (r *Replica) classify(v *meta.View, key string, written time.Time) (recorded, leftover bool, err error) {
	queued, queueErr := v.AwaitsReplicaDeletion(key)
	known, err := r.isKnown(v, key)
	if err = errors.Join(queueErr, err); err != nil || queued || known {
		return true, false, err
	}
	if strings.HasPrefix(key, objectname.AuditPrefix) { // Segments expire by their age (REPLICA-11).
		return false, false, nil
	}
	collection, _ := v.Collection() // The next call returns the error.
	now := time.Now()
	released, err := v.OrphanRelease(key, cmp.Or(written, now).UnixNano(), now.UnixNano())
	epoch, _, _ := strings.Cut(key, "/")
	return false, released == 0 && !slices.Contains(collection.GetForgotten(), epoch), err
}

// isKnown reports whether the metadata still lists the layer that the replica holds under key.
func (r *Replica) isKnown(v *meta.View, key string) (bool, error) {
	if strings.HasPrefix(key, meta.ImportedKeyPrefix) {
		blob, err := importedBlob(v, key)
		return blob != nil, err
	}
	_, err := v.Object(r.cfg.PrimaryName, key)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return false, nil
	}
	return err == nil, err
}

// importedBlob returns the layer that was imported in place and that the replica holds under key, or nil.
func importedBlob(v *meta.View, key string) (*metav1.Blob, error) {
	name, imported := strings.CutPrefix(key, meta.ImportedKeyPrefix)
	if d, err := meta.ParseDigest(strings.Replace(name, "/", ":", 1)); imported && err == nil {
		if blob, err := v.StoredBlob(d); err != nil || meta.ReplicaKey(blob.GetKey()) == key {
			return blob, err
		}
	}
	return nil, nil
}
