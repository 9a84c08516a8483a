package gc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// linkBodies limits the manifest bodies read in one view, and linkManifests the manifests linked by one command.
	linkBodies    = 100
	linkManifests = 100
	// linkRowsPerView limits the rows that one view reads. It reads them without pausing.
	linkRowsPerView = 2500
)

// linker migrates manifests stored before command version 4 by linking them to their optional (non-distributable) layers.
// No blob is marked for deletion until the migration is complete, so it runs before any cycle. Its progress is in the
// metadata, so any leader can resume it.
type linker struct {
	*Collector
	at             meta.Digest
	visited        int64 // since the last checkpoint
	lastCheckpoint time.Time
}

// link runs the migration, unless it is complete.
func (c *Collector) link(ctx context.Context) error {
	progress, pending, err := c.linkProgress(ctx)
	if err != nil || !pending {
		return err
	}
	l := &linker{Collector: c, at: meta.Digest(progress.GetAfter()), lastCheckpoint: time.Now()}
	for done, rhythm := false, newRhythm(); !done; {
		if done, err = l.step(ctx); err != nil {
			return fmt.Errorf("link manifests stored before command version 4, starting at %q: %w", l.at, err)
		}
		if err := rhythm.Rest(ctx); err != nil {
			return err
		}
	}
	if progress, _, err = c.linkProgress(ctx); err != nil {
		return err
	}
	c.cfg.Log.Info("garbage collection: all manifests are linked to their non-distributable layers; unreferenced layers can now be deleted",
		"manifests", progress.GetVisited(), "linked", progress.GetLinked())
	return nil
}

func (c *Collector) linkProgress(ctx context.Context) (row *metav1.Linking, pending bool, err error) {
	err = c.view(ctx, func(v *meta.View) error {
		row, pending, err = v.Linking()
		return err
	})
	if err != nil {
		return nil, false, fmt.Errorf("read the progress of linking manifests: %w", err)
	}
	return row, pending, nil
}

// step reads a page of manifest bodies and proposes their links.
func (l *linker) step(ctx context.Context) (done bool, err error) {
	var found []meta.UnlinkedBody
	var next meta.Digest
	var visited int64
	err = l.view(ctx, func(v *meta.View) error {
		found, next, done, visited, err = v.Unlinked(l.at, linkBodies, min(l.limits.rowsPerView, linkRowsPerView))
		return err
	})
	if err != nil {
		return false, err
	}
	var all []*metav1.OptionalBlobs
	for _, b := range found {
		batch, err := l.optionalBlobs(ctx, b)
		if err != nil {
			return false, err
		}
		all = append(all, batch...)
	}
	l.visited += visited
	for len(all) > 0 {
		n := linkBatchSize(all)
		if err := l.proposeLinks(ctx, &metav1.LinkManifests{Manifests: all[:n]}); err != nil {
			return false, err
		}
		all = all[n:]
	}
	l.at = next
	if done || len(found) > 0 || time.Since(l.lastCheckpoint) >= l.limits.checkpointInterval {
		return done, l.proposeLinks(ctx, &metav1.LinkManifests{After: next.Bytes(), Done: done})
	}
	return false, nil
}

// linkBatchSize returns how many of the leading manifests fit into one command, which is at least one.
func linkBatchSize(all []*metav1.OptionalBlobs) int {
	blobs := 0
	for n, m := range all {
		blobs += len(m.GetBlobs())
		if n > 0 && (n == linkManifests || blobs > meta.MaxReferences) {
			return n
		}
	}
	return len(all)
}

func (l *linker) proposeLinks(ctx context.Context, c *metav1.LinkManifests) error {
	c.Visited = l.visited
	if _, err := l.propose(ctx, &metav1.Command{Kind: &metav1.Command_LinkManifests{LinkManifests: c}}); err != nil {
		return err
	}
	l.visited, l.lastCheckpoint = 0, time.Now()
	return nil
}

// optionalBlobs returns the optional layers of a manifest body, once for each repository that has the manifest.
func (l *linker) optionalBlobs(ctx context.Context, b meta.UnlinkedBody) (out []*metav1.OptionalBlobs, err error) {
	if b.Body == nil {
		if b.Body, err = l.readLargeBody(ctx, b.Digest); err != nil {
			return nil, err
		}
		if b.Body == nil {
			return nil, nil
		}
	}
	facts, err := meta.ParseManifest(b.MediaType, b.Body)
	if err != nil {
		l.cfg.Log.Warn("garbage collection: a stored manifest cannot be read; "+
			"non-distributable layers that only it references may be deleted", "manifest", b.Digest.String(), "error", err)
		return nil, nil
	}
	if len(facts.Optional) == 0 {
		return nil, nil
	}
	var blobs [][]byte
	for _, d := range facts.Optional {
		blobs = append(blobs, d.Bytes())
	}
	for _, repository := range b.Repositories {
		out = append(out, &metav1.OptionalBlobs{Repository: repository, Manifest: b.Digest.Bytes(), Blobs: blobs})
	}
	return out, nil
}

// readLargeBody reads a manifest body that is stored as a blob. It returns nil if the body is permanently lost: the
// manifest can no longer be pulled, and pushing it again creates its links. A body counts as lost only if the ownership
// marker proves that the store belongs to this cluster. If the store is unavailable, it returns an error and the step is
// retried.
func (l *linker) readLargeBody(ctx context.Context, d meta.Digest) (body []byte, err error) {
	var blob *metav1.Blob
	err = l.view(ctx, func(v *meta.View) error {
		blob, err = v.BlobLocation(d)
		return err
	})
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil, nil // The blob has been deleted or marked lost.
	}
	if err != nil {
		return nil, err
	}
	if body, err = l.readBody(ctx, d, blob); err == nil {
		return body, nil
	}
	if !isDataError(err) {
		return nil, fmt.Errorf("read manifest %s: %w", d, err)
	}
	if ownershipErr := l.raise(ctx, 0); ownershipErr != nil {
		return nil, fmt.Errorf("read manifest %s (if it is lost, push it again or delete it): %w", d, errors.Join(err, ownershipErr))
	}
	l.cfg.Log.Warn("garbage collection: a manifest is missing from the store; "+
		"non-distributable layers that only it references may be deleted", "manifest", d.String(), "error", err)
	return nil, nil
}
