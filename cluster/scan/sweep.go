package scan

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	// sweepInterval is the longest time between sweeps. Sweeps must also run periodically, because old images come into
	// use again, and some scanners do not report when their vulnerability database changes.
	sweepInterval = 6 * time.Hour
	// After each page, a sweep pauses for sweepPauseFactor times the duration of the page. It then waits until fewer than
	// sweepBacklog items are queued.
	sweepPauseFactor, sweepBacklog = 9, 1000
)

// runSweeps sweeps on request and periodically, until ctx is done.
func (p *pipeline) runSweeps(ctx context.Context) {
	for next := sweepInterval; ; {
		select {
		case <-ctx.Done():
			return
		case <-p.sweepNow:
		case <-time.After(next):
		}
		next = sweepInterval
		health.Progress(ctx)
		err := p.sweep(ctx)
		if err != nil && ctx.Err() == nil {
			p.Log.Warn("failed to list the images in use; retrying", "scanner", p.Name, "error", err)
			next = retryDelay
		}
		health.Done(ctx, err, time.Now().Add(next))
	}
}

// sweep queues a rescan of the images that are in use and whose reports may be outdated. An image is in use if it is
// recent, pinned, or tagged under a policy. sweep does nothing until the scanner has reported its health.
func (p *pipeline) sweep(ctx context.Context) error {
	for after, more := "", p.health.Load() != nil; more; {
		var names []string
		err := p.view(ctx, func(v *meta.View) (err error) {
			names, more, err = v.Repositories(after, pageSize)
			return err
		})
		if err != nil {
			return err
		}
		for _, after = range names {
			if !p.covers(after) {
				continue
			}
			for _, images := range []lister{p.recentImages(after), p.taggedImages(after), pinnedImages(after)} {
				if err := p.sweepImages(ctx, after, images); ignoreNotFound(err) != nil {
					return err
				}
			}
		}
	}
	return nil
}

// lister returns the next page of images.
type lister func(*meta.View) (images []meta.Digest, more bool, err error)

func (p *pipeline) sweepImages(ctx context.Context, repository string, next lister) error {
	for more := true; more; {
		began := time.Now()
		err := p.view(ctx, func(v *meta.View) (err error) {
			v.SkipHotRows()
			var images []meta.Digest
			images, more, err = next(v)
			for _, image := range images {
				if err := p.queueIfOutdated(v, repository, image); ignoreNotFound(err) != nil {
					return err
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		health.Schedule(ctx, time.Time{}, time.Time{}) // the workers report a queue that does not advance
		for pause := sweepPauseFactor * time.Since(began); pace.Sleep(ctx, pause) && p.queue.Len() >= sweepBacklog; {
			pause = pollInterval
		}
		health.Progress(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// queueIfOutdated queues each platform of an image, unless its report is current and its attached documents are
// unchanged. A platform with VEX documents is always queued, so that they are read again.
func (p *pipeline) queueIfOutdated(v *meta.View, repository string, image meta.Digest) error {
	platforms, err := v.Platforms(repository, image)
	for _, d := range platforms {
		item := workItem{repository, d}
		report, err := v.Report(d, p.Name)
		if err != nil {
			return err
		}
		if report.GetOutcome() == outcomeDone {
			p.refresher.setSample(item, false)
			p.failures.recordSuccess(report.GetScanned().GetIndex())
		}
		if p.dueAt(report, p.health.Load()).After(time.Now()) && report.GetOutcome() != outcomeFailed && len(report.GetDocuments()) == 0 {
			recorded, readErr := v.Attachments(repository, d, p.Name)
			current, err := p.documents(v, []string{repository}, d)
			if err := cmp.Or(readErr, err); err != nil {
				return err
			}
			if !slices.ContainsFunc(recorded.GetDocuments(), isVEX) && sameDocuments(rowsOf(current), recorded.GetDocuments()) &&
				!policy.Covers(p.HonourCopiedVEX, repository) {
				continue
			}
		}
		p.queue.Add(item, priorityRescan) // if the queue is full, the next sweep adds it
	}
	return err
}

func (p *pipeline) isRecent(wallTime int64) bool { return time.Since(time.Unix(0, wallTime)) < p.InUse }

// recentImages lists the images that were pushed or pulled within Config.InUse. It also lists images in which a VEX
// statement suppresses a vulnerability, because the suppression must end when the statement is no longer trusted.
func (p *pipeline) recentImages(repository string) lister {
	var after meta.Digest
	return func(v *meta.View) (images []meta.Digest, more bool, err error) {
		rows, more, err := v.ManifestSummaries(repository, after, pageSize)
		for _, row := range rows {
			after = row.Digest
			pulls, err := v.Pulls(repository, after)
			if err != nil {
				return nil, false, err
			}
			report, err := v.ReportIn(repository, after, p.Name)
			if err != nil {
				return nil, false, err
			}
			if p.isRecent(row.GetPushed().GetWallTime()) || p.isRecent(pulls.GetLastWallTime()) || report.GetSuppressed() > 0 {
				images = append(images, after)
			}
		}
		return images, more, err
	}
}

// taggedImages lists the images that were tagged within Config.InUse, or that have a tag to which a signature or
// vulnerability policy applies. Those are listed at any age, because a running image may not have been pulled for months.
func (p *pipeline) taggedImages(repository string) lister {
	after := ""
	return func(v *meta.View) (images []meta.Digest, more bool, err error) {
		rows, more, err := v.Tags(repository, after, pageSize)
		for _, row := range rows {
			after = row.Name
			if p.isRecent(row.GetPushed().GetWallTime()) || v.Gated(repository, after) {
				images = append(images, meta.Digest(row.GetDigest()))
			}
		}
		return images, more, err
	}
}

func pinnedImages(repository string) lister {
	var after []byte
	return func(v *meta.View) (images []meta.Digest, more bool, err error) {
		rows, more, err := v.Pins(repository, after, pageSize)
		for _, row := range rows {
			after = row.Key
			if row.Repository != repository { // the pins of repositories with longer names follow
				return images, false, err
			}
			images = append(images, row.Digest)
		}
		return images, more, err
	}
}
