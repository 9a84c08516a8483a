package gc

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Holder is a kind of hold: a reason why bytes that no tag needs remain in the store.
type Holder string

// The kinds of holds, in the order in which Holds returns them.
const (
	// HeldUntagged covers untagged manifests and the layers that only they need.
	HeldUntagged Holder = "untagged"
	// HeldTrash covers the layers of deleted manifests that can still be restored.
	HeldTrash Holder = "trash"
	// HeldGrace covers layers that no manifest needs, during the grace period in which a manifest may still be pushed.
	HeldGrace Holder = "grace"
	// HeldUpload covers the data of open uploads.
	HeldUpload Holder = "upload"
	// HeldDelay covers keys marked for deletion during the deletion delay, in which clients may still be reading them,
	// and afterwards until the next cycle.
	HeldDelay Holder = "delay"
	// HeldBackup covers keys marked for deletion that a backup needs.
	HeldBackup Holder = "backup"
	// HeldEpoch covers keys marked for deletion that another cluster wrote.
	HeldEpoch Holder = "epoch"
	// HeldLeftover covers orphans that another copy of the cluster may need, in all stores.
	HeldLeftover Holder = "leftover"
	// HeldSnapshot covers the backups themselves.
	HeldSnapshot Holder = "snapshot"
)

var holders = []Holder{HeldUntagged, HeldTrash, HeldGrace, HeldUpload, HeldDelay, HeldBackup, HeldEpoch, HeldLeftover, HeldSnapshot}

// Hold is the amount of data of one kind of hold. Depending on the kind, Count counts manifests, layers, uploads, keys or
// backups.
type Hold struct {
	By           Holder
	Count, Bytes int64
	// Until is the wall-clock time at which the last item expires. It is zero if the items do not expire or the time is
	// unknown.
	Until time.Time
	// ToTrash is true if deleting the items would not free all bytes at once, because the trash would keep some of them.
	ToTrash bool
}

const (
	// holdsTimeout limits how long Holds counts, because a user is waiting for the result.
	holdsTimeout = 5 * time.Second
	// maxUntagged limits the untagged manifests that Holds keeps in memory.
	maxUntagged = 100_000
	// holdsPage is the number of rows that one view returns.
	holdsPage = 1000
	// maxUsers limits how many manifests or repositories that use a layer are checked. A layer with more counts as
	// needed.
	maxUsers = 1000
)

// Holds returns the reasons why bytes that no tag needs remain in the store, with their amounts. partial is true if there
// was too much to count within its limits. Holds runs on any node and changes nothing.
func (c *Collector) Holds(ctx context.Context) (holds []Hold, partial bool, err error) {
	unpaced := *c
	unpaced.limits.pauseFactor = 0 // Pauses would use up holdsTimeout.
	hc := &holdCounter{Collector: &unpaced, sums: map[Holder]*Hold{}, untagged: map[manifestRef]*metav1.Manifest{}}
	counting, cancel := context.WithTimeout(ctx, holdsTimeout)
	defer cancel()
	steps := []func(context.Context) error{
		hc.countBackups,
		hc.countLeftovers,
		hc.countUploads,
		hc.countCondemned,
		hc.countTrash,
		hc.countUnneeded,
		hc.findUntaggedManifests,
		hc.countUntagged,
		hc.findTrashExpiry,
	}
	for _, count := range steps {
		if err = count(counting); err != nil {
			break
		}
	}
	if err != nil && (counting.Err() == nil || ctx.Err() != nil) {
		return nil, false, err
	}
	for _, by := range holders {
		if h := hc.sums[by]; h != nil {
			holds = append(holds, *h)
		}
	}
	return holds, err != nil || hc.truncated, nil
}

// manifestRef identifies a manifest in a repository.
type manifestRef struct {
	repository string
	digest     meta.Digest
}

// holdCounter is the state of one call of Holds.
type holdCounter struct {
	*Collector
	sums map[Holder]*Hold
	// untagged contains the manifests that no tag keeps, and found lists them in the order of discovery. truncated is
	// true if maxUntagged was reached.
	untagged  map[manifestRef]*metav1.Manifest
	found     []manifestRef
	truncated bool
	// inHistory is true if tag history refers to one of the untagged manifests, so that deleting it would move it to the
	// trash.
	inHistory bool
}

// add counts one item that expires after the duration left, or never if left is 0.
func (hc *holdCounter) add(by Holder, bytes int64, left time.Duration) {
	h := hc.sums[by]
	if h == nil {
		h = &Hold{By: by}
		hc.sums[by] = h
	}
	h.Count, h.Bytes = h.Count+1, h.Bytes+bytes
	if end := hc.cfg.Now().Add(left); left > 0 && end.After(h.Until) {
		h.Until = end
	}
}

