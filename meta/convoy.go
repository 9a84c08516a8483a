package meta

import (
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// convoy orders what comes into a repository with an image, by a restore or a promotion, into bounded steps.
type convoy struct {
	// row answers a manifest where it comes from, nil if it is not there.
	row func(Digest) *metav1.Manifest
	// seen and order are the manifests met so far, tags the fallback tags.
	seen  map[Digest]bool
	order []Digest
	tags  []*metav1.TagValue
	// steps have only manifests and tags; work is that of the last.
	steps []*metav1.RestoreContent
	work  int
}

// plan answers the steps of an image, whose tag may be empty. attachments adds what belongs to one manifest.
func (c *convoy) plan(v *metav1.TagValue, attachments func(subject Digest)) []*metav1.RestoreContent {
	c.seen = map[Digest]bool{}
	c.step()
	c.image(Digest(v.GetDigest()), 0)
	for i := 0; i < len(c.order); i++ {
		attachments(c.order[i])
	}
	for ; len(c.tags) >= maxStep; c.tags = c.tags[choreStep:] {
		c.steps[len(c.steps)-1].Tags = c.tags[:choreStep]
		c.step()
	}
	if v.GetTag() != "" { // first in its command: the right to a signature goes by the tags of its image
		c.tags = slices.Insert(c.tags, 0, v)
	}
	c.steps[len(c.steps)-1].Tags = c.tags
	return c.steps
}

func (c *convoy) step() { c.steps, c.work = append(c.steps, &metav1.RestoreContent{}), 0 }

// image adds a manifest after its children. Those that are there are named too: they may be gone by the time of the command.
func (c *convoy) image(d Digest, depth int) {
	if c.seen[d] || depth > maxWalk {
		return
	}
	row := c.row(d)
	if c.seen[d] = true; row == nil {
		return // Apply judges whether its index can do without it
	}
	for _, child := range row.GetChildren() {
		c.image(Digest(child), depth+1)
	}
	if c.work >= choreStep {
		c.step()
	}
	last := c.steps[len(c.steps)-1]
	last.Manifests, c.work, c.order = append(last.Manifests, d.Bytes()), c.work+weight(row), append(c.order, d)
}

// unload applies a step. bring makes one manifest live.
func (t *txn) unload(repository string, manifests [][]byte, tags []*metav1.TagValue, bring func(Digest) error) error {
	for _, packed := range manifests {
		d, err := UnpackDigest(packed)
		if err != nil {
			return err
		}
		if err := bring(d); err != nil {
			return err
		}
	}
	for _, v := range tags {
		if err := t.restoreTag(repository, v); err != nil {
			return err
		}
	}
	return nil
}

// pack answers all that it takes to push a live manifest again. A blob that it names without a link is not among its blobs.
func (r *rows) pack(repository string, d Digest, row *metav1.Manifest) *metav1.HeldManifest {
	body := &metav1.ManifestBody{}
	r.read(digestKey(nil, rangeManifestBody, d), body)
	held := &metav1.HeldManifest{Manifest: row, Body: body.GetBody()}
	for _, b := range slices.Concat(row.GetBlobs(), row.GetOptionalBlobs()) {
		if r.has(linkKey(nil, rangeReference, Digest(b), repository, d)) {
			held.Blobs = append(held.Blobs, b)
		}
	}
	if row.GetLarge() {
		held.Blobs = append(held.Blobs, d.Bytes())
	}
	return held
}

// unpack links the blobs of a packed manifest, and writes it as a push does (META-4). old is its row there, or nil.
// copied says how it arrived.
func (t *txn) unpack(repository string, d Digest, held *metav1.HeldManifest, old *metav1.Manifest, copied *metav1.ManifestCopy) error {
	row := held.GetManifest()
	c := &metav1.PutManifest{
		Repository: repository, Digest: d.Bytes(), MediaType: row.GetMediaType(), Body: held.GetBody(), Size: row.GetSize(),
		Blobs: row.GetBlobs(), Children: row.GetChildren(), Subject: row.GetSubject(), ArtifactType: row.GetArtifactType(),
		Annotations: row.GetAnnotations(),
	}
	if row.GetLarge() {
		c.Upload, c.Nature = &metav1.CommitUpload{}, row.GetNature()
	}
	m, err := checkManifest(c)
	if err := cmp.Or(err, m.nameOptional(row.GetOptionalBlobs())); err != nil {
		return err
	}
	for _, packed := range held.GetBlobs() {
		blob := t.blob(Digest(packed))
		if blob == nil || blob.GetLost() {
			return unknown(metav1.Noun_NOUN_BLOB, "blob %s: is missing from the object store; push it again to repair it", Digest(packed))
		}
		t.link(repository, Digest(packed), blob.GetSize())
	}
	absent, err := t.present(repository, m)
	if err == nil {
		t.writeManifest(c, m, old, absent, copied)
	}
	return err
}
