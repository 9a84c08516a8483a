package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// copyWorkers is the number of objects that are copied concurrently. Each is held in memory twice.
	copyWorkers = 4
	// smallCopyWorkers replaces copyWorkers for audit files of at most smallObject bytes. There are thousands of them, and the round
	// trips to another region limit their rate. Log segments are excluded, because their verification expands them.
	smallCopyWorkers, smallObject = 32, 256 << 10
	// copyBatch is the number of objects that CopyMissing collects, and of log segments after which CopyNewest returns.
	copyBatch = 64
)

// errBadSegment means that a segment is damaged in the first archive, or has just been deleted there, or that object lock
// protects a damaged copy.
var errBadSegment = errors.New("the segment cannot be copied")

// errBadSnapshot is like errBadSegment, for a snapshot.
var errBadSnapshot = errors.New("the backup cannot be copied")

// errUnreadable means that the first archive responds, but does not deliver a file of a backup.
var errUnreadable = errors.New("the original is unreadable")

// Archived describes how far the log is archived. The zero value means that this is unknown.
type Archived struct {
	// Head is the last archived index. The entries after it, up to Through, are only clock ticks.
	Head, Through uint64
	// Time is a time at which Through was the applied index.
	Time time.Time
}

// Archived returns how far this node has archived the log as the leader.
func (k *Keeper) Archived() Archived {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.archived
}

func (k *Keeper) setArchived(a Archived) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.archived = a
}

// Copier copies the backups of one incarnation of a cluster to a second archive, byte for byte and under the same names. It
// verifies each original, and reads each copy back (BACKUP-1).
type Copier struct {
	From, To    blobs.Archive
	ClusterID   string
	Incarnation uint64
	// Keys decrypt the originals for verification. The copies stay encrypted.
	Keys crypt.Keys
	// If skipped is not nil, CopyMissing also skips damaged snapshots and unreadable originals, and records them there.
	skipped *skippedFiles
}

// CopyPosition is the progress of CopyNewest: the second archive can restore every index from Base to Index. The zero value is
// the start.
type CopyPosition struct {
	// Snapshot is the folder of the snapshot at the index Base. Segment is the name of the last log segment that was copied.
	Snapshot string `json:"snapshot,omitempty"`
	Segment  string `json:"segment,omitempty"`
	Base     uint64 `json:"base,omitempty"`
	Index    uint64 `json:"index,omitempty"`
}

// CopyNewest copies the next segments of the log, which is archived up to head. It copies the newest snapshot among rows only
// at the start and to pass a gap, so that the log does not wait for snapshots. It returns the new position, also after an
// error. It sends no request if the position is current.
func (c Copier) CopyNewest(ctx context.Context, rows []meta.BackupItem, head uint64, at CopyPosition) (_ CopyPosition, err error) {
	prefix := folder(c.ClusterID, c.Incarnation)
	if !strings.HasPrefix(at.Snapshot, prefix) {
		at = CopyPosition{}
	} else if at, err = c.copySegments(ctx, head, at); err == nil {
		return at, nil
	}
	own := slices.DeleteFunc(slices.Clone(rows), func(b meta.BackupItem) bool { return !strings.HasPrefix(b.GetName(), prefix) })
	newest := (&backupState{rows: own}).latest()
	if newest == nil || newest.GetIndex() <= at.Index {
		return at, err
	}
	if err := c.copySnapshot(ctx, newest.GetName()); err != nil {
		return at, err
	}
	return c.copySegments(ctx, head, CopyPosition{Snapshot: newest.GetName(), Base: newest.GetIndex(), Index: newest.GetIndex()})
}

// copySegments copies at most copyBatch segments. It copies them in order, so that the copy never ends in a gap.
func (c Copier) copySegments(ctx context.Context, head uint64, at CopyPosition) (CopyPosition, error) {
	if at.Index >= head {
		return at, nil
	}
	var skipped error
	copied := 0
	for o, err := range c.From.List(ctx, logFolder(c.ClusterID, c.Incarnation), at.Segment) {
		if err != nil {
			return at, fmt.Errorf("list the archived log: %w", err)
		}
		p, ok := parseName(o.Key)
		if !ok || p.Last <= at.Index {
			continue
		}
		if p.First > at.Index+1 {
			break
		}
		if err := c.copyObject(ctx, o.Key); errors.Is(err, errBadSegment) {
			skipped = err // Its entries may have been archived again.
			continue
		} else if err != nil {
			return at, err
		}
		at.Segment, at.Index = o.Key, p.Last
		copied++
		if copied == copyBatch {
			return at, nil
		}
	}
	if at.Index >= head {
		return at, nil
	}
	at.Segment = "" // After a change of leader, the missing segment may have an earlier name.
	gap := fmt.Errorf("the archived log has a gap after index %d: to continue from a new backup, run `pontoon backup save`", at.Index)
	return at, errors.Join(gap, skipped)
}

