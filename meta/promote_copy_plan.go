package meta

import (
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// copyPlan splits a restore or a promotion of an image into commands of limited size.
type copyPlan struct {
	// row returns a manifest from the source, or nil if it does not exist.
	row func(Digest) *metav1.Manifest
	// seen and order hold the manifests visited so far, and tags the fallback tags to set.
	seen  map[Digest]bool
	order []Digest
	tags  []*metav1.TagValue
	// steps have only their manifests and tags set. work is the cost of the last step.
	steps []*metav1.RestoreContent
	work  int
}

// plan returns the steps that copy an image. The tag in v may be empty. attachments adds the attachments of one manifest
// to the plan.
func (c *copyPlan) plan(v *metav1.TagValue, attachments func(subject Digest)) []*metav1.RestoreContent {
	c.seen = map[Digest]bool{}
	c.newStep()
	c.addImage(Digest(v.GetDigest()), 0)
	for i := 0; i < len(c.order); i++ {
		attachments(c.order[i])
	}
	for ; len(c.tags) >= maxStep; c.tags = c.tags[cleanupStep:] {
		c.steps[len(c.steps)-1].Tags = c.tags[:cleanupStep]
		c.newStep()
	}
	if v.GetTag() != "" { // first in its command, because a signature's tag is authorized by the tags of its image
		c.tags = slices.Insert(c.tags, 0, v)
	}
	c.steps[len(c.steps)-1].Tags = c.tags
	return c.steps
}

func (c *copyPlan) newStep() { c.steps, c.work = append(c.steps, &metav1.RestoreContent{}), 0 }

// addImage adds a manifest after its children. It includes manifests that the target already has, because they may be
// deleted before the command is applied.
func (c *copyPlan) addImage(d Digest, depth int) {
	if c.seen[d] || depth > maxWalk {
		return
	}
	row := c.row(d)
	c.seen[d] = true
	if row == nil {
		return // Apply decides whether the index may be sparse
	}
	for _, child := range row.GetChildren() {
		c.addImage(Digest(child), depth+1)
	}
	if c.work >= cleanupStep {
		c.newStep()
	}
	last := c.steps[len(c.steps)-1]
	last.Manifests, c.work, c.order = append(last.Manifests, d.Bytes()), c.work+manifestCost(row), append(c.order, d)
}

// applyCopyStep applies one step of a copyPlan. copyManifest makes one manifest live in the repository.
func (t *txn) applyCopyStep(repository string, manifests [][]byte, tags []*metav1.TagValue, copyManifest func(Digest) error) error {
	for _, packed := range manifests {
		d, err := UnpackDigest(packed)
		if err != nil {
			return err
		}
		if err := copyManifest(d); err != nil {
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

// packManifest returns everything needed to push a live manifest again. Blobs that the manifest names without a reference
// row are omitted.
func (r *rows) packManifest(repository string, d Digest, row *metav1.Manifest) *metav1.HeldManifest {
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

// unpackManifest links the blobs of a packed manifest and writes the manifest as a push does (META-4). old is its
// existing row in the repository, or nil. copied records how it arrived.
func (t *txn) unpackManifest(
	repository string, d Digest, held *metav1.HeldManifest, old *metav1.Manifest, copied *metav1.ManifestCopy,
) error {
	row := held.GetManifest()
	c := &metav1.PutManifest{
		Repository: repository, Digest: d.Bytes(), MediaType: row.GetMediaType(), Body: held.GetBody(), Size: row.GetSize(),
		Blobs: row.GetBlobs(), Children: row.GetChildren(), Subject: row.GetSubject(), ArtifactType: row.GetArtifactType(),
		Annotations: row.GetAnnotations(),
	}
	if row.GetLarge() {
		c.Upload, c.Nature, c.SignatureHashes = &metav1.CommitUpload{}, row.GetNature(), row.GetSignatureHashes()
	}
	m, err := checkManifest(c)
	if err := cmp.Or(err, m.setOptional(row.GetOptionalBlobs())); err != nil {
		return err
	}
	for _, packed := range held.GetBlobs() {
		blob := t.blob(Digest(packed))
		if blob == nil || blob.GetLost() {
			return unknown(metav1.Noun_NOUN_BLOB, "blob %s: is missing from the object store; push it again to repair it", Digest(packed))
		}
		t.link(repository, Digest(packed), blob.GetSize())
	}
	absent, err := t.checkReferences(repository, m)
	if err != nil {
		return err
	}
	t.writeManifest(c, m, old, absent, copied)
	return t.checkCopies(repository, d)
}