// forEachView calls page with a new view each time, until page reports that it is done.
func (hc *holdCounter) forEachView(ctx context.Context, page func(*meta.View) (done bool, err error)) error {
	for done := false; !done; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		err := hc.view(ctx, func(v *meta.View) (err error) {
			done, err = page(v)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// countBackups counts the complete backups in the backup location. Keys that only a backup needs are counted by
// countCondemned.
func (hc *holdCounter) countBackups(ctx context.Context) error {
	return hc.forEachView(ctx, func(v *meta.View) (bool, error) {
		rows, err := v.Backups()
		for _, b := range rows {
			if b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE && b.GetPlace() != "file" {
				hc.add(HeldSnapshot, b.GetSize(), 0)
			}
		}
		return true, err
	})
}

func (hc *holdCounter) countUploads(ctx context.Context) error {
	after := ""
	return hc.forEachView(ctx, func(v *meta.View) (bool, error) {
		rows, more, err := v.Uploads(after, holdsPage)
		for _, u := range rows {
			after = u.ID
			left := time.Duration(u.GetExpires() - v.ClusterTime())
			if u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED || left <= 0 {
				continue
			}
			var bytes int64
			for _, p := range u.GetParts() {
				bytes += p.GetSize()
			}
			for _, p := range u.GetPieces() {
				bytes += p.GetSize()
			}
			hc.add(HeldUpload, bytes, left)
		}
		return !more, err
	})
}

func (hc *holdCounter) countCondemned(ctx context.Context) error {
	for at, done := "", false; !done; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		page, err := hc.findCondemned(ctx, at)
		if err != nil {
			return err
		}
		for _, row := range page.rows {
			switch {
			case page.foreign.has(row.Key):
				hc.add(HeldEpoch, row.GetSize(), 0)
			case row.Stay.Backup != "":
				hc.add(HeldBackup, row.GetSize(), 0)
			case row.Stay.Leftover: // countLeftovers has it.
			default:
				hc.add(HeldDelay, row.GetSize(), max(0, time.Duration(row.Stay.Until-page.clock)))
			}
		}
		at, done = page.next, page.done
	}
	return nil
}

// countTrash counts the layers that only manifests in the trash need. countUntagged adds the layers that they share with
// untagged manifests.
func (hc *holdCounter) countTrash(ctx context.Context) error {
	var at meta.Digest
	return hc.forEachView(ctx, func(v *meta.View) (bool, error) {
		sizes, next, err := v.History().HeldBlobs(at, holdsPage)
		for _, size := range sizes {
			hc.add(HeldTrash, size, 0)
		}
		at = next
		return at == "", err
	})
}

// findTrashExpiry finds the time at which the last item in the trash expires. An interrupted scan sets no time, because
// that time could be too early.
func (hc *holdCounter) findTrashExpiry(ctx context.Context) error {
	h := hc.sums[HeldTrash]
	if h == nil {
		return nil
	}
	var at []byte
	var longest int64
	return hc.forEachView(ctx, func(v *meta.View) (bool, error) {
		left, next, err := v.History().HeldFor(at, holdsPage)
		at, longest = next, max(longest, left)
		if err == nil && at == nil && longest > 0 {
			h.Until = hc.cfg.Now().Add(time.Duration(longest))
		}
		return at == nil, err
	})
}

// skipGrace makes v evaluate references as if the current grace period had already passed, and returns that period.
func skipGrace(v *meta.View) (grace int64, err error) {
	system, err := v.System()
	if err != nil {
		return 0, err
	}
	grace = system.GetSettings().GetGrace()
	v.Foresee(grace)
	return grace, nil
}

// countUnneeded counts the layers that no manifest needs, either because none was pushed or because it was deleted.
func (hc *holdCounter) countUnneeded(ctx context.Context) error {
	var at meta.Digest
	return hc.forEachView(ctx, func(v *meta.View) (bool, error) {
		now := v.ClusterTime()
		grace, err := skipGrace(v)
		if err != nil {
			return false, err
		}
		rows, next, done, visited, err := v.Unneeded(at, holdsPage, 10*holdsPage)
		for _, b := range rows {
			hc.add(HeldGrace, b.GetSize(), max(0, time.Duration(b.Why.Since+grace-now)))
		}
		at = next
		return done || visited == 0, err // No rows are visited while old manifests are still being linked.
	})
}
