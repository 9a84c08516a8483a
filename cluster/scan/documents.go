package scan

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxAround limits the repositories of an image that a scan updates at once.
	maxAround = 100
	// maxSearched limits the indexes, attachments and documents that are read for one image in one repository.
	maxSearched = 1000
	// maxDocumentTrouble limits the reason why a document was not read, in bytes.
	maxDocumentTrouble = 200

	openVEX = "openvex"
)

// document is an SBOM or VEX statements: one layer of a manifest that is attached to an image.
type document struct {
	*metav1.Document
	layer      ocispec.Descriptor
	repository string
	// subjects are the platform and the indexes that list it.
	subjects []meta.Digest
	// pushed is the log index at which its manifest arrived, and position its place in the search.
	pushed   uint64
	position int
	// honoured is true if its statements count. remark says why they do not, where the reader may expect that they do.
	honoured bool
	remark   string
	// unlisted is set on a placeholder for attachments that could not be listed.
	unlisted error
}

// distrust keeps the statements of a document from counting.
func (d *document) distrust(why string) {
	if d.honoured {
		d.honoured, d.remark = false, " (not trusted: "+why+")"
	}
}

// trust decides whether the statements of a document count (SCAN-5). The repository that its author pushed it to must be trusted, and
// so must every repository that it was promoted out of.
func (c *Config) trust(d *document, copied *metav1.ManifestCopy) {
	trusted := func(repository string) bool { return policy.Covers(c.HonourVEX, repository) }
	d.honoured = trusted(d.repository)
	if layers := copied.GetLayers(); copied == nil || len(layers) > 0 && !slices.ContainsFunc(layers, d.isLayer) {
		return
	}
	path := copied.GetPromotedFrom()
	if len(path) == 0 {
		path = []string{d.repository}
	}
	switch {
	case copied.GetExternal() && !policy.Covers(c.HonourCopiedVEX, path[0]):
		d.distrust("a mirror, an import or a proxy copied it")
	case copied.GetIncomplete() || slices.ContainsFunc(path, func(repository string) bool { return !trusted(repository) }):
		d.distrust("it was promoted from a repository outside scan.trustvex")
	default:
		d.honoured = true
	}
}

// isLayer errs towards true, which is the untrusted case.
func (d *document) isLayer(packed []byte) bool {
	own, err := meta.ParseDigest(d.layer.Digest.String())
	return err != nil || own == meta.Digest(packed)
}

func isVEX(d *metav1.Document) bool { return d.GetKind() == "vex" }

func sameDocuments(a, b []*metav1.Document) bool {
	return slices.EqualFunc(a, b, func(a, b *metav1.Document) bool { return proto.Equal(a, b) })
}

func rowsOf(found []document) (rows []*metav1.Document) {
	for _, d := range found {
		if !slices.ContainsFunc(rows, func(row *metav1.Document) bool { return proto.Equal(row, d.Document) }) {
			rows = append(rows, d.Document)
		}
	}
	return rows
}

// documents finds those of a platform by manifests alone. It returns at most maxListed: trusted VEX documents, then other VEX
// documents, then SBOMs, and the newest of each first.
func (l *lane) documents(v *meta.View, repositories []string, platform meta.Digest) (found []document, err error) {
	for _, repository := range repositories {
		s := search{Config: l.Config, v: v, at: document{repository: repository}}
		if err := unlessGone(s.around(platform)); err != nil {
			return nil, err
		}
		found = append(found, s.found...)
	}
	rank := func(d document) int {
		return slices.Index([]bool{isVEX(d.Document) && d.honoured, isVEX(d.Document), true}, true)
	}
	slices.SortStableFunc(found, func(a, b document) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.pushed, a.pushed), cmp.Compare(b.position, a.position))
	})
	return found[:min(len(found), maxListed)], nil
}

// manifest has the fields of both an image and an index.
type manifest struct{ Layers, Manifests []ocispec.Descriptor }

// manifestOf answers an empty one for a body that is too large for the ledger, or not of this shape. It is more lenient than the
// door, and gives a pusher no document that they could not attach openly.
func manifestOf(v *meta.View, d meta.Digest) (m manifest, err error) {
	body, err := v.ManifestBody(d)
	if err != nil || json.Unmarshal(body, &m) != nil {
		return manifest{}, unlessGone(err)
	}
	return m, nil
}

// search looks for documents in one repository.
type search struct {
	*Config
	v     *meta.View
	at    document
	found []document
	// read counts the manifests that were read.
	read int
}

