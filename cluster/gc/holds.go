package gc

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Holder is what keeps bytes in the store that no tag needs.
type Holder string

// All holders, in the order in which Holds answers them.
const (
	// HeldUntagged: manifests without a tag, with the layers that only they need.
	HeldUntagged Holder = "untagged"
	// HeldTrash: layers of deleted manifests that can be restored.
	HeldTrash Holder = "trash"
	// HeldGrace: layers that no manifest needs, for as long as one may still come.
	HeldGrace Holder = "grace"
	// HeldUpload: what open uploads have stored.
	HeldUpload Holder = "upload"
	// HeldDelay: condemned keys, for clients that read them still.
	HeldDelay Holder = "delay"
	// HeldBackup: condemned keys that a backup needs.
	HeldBackup Holder = "backup"
	// HeldEpoch: condemned keys that another cluster wrote.
	HeldEpoch Holder = "epoch"
	// HeldSnapshot: the backups themselves.
	HeldSnapshot Holder = "snapshot"
)

var holders = []Holder{HeldUntagged, HeldTrash, HeldGrace, HeldUpload, HeldDelay, HeldBackup, HeldEpoch, HeldSnapshot}

// Hold is what one holder keeps: so many manifests, layers, uploads, keys or backups.
type Hold struct {
	By           Holder
	Count, Bytes int64
	// Until is when the last of it ends by itself, by the wall clock; zero where it does not, or nobody knows.
	Until time.Time
	// ToTrash says that deleting it does not free all of it: the trash keeps it for a while.
	ToTrash bool
}

const (
	// holdsTime is how long Holds counts at most: somebody waits for it.
	holdsTime = 5 * time.Second
	// untaggedMost bounds the untagged manifests that it remembers.
	untaggedMost = 100_000
	// holdsPage is how many rows one view looks at.
	holdsPage = 1000
	// usersMost is how many users of a layer are asked about. One that has more counts as needed.
	usersMost = 1000
)

// Holds answers what keeps bytes that no tag needs; partial when there was more than it could count in time. It runs on any
// node, and changes nothing.
func (c *Collector) Holds(ctx context.Context) (holds []Hold, partial bool, err error) {
	hurried := *c
	hurried.sizes.rests = 0 // rests would use up holdsTime
	w := &weighing{Collector: &hurried, sums: map[Holder]*Hold{}, untagged: map[manifestAt]*metav1.Manifest{}}
	counting, cancel := context.WithTimeout(ctx, holdsTime)
	defer cancel()
	for _, count := range []func(context.Context) error{w.backups, w.uploads, w.condemned, w.trash, w.unneeded, w.findTagless, w.weighTagless, w.windows} {
		if err = count(counting); err != nil {
			break
		}
	}
	if err != nil && (counting.Err() == nil || ctx.Err() != nil) {
		return nil, false, err
	}
	for _, by := range holders {
		if h := w.sums[by]; h != nil {
			holds = append(holds, *h)
		}
	}
	return holds, err != nil || w.full, nil
}

// manifestAt is a manifest in a repository.
type manifestAt struct {
	repository string
	digest     meta.Digest
}

// weighing is one run of Holds.
type weighing struct {
	*Collector
	sums map[Holder]*Hold
	// untagged are the manifests that no tag keeps, and found the same in the order in which they were found; full: there are more.
	untagged map[manifestAt]*metav1.Manifest
	found    []manifestAt
	full     bool
	// claimed says that history claims one of them.
	claimed bool
}

// add counts one thing, which ends by itself in left, unless that is 0.
func (w *weighing) add(by Holder, bytes int64, left time.Duration) {
	h := w.sums[by]
	if h == nil {
		h = &Hold{By: by}
		w.sums[by] = h
	}
	h.Count, h.Bytes = h.Count+1, h.Bytes+bytes
	if end := w.cfg.Now().Add(left); left > 0 && end.After(h.Until) {
		h.Until = end
	}
}

// walk calls page in one view after another until it is done.
func (w *weighing) walk(ctx context.Context, page func(*meta.View) (done bool, err error)) error {
	for done := false; !done; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		err := w.view(ctx, func(v *meta.View) (err error) {
			done, err = page(v)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// backups counts those in the place of backups; what they alone keep is with the condemned keys.
func (w *weighing) backups(ctx context.Context) error {
	return w.walk(ctx, func(v *meta.View) (bool, error) {
		rows, err := v.Backups()
		for _, b := range rows {
			if b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE && b.GetPlace() != "file" {
				w.add(HeldSnapshot, b.GetSize(), 0)
			}
		}
		return true, err
	})
}

func (w *weighing) uploads(ctx context.Context) error {
	after := ""
	return w.walk(ctx, func(v *meta.View) (bool, error) {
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
			w.add(HeldUpload, bytes, left)
		}
		return !more, err
	})
}

func (w *weighing) condemned(ctx context.Context) error {
	for at, done := "", false; !done; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		page, err := w.findCondemned(ctx, at)
		if err != nil {
			return err
		}
		for _, row := range page.rows {
			switch {
			case page.foreign.has(row.Key):
				w.add(HeldEpoch, row.GetSize(), 0)
			case row.Stay.Backup != "":
				w.add(HeldBackup, row.GetSize(), 0)
			case !row.Stay.IsDue():
				w.add(HeldDelay, row.GetSize(), time.Duration(row.Stay.Until-page.clock))
			}
		}
		at, done = page.next, page.done
	}
	return nil
}

// trash counts the layers that only held manifests need. weighTagless adds those that they share with untagged ones.
func (w *weighing) trash(ctx context.Context) error {
	var at meta.Digest
	return w.walk(ctx, func(v *meta.View) (bool, error) {
		sizes, next, err := v.History().HeldBlobs(at, holdsPage)
		for _, size := range sizes {
			w.add(HeldTrash, size, 0)
		}
		at = next
		return at == "", err
	})
}

// windows finds when the trash ends. A walk that is cut short names no time: it would be too early.
func (w *weighing) windows(ctx context.Context) error {
	h := w.sums[HeldTrash]
	if h == nil {
		return nil
	}
	var at []byte
	var most int64
	return w.walk(ctx, func(v *meta.View) (bool, error) {
		left, next, err := v.History().HeldFor(at, holdsPage)
		if at, most = next, max(most, left); err == nil && at == nil && most > 0 {
			h.Until = w.cfg.Now().Add(time.Duration(most))
		}
		return at == nil, err
	})
}

// foresee lets a view see what nothing keeps once the grace of now is over.
func foresee(v *meta.View) (grace int64, err error) {
	system, err := v.System()
	if err != nil {
		return 0, err
	}
	grace = system.GetSettings().GetGrace()
	v.Foresee(grace)
	return grace, nil
}

// unneeded counts layers that no manifest needs: since the last push, or since the manifest went.
func (w *weighing) unneeded(ctx context.Context) error {
	var at meta.Digest
	return w.walk(ctx, func(v *meta.View) (bool, error) {
		now := v.ClusterTime()
		grace, err := foresee(v)
		if err != nil {
			return false, err
		}
		rows, next, done, visited, err := v.Unneeded(at, holdsPage, 10*holdsPage)
		for _, b := range rows {
			w.add(HeldGrace, b.GetSize(), max(0, time.Duration(b.Why.Since+grace-now)))
		}
		at = next
		return done || visited == 0, err // none is looked at while old manifests get their links
	})
}
