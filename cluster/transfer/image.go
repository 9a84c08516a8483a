package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/meta"
)

// imageCopy is the state of one call of Copy. It copies manifests sequentially, and the blobs of each manifest
// concurrently.
type imageCopy struct {
	*Copier
	Image
	seen map[meta.Digest]bool
	// pendingSubjects holds the manifests whose attachments have not been listed yet.
	pendingSubjects []meta.Digest
	// found counts the children and attachments found so far.
	found int

	mu     sync.Mutex // guards result while blobs are being copied
	result Result
}

// attachment is a referrer, or the manifest of one of cosign's tags.
type attachment struct {
	digest meta.Digest
	tag    string
}

func (j *imageCopy) run(ctx context.Context) (err error) {
	d := j.Digest
	if d == "" {
		if d, err = j.resolve(ctx, j.config.Source, j.From, j.Tag); err != nil {
			return err
		}
		if d == "" {
			return fmt.Errorf("tag %s: %w", j.Tag, ErrGone)
		}
	}
	tag, err := j.planTag(ctx, cmp.Or(j.ToTag, j.Tag), d)
	if j.result.Digest, j.result.Was = d, tag.Was; err != nil {
		return err
	}
	return j.copyTree(ctx, d, tag, 0)
}

func (j *imageCopy) retry(ctx context.Context, step func() error) error {
	return Insist(ctx, j.config.Patience, step)
}

// resolve returns the digest of a tag, or an empty digest if the tag does not exist.
func (j *imageCopy) resolve(ctx context.Context, reader Reader, repository, tag string) (d meta.Digest, err error) {
	err = j.retry(ctx, func() (err error) {
		d, err = reader.Resolve(ctx, repository, tag)
		return err
	})
	if err != nil && !Absent(err) {
		return "", fmt.Errorf("resolve tag %s: %w", tag, err)
	}
	return d, nil
}

// planTag returns the write that makes the tag point to d at the Target. The result has no name if no write is needed.
func (j *imageCopy) planTag(ctx context.Context, name string, d meta.Digest) (Tag, error) {
	if name == "" {
		return Tag{}, nil
	}
	was, err := j.resolve(ctx, j.config.Target, j.To, name)
	switch {
	case err != nil, was == d:
		return Tag{Was: was}, err
	case was != "" && !j.Overwrite:
		return Tag{Was: was}, fmt.Errorf("%w: %s is %s at the target, and %s at the source", ErrDiffers, name, was, d)
	}
	return Tag{Name: name, Was: was}, nil
}

// copyTree copies a manifest, everything that it references, and the attachments of all of those. It then sets the tag.
func (j *imageCopy) copyTree(ctx context.Context, d meta.Digest, tag Tag, depth int) error {
	unlock, err := j.locks.lock(ctx, d)
	if err != nil {
		return err
	}
	defer unlock()
	m, err := j.prepare(ctx, d, depth)
	if err != nil {
		return err
	}
	attached, err := j.attachments(ctx)
	if err != nil {
		return err
	}
	if len(attached) > 0 {
		// Some registries reject a referrer whose subject does not exist.
		if err := j.put(ctx, m, Tag{}); err != nil {
			return err
		}
		unlock() // An attachment may be an index that references d.
	}
	for _, a := range attached {
		if err := j.attach(ctx, a, depth+1); err != nil {
			return err
		}
	}
	if depth == 0 && tag.Name != "" && j.config.PushTime != nil && !j.config.Dry {
		err := j.retry(ctx, func() (err error) {
			tag.Pushed, err = j.config.PushTime(ctx, j.Image, m.Manifest)
			return err
		})
		if err != nil {
			return fmt.Errorf("find the push time of tag %s: %w", tag.Name, err)
		}
	}
	if err := j.put(ctx, m, tag); m.atTarget || !meta.IsNewAtGate(err) {
		return err
	}
	// A vulnerability policy can scan only a stored manifest. Push it by digest first; the push of the tag then waits for
	// the scan.
	if err := j.put(ctx, m, Tag{}); err != nil {
		return err
	}
	return j.put(ctx, m, tag)
}

// attach copies an attachment. An attachment that is broken at the Source is useless, so it is skipped with a note and
// does not block the image.
func (j *imageCopy) attach(ctx context.Context, a attachment, depth int) error {
	tag, err := j.planTag(ctx, a.tag, a.digest)
	if err == nil && (tag.Name != "" || !j.seen[a.digest]) {
		err = j.copyTree(ctx, a.digest, tag, depth)
	}
	name := cmp.Or(a.tag, a.digest.String())
	switch {
	case errors.Is(err, ErrDiffers), errors.Is(err, ErrGone), errors.Is(err, ErrIncomplete):
		j.note("attachment %s was skipped: %v", name, err)
	case err != nil:
		return fmt.Errorf("attachment %s: %w", name, err)
	}
	return nil
}

// attachments lists the attachments of the pending subjects at the Source.
func (j *imageCopy) attachments(ctx context.Context) (all []attachment, err error) {
	subjects := j.pendingSubjects
	j.pendingSubjects = nil
	for _, subject := range subjects {
		var referrers []meta.Digest
		err := j.retry(ctx, func() (err error) {
			referrers, err = j.config.Source.Referrers(ctx, j.From, subject)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("list referrers of %s: %w", subject, err)
		}
		before := len(all)
		for _, d := range referrers {
			all = append(all, attachment{digest: d})
		}
		for _, tag := range cosignTags(subject) {
			d, err := j.resolve(ctx, j.config.Source, j.From, tag)
			if err != nil {
				return nil, err
			}
			if d != "" {
				all = append(all, attachment{d, tag})
			}
		}
		if err := j.count(len(all) - before); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (j *imageCopy) count(manifests int) error {
	if j.found += manifests; j.found > maxManifests {
		return fmt.Errorf("%w: it has more than %d children and referrers", ErrBounds, maxManifests)
	}
	return nil
}

// cosignTags returns the tags under which cosign 2 stores signatures, attestations and the SBOM. Digests longer than
// SHA-256 do not fit into a tag.
func cosignTags(subject meta.Digest) []string {
	if subject.Algorithm() != meta.SHA256 {
		return nil
	}
	stem := strings.Replace(subject.String(), ":", "-", 1)
	return []string{stem + ".sig", stem + ".att", stem + ".sbom"}
}

func (j *imageCopy) note(format string, args ...any) {
	if len(j.result.Notes) < maxNotes {
		j.result.Notes = append(j.result.Notes, fmt.Sprintf(format, args...))
	}
}
