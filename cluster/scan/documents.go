package scan

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxAround bounds the repositories of an image, the indexes above it and the attachments of each that are looked at.
const maxAround = 100

// document is an SBOM or VEX statements: one layer of a manifest that is attached to an image.
type document struct {
	*metav1.Document
	layer ocispec.Descriptor
	// subjects are the platform and the indexes that list it. honoured says that it lies in a repository of Config.HonourVEX.
	repository string
	subjects   []meta.Digest
	honoured   bool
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

// documents finds those of a platform by manifests alone. A report holds in all repositories, so it looks in all that have the
// image. Those that are honoured come first: no other pushes them out.
func (l *lane) documents(v *meta.View, j job) (found []document, err error) {
	repositories, err := v.RepositoriesWith(j.digest, maxAround)
	if !slices.Contains(repositories, j.repository) {
		repositories = append(repositories, j.repository)
	}
	for _, honoured := range []bool{true, false} {
		for _, repository := range repositories {
			if err == nil && len(found) < maxListed && policy.Covers(l.HonourVEX, repository) == honoured {
				s := search{v: v, at: document{repository: repository, honoured: honoured}}
				err = unlessGone(s.around(j.digest))
				found = append(found, s.found...)
			}
		}
	}
	return found[:min(len(found), maxListed)], err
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
	v     *meta.View
	at    document
	found []document
}

func (s *search) around(platform meta.Digest) error {
	indexes, err := s.v.Users(s.at.repository, platform, maxAround)
	if err != nil {
		return err
	}
	s.at.subjects = append([]meta.Digest{platform}, slices.DeleteFunc(indexes, func(d meta.Digest) bool { return d == platform })...)
	for _, subject := range s.at.subjects {
		attached, err := s.v.Attached(s.at.repository, subject, maxAround)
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
	}
	return nil
}

// in adds the documents among the layers of a manifest.
func (s *search) in(d meta.Digest, place string) error {
	row, err := s.v.Manifest(s.at.repository, d)
	if err != nil || len(s.found) >= maxListed {
		return unlessGone(err)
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
		if one.Document != nil && !slices.ContainsFunc(s.found, func(other document) bool { return other.layer.Digest == layer.Digest }) {
			one.Place, one.Manifest = place, d.Bytes()
			s.found = append(s.found, one)
		}
	}
	return err
}

// predicateKeys are the annotations in which BuildKit, cosign 2 and cosign 3 say what an attestation holds.
func predicateKeys() []string {
	return []string{"in-toto.io/predicate-type", "predicateType", "dev.sigstore.bundle.predicateType"}
}

// classify goes by the first of some media types and types of predicates that names a format. Each has many spellings.
func classify(types []string) *metav1.Document {
	for _, t := range types {
		t = strings.ToLower(t)
		for _, format := range []string{"openvex", "csaf", "cyclonedx", "spdx", "syft", "harbor"} {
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
