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

func (ic *imageCopy) run(ctx context.Context) (err error) {
	d := ic.Digest
	if d == "" {
		if d, err = ic.resolve(ctx, ic.config.Source, ic.From, ic.Tag); err != nil {
			return err
		}
		if d == "" {
			return fmt.Errorf("tag %s: %w", ic.Tag, ErrGone)
		}
	}
	tag, err := ic.planTag(ctx, cmp.Or(ic.ToTag, ic.Tag), d)
	ic.result.Digest, ic.result.Was = d, tag.Was
	if err != nil {
		return err
	}
	return ic.copyTree(ctx, d, tag, 0)
}

func (ic *imageCopy) retry(ctx context.Context, step func() error) error {
	return Insist(ctx, ic.config.Patience, step)
}

// resolve returns the digest of a tag, or an empty digest if the tag does not exist.
func (ic *imageCopy) resolve(ctx context.Context, reader Reader, repository, tag string) (d meta.Digest, err error) {
	err = ic.retry(ctx, func() (err error) {
		d, err = reader.Resolve(ctx, repository, tag)
		return err
	})
	if err != nil && !Absent(err) {
		return "", fmt.Errorf("resolve tag %s: %w", tag, err)
	}
	return d, nil
}

// planTag returns the write that makes the tag point to d at the Target. The result has no name if no write is needed.
func (ic *imageCopy) planTag(ctx context.Context, name string, d meta.Digest) (Tag, error) {
	if name == "" {
		return Tag{}, nil
	}
	current, err := ic.resolve(ctx, ic.config.Target, ic.To, name)
	switch {
	case err != nil, current == d:
		return Tag{Was: current}, err
	case current != "" && !ic.Overwrite:
		return Tag{Was: current}, fmt.Errorf("%w: %s is %s at the target, and %s at the source", ErrDiffers, name, current, d)
	}
	return Tag{Name: name, Was: current}, nil
}

// copyTree copies a manifest, everything that it references, and the attachments of all of those. It then sets the tag.
func (ic *imageCopy) copyTree(ctx context.Context, d meta.Digest, tag Tag, depth int) error {
	unlock, err := ic.locks.lock(ctx, d)
	if err != nil {
		return err
	}
	defer unlock()
	m, err := ic.prepare(ctx, d, depth)
	if err != nil {
		return err
	}
	attached, err := ic.attachments(ctx)
	if err != nil {
		return err
	}
	if len(attached) > 0 {
		// Some registries reject a referrer whose subject does not exist.
		if err := ic.put(ctx, m, Tag{}); err != nil {
			return err
		}
		unlock() // An attachment may be an index that references d.
	}
	for _, a := range attached {
		if err := ic.attach(ctx, a, depth+m.levels()); err != nil {
			return err
		}
	}
	if depth == 0 && tag.Name != "" && ic.config.PushTime != nil && !ic.config.Dry {
		err := ic.retry(ctx, func() (err error) {
			tag.Pushed, err = ic.config.PushTime(ctx, ic.Image, m.Manifest)
			return err
		})
		if err != nil {
			return fmt.Errorf("find the push time of tag %s: %w", tag.Name, err)
		}
	}
	if err := ic.put(ctx, m, tag); m.atTarget || !meta.IsNewAtGate(err) {
		return err
	}
	// Signature and vulnerability policies can evaluate only a stored manifest. Push it by digest first; the push of the
	// tag then waits for their result.
	if err := ic.put(ctx, m, Tag{}); err != nil {
		return err
	}
	return ic.put(ctx, m, tag)
}

// attach copies an attachment. An attachment that is broken at the Source is useless, so it is skipped with a note and
// does not block the image.
func (ic *imageCopy) attach(ctx context.Context, a attachment, depth int) error {
	tag, err := ic.planTag(ctx, a.tag, a.digest)
	if err == nil && (tag.Name != "" || !ic.seen[a.digest]) {
		err = ic.copyTree(ctx, a.digest, tag, depth)
	}
	name := cmp.Or(a.tag, a.digest.String())
	switch {
	case errors.Is(err, ErrDiffers), errors.Is(err, ErrGone), errors.Is(err, ErrIncomplete):
		ic.note("attachment %s was skipped: %v", name, err)
	case err != nil:
		return fmt.Errorf("attachment %s: %w", name, err)
	}
	return nil
}

// attachments lists the attachments of the pending subjects at the Source.
func (ic *imageCopy) attachments(ctx context.Context) (all []attachment, err error) {
	subjects := ic.pendingSubjects
	ic.pendingSubjects = nil
	for _, subject := range subjects {
		var referrers []meta.Digest
		err := ic.retry(ctx, func() (err error) {
			referrers, err = ic.config.Source.Referrers(ctx, ic.From, subject)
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
			d, err := ic.resolve(ctx, ic.config.Source, ic.From, tag)
			if err != nil {
				return nil, err
			}
			if d != "" {
				all = append(all, attachment{d, tag})
			}
		}
		if err := ic.count(len(all) - before); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (ic *imageCopy) count(manifests int) error {
	ic.found += manifests
	if ic.found > maxManifests {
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

func (ic *imageCopy) note(format string, args ...any) {
	if len(ic.result.Notes) < maxNotes {
		ic.result.Notes = append(ic.result.Notes, fmt.Sprintf(format, args...))
	}
}
