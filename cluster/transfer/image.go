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

// imageCopy is one call of Copy. Its manifests are copied one after the other, the blobs of each at once.
type imageCopy struct {
	*Copier
	Image
	seen map[meta.Digest]bool
	// fresh are the manifests whose attachments have not been looked for yet.
	fresh []meta.Digest
	// named counts the children and attachments that were found.
	named int

	mu     sync.Mutex // guards result while blobs travel
	result Result
}

// attachment is a referrer, or what one of cosign's tags names.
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
	tag, err := j.claim(ctx, cmp.Or(j.ToTag, j.Tag), d)
	if j.result.Digest, j.result.Was = d, tag.Was; err != nil {
		return err
	}
	return j.whole(ctx, d, tag, 0)
}

func (j *imageCopy) insist(ctx context.Context, step func() error) error {
	return Insist(ctx, j.config.Patience, step)
}

// resolve answers the empty digest for a tag that is not there.
func (j *imageCopy) resolve(ctx context.Context, side Reader, repository, tag string) (d meta.Digest, err error) {
	err = j.insist(ctx, func() (err error) {
		d, err = side.Resolve(ctx, repository, tag)
		return err
	})
	if err != nil && !Absent(err) {
		return "", fmt.Errorf("resolve tag %s: %w", tag, err)
	}
	return d, nil
}

// claim says how a tag must be written to name d. It has no name where nothing is to be done.
func (j *imageCopy) claim(ctx context.Context, name string, d meta.Digest) (Tag, error) {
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

// whole copies a manifest with what it names and what is attached to any of that, and then sets the tag.
func (j *imageCopy) whole(ctx context.Context, d meta.Digest, tag Tag, depth int) error {
	leave, err := j.turns.take(ctx, d)
	if err != nil {
		return err
	}
	defer leave()
	m, err := j.prepare(ctx, d, depth)
	if err != nil {
		return err
	}
	attached, err := j.attachments(ctx)
	if err != nil {
		return err
	}
	if len(attached) > 0 {
		// Some registries refuse a referrer whose subject they lack.
		if err := j.put(ctx, m, Tag{}); err != nil {
			return err
		}
		leave() // an attachment may be an index that names d
	}
	for _, a := range attached {
		if err := j.attach(ctx, a, depth+1); err != nil {
			return err
		}
	}
	if depth == 0 && tag.Name != "" && j.config.PushTime != nil && !j.config.Dry {
		err := j.insist(ctx, func() (err error) {
			tag.Pushed, err = j.config.PushTime(ctx, j.Image, m.Manifest)
			return err
		})
		if err != nil {
			return fmt.Errorf("find the push time of tag %s: %w", tag.Name, err)
		}
	}
	if err := j.put(ctx, m, tag); m.there || !meta.IsNewAtGate(err) {
		return err
	}
	// A gate scans only what is there, and waits for that when the tag comes by itself.
	if err := j.put(ctx, m, Tag{}); err != nil {
		return err
	}
	return j.put(ctx, m, tag)
}

// attach copies an attachment. One that is broken at the Source is of no use there either, and does not keep its image back.
func (j *imageCopy) attach(ctx context.Context, a attachment, depth int) error {
	tag, err := j.claim(ctx, a.tag, a.digest)
	if err == nil && (tag.Name != "" || !j.seen[a.digest]) {
		err = j.whole(ctx, a.digest, tag, depth)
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

// attachments asks the Source for those of the fresh manifests.
func (j *imageCopy) attachments(ctx context.Context) (all []attachment, err error) {
	subjects := j.fresh
	j.fresh = nil
	for _, subject := range subjects {
		var referrers []meta.Digest
		err := j.insist(ctx, func() (err error) {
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
	if j.named += manifests; j.named > maxManifests {
		return fmt.Errorf("%w: it has more than %d children and referrers", ErrBounds, maxManifests)
	}
	return nil
}

// cosignTags are where cosign 2 keeps signatures, attestations and the SBOM. A longer digest does not fit into a tag.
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