// copySnapshot copies the objects of a snapshot that the second archive lacks. The manifest is copied last, because it marks
// the snapshot as complete.
func (c Copier) copySnapshot(ctx context.Context, folder string) error {
	_, err := c.To.Get(ctx, folder+manifestName)
	if errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt) {
		err = c.verifyOriginal(ctx, folder)
	}
	if err == nil {
		err = c.CopyMissing(ctx, folder, func(name string) bool { return name != folder+manifestName }, nil)
	}
	if err != nil {
		return fmt.Errorf("copy the backup %s: %w", folder, err)
	}
	return c.copyObject(ctx, folder+manifestName)
}

func (c Copier) verifySegment(name string, stored []byte) error {
	plain, err := c.Keys.Decrypt(name, stored)
	if err == nil {
		_, err = decodeSegment(name, plain)
	}
	return err
}

// CopySnapshots copies the complete snapshots among rows that the second archive lacks, the newest first. It skips a
// damaged snapshot if there is a newer one.
func (c Copier) CopySnapshots(ctx context.Context, rows []meta.BackupItem) error {
	stored, err := List(ctx, c.From, c.ClusterID)
	if err != nil {
		return err
	}
	hasNewer := false
	for _, snapshot := range slices.Backward(stored) {
		isLater := snapshot.Incarnation > c.Incarnation // It belongs to a recovered copy, which may be a drill.
		if isLater || !snapshot.Complete || !(&backupState{rows: rows}).isRestorable(snapshot) {
			continue
		}
		err := c.copySnapshot(ctx, snapshot.Folder)
		superseded := hasNewer && errors.Is(err, errBadSnapshot)
		if err != nil && !superseded {
			return err
		}
		hasNewer = true
	}
	return nil
}

// CopyOlderLog copies the log segments before the position that the second archive lacks. It skips damaged ones.
func (c Copier) CopyOlderLog(ctx context.Context, at CopyPosition) error {
	return c.CopyMissing(ctx, Prefix+c.ClusterID+"/", func(name string) bool {
		p, ok := parseName(name)
		return ok && p.First > 0 && (p.Incarnation < c.Incarnation || (p.Incarnation == c.Incarnation && p.Last <= at.Index))
	}, nil)
}

// CopyMissing copies the objects under prefix that match and that the second archive lacks or has with another size. If extra
// is not nil, it is called for each object that only the second archive has.
func (c Copier) CopyMissing(ctx context.Context, prefix string, match func(name string) bool, extra func(blobs.Object) error) error {
	next, stop := iter.Pull2(c.To.List(ctx, prefix, ""))
	defer stop()
	copied, listErr, more := next()
	skipUntil := func(name string) error {
		for ; more && listErr == nil && (name == "" || copied.Key < name); copied, listErr, more = next() {
			if extra == nil {
				continue
			}
			if err := extra(copied); err != nil {
				return err
			}
		}
		return listErr
	}
	var batch []blobs.Object
	for o, err := range c.From.List(ctx, prefix, "") {
		if err == nil {
			err = skipUntil(o.Key)
		}
		if err != nil {
			return fmt.Errorf("compare %s: %w", prefix, err)
		}
		exists := more && copied.Key == o.Key
		if match(o.Key) && (!exists || copied.Size != o.Size) {
			batch = append(batch, o)
		}
		if exists {
			copied, listErr, more = next()
		}
		if len(batch) == copyBatch {
			if err := c.copyObjects(ctx, batch); err != nil {
				return err
			}
			batch = batch[:0]
		}
	}
	return errors.Join(c.copyObjects(ctx, batch), skipUntil(""))
}

