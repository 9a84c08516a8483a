package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file decides how cosign's tags are written (MIRROR-10).

var (
	errNotOverwritten = fmt.Errorf("%w, and the rule does not overwrite it", transfer.ErrDiffers)
	errHasSignatures  = fmt.Errorf("%w, which has all signatures of the source", transfer.ErrDiffers)
	// errSignedMeanwhile is transient, so that the copier does not skip the tag.
	errSignedMeanwhile = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_TAG, "the signatures changed during the copy")
)

// planSignatures compares two different values of a cosign tag. It returns the union to write, or nil to write the source's value.
// An error that matches transfer.ErrDiffers means that the target keeps its value.
func (p *pair) planSignatures(ctx context.Context, r route, tag string, from, to tagValue) (*meta.SignatureUnion, error) {
	keep, err := p.keepsTarget(ctx, r, tag, from, to)
	if err != nil {
		return nil, err
	}
	key := comparison{from.digest, to.digest, !keep}
	switch isList := meta.IsSignatureList(tag); {
	case !isList && key.replaces:
		return nil, nil
	case !isList, to.digest == hiddenDigest:
		return nil, errNotOverwritten
	}
	if blobs := p.local.m.complete.get(key); blobs != nil {
		if err := p.keepIfIntact(ctx, r, blobs); err != nil {
			return nil, err
		}
	}
	source, err := p.readList(ctx, r, from.digest)
	if err != nil {
		return nil, err
	}
	target, err := p.readList(ctx, r, to.digest)
	if err != nil {
		return nil, err
	}
	union, err := meta.MergeSignatures(target.Body, source.Body)
	replaceable := union.InSource && source.MediaType == target.MediaType
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errNotOverwritten, err)
	case replaceable && !union.InTarget:
		return nil, nil
	case replaceable && key.replaces && p.local.snapshot == nil: // only the order differs, and both sides converge on one
		return nil, nil
	case union.InTarget:
		facts, _, err := meta.ParseCopiedManifest(target.MediaType, target.Body)
		if err != nil {
			return nil, err
		}
		key.replaces = key.replaces && !replaceable
		p.local.m.complete.add(key, facts.Blobs)
		if err := p.keepIfIntact(ctx, r, facts.Blobs); err != nil {
			return nil, err
		}
	}
	return &union, nil
}

// keepIfIntact returns errHasSignatures if the target has all blobs of its list, and nil if the list must be written again.
func (p *pair) keepIfIntact(ctx context.Context, r route, blobs []meta.Digest) error {
	for _, d := range blobs {
		if has, err := (copyTarget{p.target, p}).HasBlob(ctx, r.to, d); !has || err != nil {
			return err
		}
	}
	return errHasSignatures
}

// readList reads a manifest of either side. It prefers this cluster, because Docker Hub counts every manifest download.
func (p *pair) readList(ctx context.Context, r route, d meta.Digest) (transfer.Manifest, error) {
	m, err := p.local.Manifest(ctx, r.local, d)
	if transfer.Absent(err) {
		m, err = p.remote.Manifest(ctx, r.remote, d)
	}
	if transfer.Absent(err) {
		return m, errSignedMeanwhile
	}
	return m, err
}

// putSignatures writes m, whose blobs the target has, to a cosign tag. The tag keeps its other signatures.
func (t copyTarget) putSignatures(ctx context.Context, r route, tag string, m transfer.Manifest) error {
	from, err := t.p.source.lookup(ctx, r.from, tag)
	if err != nil {
		return err
	}
	to, err := t.lookup(ctx, r.to, tag)
	var union *meta.SignatureUnion
	switch {
	case err != nil, to.digest == m.Digest:
		return err
	case to.digest == "":
	case to.digest == from.digest: // another attempt has copied a newer value
		return nil
	case m.Digest != from.digest:
		return errSignedMeanwhile
	default:
		union, err = t.p.planSignatures(ctx, r, tag, from, to)
	}
	if union != nil {
		m = transfer.Manifest{Digest: union.Digest, MediaType: meta.ManifestType("", union.Manifest), Body: union.Manifest}
		err = t.PutBlob(ctx, r.to, union.ConfigDigest, int64(len(union.Config)), bytes.NewReader(union.Config))
	}
	if err != nil {
		return err
	}
	written := t.p.targetProvenance(r, from)
	if union != nil && from.written != nil { // the other Pontoon does not have this value, so a rule may copy it back
		written.Source = ""
	}
	err = t.setTag(ctx, r.to, tag, m, to, written, from.pushed)
	if errors.Is(err, errMoved) {
		return errSignedMeanwhile
	}
	return err
}

// copyDetached copies a signature list that is stored apart from its image.
func (p *pair) copyDetached(ctx context.Context, r route, tag string, from tagValue, count *metav1.MirrorCount) error {
	if echo, err := p.isEcho(ctx, r, tag, from); echo || err != nil {
		return err
	}
	result, err := p.transfer(ctx, r, from.digest, tag)
	count.Bytes += result.Bytes
	switch {
	case errors.Is(err, transfer.ErrDiffers):
		count.Kept++
	case err != nil:
		return err
	case result.Changed():
		count.Copied++
	default:
		count.Same++
	}
	return nil
}

// comparison holds the inputs of planSignatures.
type comparison struct {
	from, to meta.Digest
	replaces bool
}

// completeLists remembers the blobs of the targets that have all signatures of their source. Merged lists keep different digests,
// and a run must not download them again.
type completeLists struct {
	mu    sync.Mutex // guards the fields below
	all   map[comparison][]meta.Digest
	blobs int
}

func (c *completeLists) get(key comparison) []meta.Digest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.all[key]
}

func (c *completeLists) add(key comparison, blobs []meta.Digest) {
	const limit = 150_000
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil || c.blobs >= limit {
		c.all, c.blobs = map[comparison][]meta.Digest{}, 0
	}
	c.all[key] = blobs
	c.blobs += len(blobs)
}
