package scan

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	// sweepEvery is the longest pause between two sweeps: old images come into use again, and some scanners name no database.
	sweepEvery = 6 * time.Hour
	// A sweep rests sweepRest times as long as a page took, and while sweepAhead jobs wait.
	sweepRest, sweepAhead = 9, 1000
)

// sweeps sweeps when it is asked to, and now and then.
func (l *lane) sweeps(ctx context.Context) {
	for next := sweepEvery; ; {
		select {
		case <-ctx.Done():
			return
		case <-l.unswept:
		case <-time.After(next):
		}
		next = sweepEvery
		if err := l.sweep(ctx); err != nil && ctx.Err() == nil {
			l.Log.Warn("failed to list the images in use; retrying", "scanner", l.Name, "error", err)
			next = firstRetry
		}
	}
}

// sweep queues what is in use and has no report of today's database.
func (l *lane) sweep(ctx context.Context) error {
	for after, more := "", l.health.Load() != nil; more; {
		var names []string
		err := l.view(ctx, func(v *meta.View) (err error) {
			names, more, err = v.Repositories(after, page)
			return err
		})
		if err != nil {
			return err
		}
		for _, after = range names {
			if !l.covers(after) {
				continue
			}
			for _, images := range []lister{l.recent(after), l.tagged(after), pinned(after)} {
				if err := l.sweepBy(ctx, after, images); unlessGone(err) != nil {
					return err
				}
			}
		}
	}
	return nil
}

// lister answers the next page of images.
type lister func(*meta.View) (images []meta.Digest, more bool, err error)

func (l *lane) sweepBy(ctx context.Context, repository string, next lister) error {
	for more := true; more; {
		began := time.Now()
		err := l.view(ctx, func(v *meta.View) (err error) {
			v.SkipHotRows()
			var images []meta.Digest
			images, more, err = next(v)
			for _, image := range images {
				if err := l.consider(v, repository, image); unlessGone(err) != nil {
					return err
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		for rest := sweepRest * time.Since(began); pace.Sleep(ctx, rest) && l.queue.Len() >= sweepAhead; {
			rest = lookEvery
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// consider queues those platforms of an image whose report is not what it would be now. VEX statements are always read again.
func (l *lane) consider(v *meta.View, repository string, image meta.Digest) error {
	platforms, err := v.Platforms(repository, image)
	for _, d := range platforms {
		j := workItem{repository, d}
		report, err := v.Report(d, l.Name)
		if err != nil {
			return err
		}
		if report.GetOutcome() == done {
			l.refresher.offer(j, false)
		}
		if l.dueAt(report, l.health.Load()).After(time.Now()) && report.GetOutcome() != failed && len(report.GetDocuments()) == 0 {
			own, unread := v.Attachments(repository, d, l.Name)
			found, err := l.documents(v, []string{repository}, d)
			if err := cmp.Or(unread, err); err != nil {
				return err
			}
			if !slices.ContainsFunc(own.GetDocuments(), isVEX) && sameDocuments(rowsOf(found), own.GetDocuments()) && !policy.Covers(l.HonourCopiedVEX, repository) {
				continue
			}
		}
		l.queue.Add(j, again) // without room, the next sweep adds it
	}
	return err
}

func (l *lane) lately(wallTime int64) bool { return time.Since(time.Unix(0, wallTime)) < l.InUse }

// recent lists what was pushed or pulled lately, and what a VEX statement vouches for: that must not outlast the settings.
func (l *lane) recent(repository string) lister {
	var after meta.Digest
	return func(v *meta.View) (images []meta.Digest, more bool, err error) {
		rows, more, err := v.Manifests(repository, after, page)
		for _, row := range rows {
			after = row.Digest
			pulls, err := v.Pulls(repository, after)
			if err != nil {
				return nil, false, err
			}
			report, err := v.ReportIn(repository, after, l.Name)
			if err != nil {
				return nil, false, err
			}
			if l.lately(row.GetPushed().GetWallTime()) || l.lately(pulls.GetLastWallTime()) || report.GetSuppressed() > 0 {
				images = append(images, after)
			}
		}
		return images, more, err
	}
}

// tagged lists what is under a gate, or got its tag lately. What runs may not have been pulled for months.
func (l *lane) tagged(repository string) lister {
	after := ""
	return func(v *meta.View) (images []meta.Digest, more bool, err error) {
		rows, more, err := v.Tags(repository, after, page)
		for _, row := range rows {
			if after = row.Name; l.lately(row.GetPushed().GetWallTime()) || v.Gated(repository, after) {
				images = append(images, meta.Digest(row.GetDigest()))
			}
		}
		return images, more, err
	}
}

func pinned(repository string) lister {
	var after []byte
	return func(v *meta.View) (images []meta.Digest, more bool, err error) {
		rows, more, err := v.Pins(repository, after, page)
		for _, row := range rows {
			if after = row.Key; row.Repository != repository { // those of longer names come after its own
				return images, false, err
			}
			images = append(images, row.Digest)
		}
		return images, more, err
	}
}
