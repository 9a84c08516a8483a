package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// smallDeletion is the number of layers that may always be deleted without approval, unless they are all the layers.
	smallDeletion = 10
	// multipartAge is the age at which an open multipart upload in the replica is assumed to be abandoned.
	multipartAge = 7 * 24 * time.Hour
	// postponedInterval is how often a sweep is repeated while another copy of the cluster postpones its deletions.
	postponedInterval = 10 * time.Minute
)

// sweep copies the missing backups, deletes the expired ones, and then deletes the layers that only they needed (REPLICA-2).
// It keeps what the primary store can still restore, and the state at the index complete, however old that is.
func (m *maintenance) sweep(ctx context.Context, position backup.CopyPosition, complete uint64) error {
	copyErr := m.copyMissingBackups(ctx, position)
	if copyErr != nil && !errors.Is(copyErr, blobs.ErrNoRoom) { // A full replica needs the deletions.
		return copyErr
	}
	err := m.deleteExpired(ctx, complete)
	m.postponed = errors.Is(err, job.ErrPostponed)
	if m.postponed {
		return copyErr
	}
	return errors.Join(copyErr, err)
}

func (m *maintenance) copyMissingBackups(ctx context.Context, position backup.CopyPosition) error {
	rows, err := m.readBackups(ctx)
	if err != nil {
		return err
	}
	return errors.Join(m.backups.CopySnapshots(ctx, rows), m.backups.CopyOlderLog(ctx, position))
}

func (m *maintenance) deleteExpired(ctx context.Context, limit uint64) error {
	var row *metav1.Replica
	var now int64
	err := m.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
		if index, found, _ := v.OldestRestorable(); found { // The next call returns the error.
			limit = min(limit, index)
		}
		now = v.ClusterTime()
		row, err = v.Replica()
		return err
	})
	if err != nil {
		return err
	}
	keepFor, err := m.keepFor(ctx)
	if err != nil {
		return err
	}
	oldest, err := m.backups.OldestToKeep(ctx, time.Now().Add(-keepFor), limit)
	if err == nil && oldest > 0 { // Object locks end by the wall clock, but that may be wrong.
		oldest, err = m.backups.NewestBefore(ctx, now-int64(keepFor), oldest)
	}
	if err != nil || oldest == 0 {
		return err
	}
	held, err := m.needsApproval(ctx, row.GetApprovedThrough(), oldest)
	if err != nil {
		return err
	}
	m.mu.Lock()
	m.held = held
	m.mu.Unlock()
	if held.Layers > 0 {
		m.cfg.Log.WarnContext(ctx, "nothing is deleted from the replica, because an unusually large share of its layers has expired: "+
			"if that is intended, run `pontoon storage approve-deletions`", "layers", held.Layers, "bytes", held.Bytes)
		return nil
	}
	if err := m.checkMayDelete(ctx); err != nil {
		return err
	}
	var predecessors []string
	for _, o := range m.predecessors {
		predecessors = append(predecessors, o.Cluster)
	}
	if err := m.backups.Expire(ctx, oldest, predecessors); err != nil {
		return err
	}
	return errors.Join(m.eachExpired(ctx, oldest, m.deleteObjects), m.abortMultiparts(ctx, row.GetLeftoverMultiparts()))
}

// checkMayDelete returns nil if this cluster owns both stores (REPLICA-4). It reads the marker again, because a process may
// have been suspended since it last wrote it.
func (m *maintenance) checkMayDelete(ctx context.Context) error {
	_, version, err := m.readOwnMarker(ctx)
	if err == nil {
		err = explainUnsupported(owner.CheckProtection(ctx, m.cfg.Replica.Objects, version))
		if m.requested && errors.Is(err, blobs.ErrNoRoom) { // The test needs room. It passed when the marker was claimed.
			err = nil
		}
	}
	if err == nil {
		err = m.cfg.Owns(ctx)
	}
	if err == nil && m.cfg.MayDelete != nil {
		err = m.cfg.MayDelete(ctx)
	}
	if err == nil {
		err = m.view(ctx, meta.Read{}, checkStartable)
	}
	if err != nil {
		return fmt.Errorf("nothing is deleted: %w", err)
	}
	return nil
}

// readOwnMarker returns the marker and its version if they belong to the term.
func (t *term) readOwnMarker(ctx context.Context) (Marker, string, error) {
	marker, version, err := t.readMarker(ctx, false)
	switch {
	case err != nil:
	case !marker.Owner.Same(owner.OwnershipOf(t.system)):
		err = foreignError(marker)
	case marker.ID != t.id:
		err = errors.New("the replica is not the one that the leader fills: " + checkLeader)
	}
	return marker, version, err
}

