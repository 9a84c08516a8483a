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
	// linkBodies is how many bodies are read in one view, linkManifests how many manifests one command links.
	linkBodies    = 100
	linkManifests = 100
	// linkVisit bounds the rows that such a view looks at, without a rest.
	linkVisit = 2500
)

// linking is the walk that gives manifests of before version 4 their links to layers that may be absent
// (meta/linking.go). No blob is condemned before its end, so it comes before all cycles. Any leader goes on from what the ledger says.
type linking struct {
	*Collector
	at       meta.Digest
	visited  int64 // since the last record
	recorded time.Time
}

// link makes the walk, if it is still to be made.
func (c *Collector) link(ctx context.Context) error {
	walk, goes, err := c.walk(ctx)
	if err != nil || !goes {
		return err
	}
	w := &linking{Collector: c, at: meta.Digest(walk.GetAfter()), recorded: time.Now()}
	for done, rhythm := false, newRhythm(); !done; {
		if done, err = w.step(ctx); err != nil {
			return fmt.Errorf("link manifests stored before command version 4, starting at %q: %w", w.at, err)
		}
		if err := rhythm.Rest(ctx); err != nil {
			return err
		}
	}
	if walk, _, err = c.walk(ctx); err != nil {
		return err
	}
	c.cfg.Log.Info("garbage collection: all manifests are linked to their non-distributable layers; unreferenced layers can now be deleted",
		"manifests", walk.GetVisited(), "linked", walk.GetLinked())
	return nil
}

func (c *Collector) walk(ctx context.Context) (row *metav1.Linking, goes bool, err error) {
	err = c.view(ctx, func(v *meta.View) error {
		row, goes, err = v.Linking()
		return err
	})
	if err != nil {
		return nil, false, fmt.Errorf("read the progress of linking manifests: %w", err)
	}
	return row, goes, nil
}

// step reads a page of bodies and proposes the links of their manifests.
func (w *linking) step(ctx context.Context) (done bool, err error) {
	var found []meta.UnlinkedBody
	var next meta.Digest
	var visited int64
	err = w.view(ctx, func(v *meta.View) error {
		found, next, done, visited, err = v.Unlinked(w.at, linkBodies, min(w.sizes.visit, linkVisit))
		return err
	})
	if err != nil {
		return false, err
	}
	var all []*metav1.OptionalBlobs
	for _, b := range found {
		some, err := w.named(ctx, b)
		if err != nil {
			return false, err
		}
		all = append(all, some...)
	}
	w.visited += visited
	for len(all) > 0 {
		n := fitting(all)
		if err := w.record(ctx, &metav1.LinkManifests{Manifests: all[:n]}); err != nil {
			return false, err
		}
		all = all[n:]
	}
	if w.at = next; done || len(found) > 0 || time.Since(w.recorded) >= w.sizes.record {
		return done, w.record(ctx, &metav1.LinkManifests{After: next.Bytes(), Done: done})
	}
	return false, nil
}

// fitting answers how many of the manifests one command may link: one at least.
func fitting(all []*metav1.OptionalBlobs) int {
	blobs := 0
	for n, m := range all {
		if blobs += len(m.GetBlobs()); n > 0 && (n == linkManifests || blobs > meta.MaxReferences) {
			return n
		}
	}
	return len(all)
}

func (w *linking) record(ctx context.Context, c *metav1.LinkManifests) error {
	c.Visited = w.visited
	if _, err := w.propose(ctx, &metav1.Command{Kind: &metav1.Command_LinkManifests{LinkManifests: c}}); err != nil {
		return err
	}
	w.visited, w.recorded = 0, time.Now()
	return nil
}

// named answers what a body names that may be absent, for each repository that has the manifest.
func (w *linking) named(ctx context.Context, b meta.UnlinkedBody) (out []*metav1.OptionalBlobs, err error) {
	if b.Body == nil {
		if b.Body, err = w.large(ctx, b.Digest); err != nil {
			return nil, err
		}
		if b.Body == nil {
			return nil, nil
		}
	}
	facts, err := meta.ParseManifest(b.MediaType, b.Body)
	if err != nil {
		w.cfg.Log.Warn("garbage collection: a stored manifest cannot be read; non-distributable layers that only it references may be deleted", "manifest", b.Digest.String(), "error", err)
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

// large reads the body of a manifest that is a blob; nil when it is gone for good: it is served no more, and the next
// push of it draws its links. Only a store that is proved ours can say so. One that does not answer is waited for.
func (w *linking) large(ctx context.Context, d meta.Digest) (body []byte, err error) {
	var blob *metav1.Blob
	err = w.view(ctx, func(v *meta.View) error {
		blob, err = v.BlobLocation(d)
		return err
	})
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil, nil // deleted meanwhile, or marked lost
	}
	if err != nil {
		return nil, err
	}
	if body, err = w.readBody(ctx, d, blob); err == nil {
		return body, nil
	}
	if !wrong(err) {
		return nil, fmt.Errorf("read manifest %s: %w", d, err)
	}
	if unproved := w.raise(ctx, 0); unproved != nil {
		return nil, fmt.Errorf("read manifest %s (if it is lost, push it again or delete it): %w", d, errors.Join(err, unproved))
	}
	w.cfg.Log.Warn("garbage collection: a manifest is missing from the store; non-distributable layers that only it references may be deleted", "manifest", d.String(), "error", err)
	return nil, nil
}
