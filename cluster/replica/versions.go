package replica

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// Versions maintains a replica that may have versioning and object lock. *s3.Store implements it. The store's Delete methods
// must skip locked objects without an error, and must not create delete markers.
type Versions interface {
	// Retention returns how long new objects are locked, or 0.
	Retention(ctx context.Context) (time.Duration, error)
	// UndeleteData removes the delete markers from layers and archived objects, and returns how many were hidden.
	UndeleteData(ctx context.Context) (objects int64, err error)
	// MaintainVersions extends the locks of the needed objects that have less than half of the retention left, and deletes old
	// versions of the marker. It calls needed concurrently.
	MaintainVersions(ctx context.Context, needed func(key string) (bool, error)) error
}

// lockMargin allows for clock differences between the nodes and the replica.
const lockMargin = time.Hour

// protector is the step that removes delete markers and extends locks. It is independent of the comparison, which may wait
// for copies for longer than a lock lasts.
type protector struct {
	*term
	// due is the time of the next pass, and probed is when isDue last listed the snapshot.
	due, probed time.Time
	// snapshot is the newest snapshot that the last pass found. sawBackups is true if a backup had been copied before that pass.
	snapshot   backup.Stored
	sawBackups bool
}

// isDue reports whether a pass is due. It also is if the snapshot has disappeared, which suggests a mass deletion.
func (p *protector) isDue(ctx context.Context, hasBackups bool) (bool, error) {
	if !time.Now().Before(p.due) || (hasBackups && !p.sawBackups) {
		return true, nil
	}
	if p.snapshot.Folder == "" || time.Since(p.probed) < heartbeatInterval {
		return false, nil
	}
	p.probed = time.Now()
	for _, err := range p.cfg.Replica.Archive.List(ctx, p.snapshot.Folder, "") {
		return false, err
	}
	return true, nil
}

// findSnapshot sets p.snapshot.
func (p *protector) findSnapshot(ctx context.Context) error {
	all, err := backup.List(ctx, p.cfg.Replica.Archive, p.system.GetClusterId())
	p.snapshot = backup.Stored{}
	for _, s := range all {
		if s.Complete && s.Incarnation == p.system.GetIncarnation() && s.Index >= p.snapshot.Index {
			p.snapshot = s
		}
	}
	return err
}

func (p *protector) run(ctx context.Context) error {
	versions, began := p.cfg.Replica.Versions, time.Now()
	if versions == nil {
		return nil
	}
	position, _ := p.progress()
	if due, err := p.isDue(ctx, position.Index > 0); !due {
		return err
	}
	health.Allow(ctx, versionsTimeout)
	p.due = began // After an error, the pass is repeated.
	// A missing permission for one task must not prevent the other.
	undeleted, undeleteErr := versions.UndeleteData(ctx)
	if undeleted > 0 && undeleteErr == nil {
		p.cfg.Log.WarnContext(ctx,
			"another program deleted objects from the replica, and they were undeleted: find out who has its credentials",
			"replica", p.cfg.Replica.Location, "objects", undeleted)
	}
	hadSnapshot := p.snapshot.Folder != ""
	expectsSnapshot := hadSnapshot || (position.Index > 0 && !p.sawBackups)
	snapshotErr := p.findSnapshot(ctx)
	retention, err := versions.Retention(ctx)
	if err == nil {
		err = versions.MaintainVersions(ctx, func(key string) (bool, error) { return p.isNeeded(ctx, key) })
	}
	if err = errors.Join(undeleteErr, snapshotErr, err); err != nil {
		return err
	}
	interval := min(compareInterval, p.cfg.KeepFor)
	if retention > 0 {
		interval = min(interval, retention/4)
	}
	if undeleted > 0 { // The deletion may still be running.
		interval = min(interval, time.Minute)
	}
	// isDue cannot detect a deletion that began during this pass if it removed the snapshot, or preceded the first one.
	hasSnapshot := p.snapshot.Folder != ""
	if (expectsSnapshot && !hasSnapshot) || (!hadSnapshot && hasSnapshot) {
		interval = min(interval, heartbeatInterval)
	}
	p.due, p.sawBackups = began.Add(interval), position.Index > 0
	return nil
}

// isNeeded reports whether a restore of the current state needs an object of the replica.
func (p *protector) isNeeded(ctx context.Context, key string) (needed bool, err error) {
	if key == "_objects/"+MarkerName { // No write renews the lock of a pointer.
		return true, nil
	}
	if strings.HasPrefix(key, backup.Prefix) {
		return p.snapshot.Needs(key), nil
	}
	err = p.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		if strings.HasPrefix(key, meta.ImportedKeyPrefix) {
			needed, err = p.isKnown(v, key)
		} else {
			_, needed, err = findLiveLayer(v, p.cfg.PrimaryName, key)
		}
		return err
	})
	return needed, err
}

// keepFor returns how long backups are kept: Config.KeepFor, or until their locks have ended if that is later. Otherwise the
// unlocked objects of a snapshot would be deleted, and the remainder would look complete.
func (r *Replica) keepFor(ctx context.Context) (time.Duration, error) {
	if r.cfg.Replica.Versions == nil {
		return r.cfg.KeepFor, nil
	}
	retention, err := r.cfg.Replica.Versions.Retention(ctx)
	if err != nil || retention == 0 {
		return r.cfg.KeepFor, err
	}
	return max(r.cfg.KeepFor, retention+lockMargin), nil
}

// deleteOldMarkers deletes the old objects of the marker whose locks have ended, once in each compareInterval.
func (t *term) deleteOldMarkers(ctx context.Context) error {
	if time.Since(t.markersDeleted) < compareInterval {
		return nil
	}
	keep, err := t.keepFor(ctx)
	if err != nil {
		return err
	}
	if err := owner.DeleteLeftovers(ctx, t.cfg.Replica.Archive, time.Now().Add(-max(keep, lockMargin))); err != nil {
		return err
	}
	t.markersDeleted = time.Now()
	return nil
}

// withoutLocked returns those of the deleted layers that are gone. The others are locked, and stay queued for the next sweep.
func (r *Replica) withoutLocked(ctx context.Context, deleted []string) (gone []string, err error) {
	if r.cfg.Replica.Versions == nil {
		return deleted, nil
	}
	for _, key := range deleted {
		if _, err := r.cfg.Replica.Blobs.Stat(ctx, key); errors.Is(err, blobs.ErrNotFound) {
			gone = append(gone, key)
		} else if err != nil {
			return nil, fmt.Errorf("check a deletion: %w", err)
		}
	}
	return gone, nil
}