// eachExpired calls fn for each page of the objects that no state from the index oldest on needs.
func (m *maintenance) eachExpired(ctx context.Context, oldest uint64, fn func(context.Context, []*metav1.ReplicaDeletion) error) error {
	for after, more := "", true; more; {
		var page, expired []*metav1.ReplicaDeletion
		err := m.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
			page, more, err = v.ReplicaDeletions(after, pageSize)
			return err
		})
		for _, d := range page {
			after = d.GetKey()
			if d.GetIndex() <= oldest {
				expired = append(expired, d)
			}
		}
		if err == nil && len(expired) > 0 {
			err = fn(ctx, expired)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// needsApproval returns the expired layers that are not approved, if they are an unusually large share (REPLICA-3). It
// also counts those that the primary store has not deleted yet, so that a large deletion cannot pass in small parts.
func (m *maintenance) needsApproval(ctx context.Context, approved, oldest uint64) (HeldDeletion, error) {
	due := HeldDeletion{Through: oldest}
	err := m.eachExpired(ctx, oldest, func(_ context.Context, page []*metav1.ReplicaDeletion) error {
		for _, d := range page {
			if d.GetIndex() > approved && !strings.HasPrefix(d.GetKey(), objectname.AuditPrefix) {
				due.Layers, due.Bytes = due.Layers+1, due.Bytes+d.GetSize()
			}
		}
		return nil
	})
	if err != nil || due.Layers == 0 {
		return HeldDeletion{}, err
	}
	layers, bytes, err := m.countLive(ctx)
	exceeds := func(part, rest int64) bool {
		return float64(part)*100 > float64(part+rest)*float64(m.cfg.MaxDeletePercent)
	}
	small := due.Layers <= smallDeletion && layers > 0
	if err != nil || small || (!exceeds(due.Layers, layers) && !exceeds(due.Bytes, bytes)) {
		return HeldDeletion{}, err
	}
	return due, nil
}

// countLive returns the number and size of the live layers in all stores.
func (m *maintenance) countLive(ctx context.Context) (layers, bytes int64, err error) {
	stores, err := m.importedStores(ctx)
	for _, store := range append(stores, m.cfg.PrimaryName) {
		for after, more := "", true; more && err == nil; {
			var page []paced.Layer
			page, more, err = m.readLayers(ctx, store, after)
			for _, l := range page {
				after = l.Key
				if l.Size >= 0 {
					layers, bytes = layers+1, bytes+l.Size
				}
			}
		}
	}
	return layers, bytes, err
}

// deleteObjects deletes from the replica the objects that the primary store has deleted, and then their rows.
func (m *maintenance) deleteObjects(ctx context.Context, page []*metav1.ReplicaDeletion) error {
	cutoff, err := m.auditCutoff(ctx)
	if err != nil {
		return err
	}
	var layers, audit, kept []string
	err = m.view(ctx, meta.Read{}, func(v *meta.View) error {
		for _, d := range page {
			switch known, err := m.isKnown(v, d.GetKey()); {
			case err != nil:
				return err
			case strings.HasPrefix(d.GetKey(), objectname.AuditPrefix) && !auditEndsBefore(d.GetKey(), cutoff):
				kept = append(kept, d.GetKey()) // The retention was raised, or an earlier release has queued the deletion.
			case strings.HasPrefix(d.GetKey(), objectname.AuditPrefix):
				audit = append(audit, d.GetKey())
			case !known:
				layers = append(layers, d.GetKey())
			}
		}
		return nil
	})
	if err != nil || len(layers)+len(audit)+len(kept) == 0 {
		return err
	}
	if err := m.checkMayDelete(ctx); err != nil {
		return err
	}
	if err := errors.Join(m.cfg.Replica.Blobs.Delete(ctx, layers...), m.cfg.Replica.Archive.Delete(ctx, audit...)); err != nil {
		return fmt.Errorf("delete expired objects: %w", err)
	}
	if layers, err = m.withoutLocked(ctx, layers); err != nil {
		return err
	}
	note := &metav1.NoteReplica{Deleted: slices.Concat(layers, audit, kept)}
	// A layer that was imported again in the meantime has the same key, and its copy may just have been deleted.
	err = m.view(ctx, meta.Read{}, func(v *meta.View) error {
		for _, key := range layers {
			blob, err := importedBlob(v, key)
			if err != nil {
				return err
			}
			if blob != nil {
				note.Missing = append(note.Missing, &metav1.ReplicaCopy{Store: blob.GetStore(), Key: blob.GetKey()})
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return m.note(ctx, note)
}

// abortMultiparts aborts the copies that killed nodes have left unfinished, and counts the leftovers among them.
func (m *maintenance) abortMultiparts(ctx context.Context, reported *metav1.Leftovers) error {
	kept := &metav1.Leftovers{}
	for upload, err := range m.cfg.Replica.Blobs.ListMultiparts(ctx, "") {
		if err == nil && m.isOwnKey(upload.Key) && time.Since(upload.Initiated) > multipartAge {
			err = m.abortOrCount(ctx, upload, kept)
		}
		if err != nil {
			return fmt.Errorf("abort unfinished copies: %w", err)
		}
	}
	if kept.GetKeys() == reported.GetKeys() {
		return nil
	}
	return m.note(ctx, &metav1.NoteReplica{LeftoverMultiparts: kept})
}

func (m *maintenance) abortOrCount(ctx context.Context, upload blobs.Multipart, kept *metav1.Leftovers) error {
	var leftover bool
	err := m.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
		_, leftover, err = m.classify(v, upload.Key, upload.Initiated)
		return err
	})
	if err != nil || leftover {
		kept.Keys++
		return err
	}
	return m.cfg.Replica.Blobs.AbortMultipart(ctx, upload.Key, upload.ID)
}