func (c Copier) copyObjects(ctx context.Context, objects []blobs.Object) error {
	workers := smallCopyWorkers
	needsMemory := func(o blobs.Object) bool {
		return o.Size > smallObject || !strings.HasPrefix(o.Key, objectname.AuditPrefix)
	}
	if slices.ContainsFunc(objects, needsMemory) {
		workers = copyWorkers
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(workers)
	for _, o := range objects {
		group.Go(func() error {
			err := c.copyObject(ctx, o.Key)
			badSegment := errors.Is(err, errBadSegment) && !errors.Is(err, blobs.ErrNotFound)
			damaged := badSegment || errors.Is(err, errBadSnapshot) || errors.Is(err, errUnreadable)
			if damaged && c.skipped != nil {
				c.skipped.add(o.Key, err)
				return nil
			}
			if errors.Is(err, errBadSegment) {
				return nil
			}
			return err
		})
	}
	return group.Wait()
}

// copyObject copies one object and reads it back. See checkReplaceable for an existing copy that differs.
func (c Copier) copyObject(ctx context.Context, name string) error {
	health.Progress(ctx)
	body, err := c.From.Get(ctx, name)
	p, isBackup := parseName(name)
	if isBackup && blobs.IsUnreadable(err) {
		err = fmt.Errorf("%w: %w", errUnreadable, err)
	}
	if isBackup && p.First > 0 && (err == nil || errors.Is(err, blobs.ErrNotFound)) {
		if err == nil {
			err = c.verifySegment(name, body)
		}
		if err != nil {
			err = fmt.Errorf("%w: %w", errBadSegment, err)
		}
	}
	if err != nil {
		return fmt.Errorf("copy a backup: %w", err)
	}
	stored, err := c.putCopy(ctx, name, body)
	if !errors.Is(err, blobs.ErrExists) {
		return err
	}
	if err := c.checkReplaceable(ctx, name, stored); err != nil {
		return err
	}
	if err := c.To.Delete(ctx, name); err != nil {
		return fmt.Errorf("replace the damaged copy of a backup: %w", err)
	}
	_, err = c.putCopy(ctx, name, body)
	if !errors.Is(err, blobs.ErrExists) {
		return err
	}
	kind := errBadSnapshot
	if p.First > 0 {
		kind = errBadSegment
	}
	return fmt.Errorf("%w: the damaged copy of %s is locked; `pontoon backup save` supersedes it", kind, name)
}

// putCopy creates an object in the second archive. If it exists with other content, putCopy returns that and blobs.ErrExists.
// An unreadable object has no content.
func (c Copier) putCopy(ctx context.Context, name string, body []byte) ([]byte, error) {
	putErr := c.To.Put(ctx, name, body)
	if putErr != nil && !errors.Is(putErr, blobs.ErrExists) {
		return nil, fmt.Errorf("copy a backup: %w", putErr)
	}
	stored, err := c.To.Get(ctx, name)
	switch {
	case putErr != nil && blobs.IsUnreadable(err):
		return nil, putErr
	case err != nil && !errors.Is(err, blobs.ErrCorrupt):
		return nil, fmt.Errorf("read the copy of a backup back: %w", err)
	case bytes.Equal(stored, body):
		return nil, nil
	case putErr == nil:
		return nil, errors.Join(fileError(name, ErrAltered, "its copy differs from what was written"), c.To.Delete(ctx, name))
	}
	return stored, putErr
}

// OldestToKeep returns the index of the oldest snapshot that the second archive must keep, so that it can restore every
// moment since the given time, and the index limit. It returns 0 if nothing may be deleted yet.
func (c Copier) OldestToKeep(ctx context.Context, since time.Time, limit uint64) (index uint64, err error) {
	for o, err := range c.To.List(ctx, fullFolder(c.ClusterID, c.Incarnation), "") {
		if err != nil {
			return 0, fmt.Errorf("list the copied backups: %w", err)
		}
		// The time of the copy is later than that of the snapshot, and can be read without a key.
		if p, ok := parseName(o.Key); ok && p.File == manifestName && p.Index <= limit && o.Modified.Before(since) {
			index = max(index, p.Index)
		}
	}
	return index, nil
}

// NewestBefore returns the index of the newest snapshot in the second archive, up to the index limit, that precedes a cluster time.
// It returns 0 if there is none. A snapshot whose key is gone counts as old enough, because nothing might expire otherwise.
func (c Copier) NewestBefore(ctx context.Context, clusterTime int64, limit uint64) (uint64, error) {
	all, err := List(ctx, c.To, c.ClusterID)
	for _, stored := range slices.Backward(all) {
		if !stored.Complete || stored.Incarnation != c.Incarnation || stored.Index > limit {
			continue
		}
		switch m, err := readStoredManifest(ctx, c.Keys.Archive(c.To), stored.Place); {
		case errors.Is(err, crypt.ErrNoKey), err == nil && m.ClusterTime <= clusterTime:
			return stored.Index, nil
		case err != nil && !IsLost(err) && !blobs.IsUnreadable(err):
			return 0, err
		}
	}
	return 0, err
}

// Expire deletes from the second archive everything that precedes the snapshot at the index oldest: older snapshots and log
// segments, earlier incarnations, and the backups of predecessors, the clusters from which this one was restored.
func (c Copier) Expire(ctx context.Context, oldest uint64, predecessors []string) error {
	expired := func(name string) bool {
		p, ok := parseName(name)
		return ok && (p.ClusterID != c.ClusterID || p.Incarnation < c.Incarnation ||
			(p.Incarnation == c.Incarnation && ((p.First > 0 && p.Last <= oldest) || (p.First == 0 && p.Index < oldest))))
	}
	for _, id := range append(slices.Clone(predecessors), c.ClusterID) {
		// Manifests are deleted first, so that a partly deleted snapshot is not seen as complete.
		err := removeAll(ctx, c.To, Prefix+id+"/", func(name string) bool { return strings.HasSuffix(name, manifestName) && expired(name) })
		if err == nil {
			err = removeAll(ctx, c.To, Prefix+id+"/", expired)
		}
		if err != nil {
			return fmt.Errorf("delete expired backups: %w", err)
		}
	}
	return nil
}
