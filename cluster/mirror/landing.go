package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// landing is the target as the copier sees it. The only tags that the copier writes are cosign's, and they follow the rule too.
type landing struct {
	side
	p *pair
}

// routeTo finds the route of a repository by its name at the target.
func (l landing) routeTo(repository string) route {
	if !l.p.rule.GetPull() {
		repository, _ = renameOf(l.p.rule).Reverse().Apply(repository)
	}
	return l.p.route(repository)
}

// mayLack says whether a remote's denial of a look is taken for a no, so that the write decides. Artifactory answers 403 for what
// it does not have, and Quay 401 until the first upload has made the repository.
func (p *pair) mayLack(err error) bool {
	return errors.Is(err, remote.ErrDenied) && !p.rule.GetPull() && p.here.pinned == nil
}

// look is for what is written next if it is not there. A rule that never overwrites must know of a tag.
func (l landing) look(ctx context.Context, repository, reference string) (value, error) {
	v, err := l.side.look(ctx, repository, reference)
	if _, byDigest := digestIn(reference); l.p.mayLack(err) && (byDigest || l.p.rule.GetOverwrite() != metav1.Overwrite_OVERWRITE_NEVER) {
		return value{}, nil
	}
	return v, err
}

// HasBlob implements transfer.Target.
func (l landing) HasBlob(ctx context.Context, repository string, d meta.Digest) (bool, error) {
	has, err := l.side.HasBlob(ctx, repository, d)
	if l.p.mayLack(err) {
		return false, nil
	}
	return has, err
}

// Manifest asks a remote only whether it has one, since Docker Hub counts each that it gives out.
func (l landing) Manifest(ctx context.Context, repository string, d meta.Digest) (transfer.Manifest, error) {
	if l.p.rule.GetPull() {
		return l.side.Manifest(ctx, repository, d)
	}
	m, err := l.p.here.Manifest(ctx, l.routeTo(repository).here, d)
	if err != nil {
		return m, err
	}
	has, err := l.look(ctx, repository, d.String())
	listed := has.digest != ""
	// Where a fallback tag lists the referrers, a copy may have been cut between the two writes.
	if subject := outlineOf(m).subject(); listed && subject != "" {
		var referrers []meta.Digest
		referrers, err = l.Referrers(ctx, repository, subject)
		listed = slices.Contains(referrers, d)
	}
	if err == nil && !listed {
		err = remote.ErrNotFound
	}
	return m, err
}

// Resolve answers transfer.ErrDiffers for a tag that is to stay.
func (l landing) Resolve(ctx context.Context, repository, tag string) (meta.Digest, error) {
	r := l.routeTo(repository)
	to, err := l.look(ctx, r.to, tag)
	if to.digest == "" {
		return "", err
	}
	from, err := l.p.source.look(ctx, r.from, tag)
	if err != nil || from.digest == to.digest {
		return to.digest, err
	}
	ours, err := l.p.source.Manifest(ctx, r.from, from.digest)
	if err != nil {
		return "", err
	}
	theirs, err := l.side.Manifest(ctx, r.to, to.digest)
	if err != nil {
		return "", err
	}
	// Cosign writes the whole list anew for each signature. One that only adds overwrites nothing, and one that only lacks is behind.
	adds, lacks := outlineOf(ours).holds(outlineOf(theirs)), outlineOf(theirs).holds(outlineOf(ours))
	if adds && !lacks || adds == lacks && l.p.replaces(r, from, to) {
		return to.digest, nil
	}
	return "", fmt.Errorf("%w, and the rule does not overwrite it", transfer.ErrDiffers)
}

// PutManifest implements transfer.Target.
func (l landing) PutManifest(ctx context.Context, repository string, m transfer.Manifest, tag transfer.Tag) error {
	if tag.Name == "" {
		return l.side.PutManifest(ctx, repository, m, tag)
	}
	r := l.routeTo(repository)
	from, err := l.p.source.look(ctx, r.from, tag.Name)
	if err != nil {
		return err
	}
	to, err := l.look(ctx, r.to, tag.Name)
	switch {
	case err != nil, to.digest == m.Digest:
		return err
	case to.digest != tag.Was:
		return errMoved
	}
	return l.set(ctx, r.to, tag.Name, m, to, l.p.onward(r, from), from.pushed)
}

// outline is what this package reads of a manifest.
type outline struct {
	Subject struct{ Digest string }
	Layers  []any
}

func outlineOf(m transfer.Manifest) (o outline) {
	_ = json.Unmarshal(m.Body, &o) // the copier judges manifests
	return o
}

func (o outline) subject() meta.Digest {
	d, _ := digestIn(o.Subject.Digest)
	return d
}

// holds says whether one has each layer of another, with its annotations, where cosign keeps the signature.
func (o outline) holds(part outline) bool {
	has := make(map[string]bool, len(o.Layers))
	for _, layer := range o.Layers {
		has[fmt.Sprintf("%#v", layer)] = true // with sorted keys
	}
	return !slices.ContainsFunc(part.Layers, func(layer any) bool { return !has[fmt.Sprintf("%#v", layer)] })
}