func (s *search) around(platform meta.Digest) error {
	indexes, err := s.v.Users(s.at.repository, platform, maxSearched)
	if err != nil {
		return err
	}
	s.at.subjects = append([]meta.Digest{platform}, slices.DeleteFunc(indexes, func(d meta.Digest) bool { return d == platform })...)
	for _, subject := range s.at.subjects {
		attached, err := s.v.Attached(s.at.repository, subject, maxSearched)
		for _, d := range attached {
			err = cmp.Or(err, s.in(d, ""))
		}
		index, unread := manifestOf(s.v, subject)
		for _, child := range index.Manifests { // https://github.com/moby/buildkit/blob/master/docs/attestations/attestation-storage.md
			if d, invalid := meta.ParseDigest(child.Digest.String()); invalid == nil && child.Annotations["vnd.docker.reference.digest"] == platform.String() {
				err = cmp.Or(err, s.in(d, "index"))
			}
		}
		if err = cmp.Or(err, unread); err != nil {
			return err
		}
		if s.read++; s.exhausted() {
			s.giveUp(platform, math.MaxUint64, fmt.Errorf("the image has more than %d indexes and attachments", maxSearched))
			return nil
		}
	}
	return nil
}

func (s *search) exhausted() bool { return s.read+len(s.found) >= maxSearched }

// giveUp adds a placeholder for VEX documents that may exist, if the repository has any VEX document or is trusted.
func (s *search) giveUp(manifest meta.Digest, pushed uint64, why error) {
	if policy.Covers(s.HonourVEX, s.at.repository) || slices.ContainsFunc(s.found, func(d document) bool { return isVEX(d.Document) }) {
		one := s.at
		one.Document = &metav1.Document{Kind: "vex", Format: openVEX, Manifest: manifest.Bytes()}
		one.pushed, one.honoured, one.unlisted = pushed, true, why
		s.found = append(s.found, one)
	}
}

// in adds the documents among the layers of a manifest.
func (s *search) in(d meta.Digest, place string) error {
	if s.read++; s.exhausted() {
		return nil
	}
	row, err := s.v.Manifest(s.at.repository, d)
	if err != nil {
		return unlessGone(err)
	}
	if row.GetLarge() && len(row.GetBlobs()) > 0 && !s.isSignature(d) {
		s.giveUp(d, row.GetPushed().GetIndex(), fmt.Errorf("its manifest is larger than %d KiB", meta.MaxInlineBody>>10))
	}
	if place == "" {
		if place = "tag"; len(row.GetSubject()) > 0 {
			place = "referrer"
		}
	}
	whole := []string{row.GetArtifactType()}
	for _, a := range row.GetAnnotations() {
		if slices.Contains(predicateKeys(), a.GetKey()) {
			whole = append(whole, a.GetValue())
		}
	}
	m, err := manifestOf(s.v, d)
	for _, layer := range m.Layers {
		types := []string{layer.MediaType}
		for _, key := range predicateKeys() {
			types = append(types, layer.Annotations[key])
		}
		one := s.at
		one.Document, one.layer = classify(append(types, whole...)), layer
		if one.Document == nil {
			continue
		}
		one.Place, one.Manifest, one.pushed, one.position = place, d.Bytes(), row.GetPushed().GetIndex(), len(s.found)
		s.trust(&one, meta.CopyOf(row))
		if !slices.ContainsFunc(s.found, func(other document) bool {
			return other.layer.Digest == layer.Digest && meta.Digest(other.GetManifest()) == d
		}) {
			s.found = append(s.found, one)
		}
	}
	return err
}

func (s *search) isSignature(d meta.Digest) bool {
	return slices.ContainsFunc(s.at.subjects, func(subject meta.Digest) bool {
		signatures, _ := s.v.Signatures(s.at.repository, subject) // the View keeps the store's error
		return slices.Contains(signatures, d)
	})
}

// predicateKeys are the annotations in which BuildKit, cosign 2 and cosign 3 say what an attestation holds.
func predicateKeys() []string {
	return []string{"in-toto.io/predicate-type", "predicateType", "dev.sigstore.bundle.predicateType"}
}

// classify goes by the first of some media types and types of predicates that names a format. Each has many spellings.
func classify(types []string) *metav1.Document {
	for _, t := range types {
		t = strings.ToLower(t)
		for _, format := range []string{openVEX, "csaf", "cyclonedx", "spdx", "syft", "harbor"} {
			switch {
			case !strings.Contains(t, format):
			case strings.Contains(t, "vex") || format == "csaf":
				return &metav1.Document{Kind: "vex", Format: format}
			case format != "harbor" || strings.Contains(t, "sbom"):
				return &metav1.Document{Kind: "sbom", Format: format}
			}
		}
	}
	return nil
}
