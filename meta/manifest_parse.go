package meta

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"sort"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Limits that both the API layer and Apply enforce.
const (
	// MaxManifest is the maximum size of a manifest, in bytes.
	MaxManifest = 4 << 20
	// MaxInlineBody is the largest manifest body that is stored in the log, in bytes. A larger body is stored as a blob.
	MaxInlineBody = 64 << 10
	// MaxReferences limits the blobs plus children of one manifest, because one command writes a row for each.
	MaxReferences = 32 << 10
	// MaxTags limits the tags that one PutManifest sets.
	MaxTags = 100
	// MaxCommand limits an encoded command, in bytes.
	MaxCommand = 2 << 20
)

// Media types of manifests.
const (
	MediaTypeImage          = "application/vnd.oci.image.manifest.v1+json"
	MediaTypeIndex          = "application/vnd.oci.image.index.v1+json"
	MediaTypeArtifact       = "application/vnd.oci.artifact.manifest.v1+json"
	MediaTypeDockerManifest = "application/vnd.docker.distribution.manifest.v2+json"
	MediaTypeDockerList     = "application/vnd.docker.distribution.manifest.list.v2+json"
	mediaTypeSchema1        = "application/vnd.docker.distribution.manifest.v1+json"
	mediaTypeSchema1Signed  = "application/vnd.docker.distribution.manifest.v1+prettyjws"
)

// Facts are the fields of a manifest that the registry uses. The API layer parses them once, so that Apply does not have
// to.
type Facts struct {
	MediaType string
	// Blobs are the config and the layers, in order, without duplicates and without those in Optional.
	Blobs []Digest
	// Optional are the non-distributable layers, in order and without duplicates. Clients may fetch them from other hosts
	// and need not push them. If they are pushed, they are kept like any other layer.
	Optional []Digest
	// Children are the manifests of an index or manifest list, without duplicates.
	Children     []Digest
	Subject      Digest
	ArtifactType string
	// Annotations are sorted by key.
	Annotations []*metav1.Annotation
}

// ParseManifest parses an OCI image manifest, index or artifact manifest, or a Docker schema 2 manifest or list.
// mediaType is the Content-Type without parameters. It must match the body's mediaType field, which is used if mediaType
// is empty.
//
// The error names the offending field and is KIND_INVALID with NOUN_MANIFEST. It is KIND_UNSUPPORTED for Docker schema 1
// and KIND_TOO_LARGE for a body above MaxManifest.
//
// ParseManifest is stricter than encoding/json wherever two parsers could read a body differently: keys are
// case-sensitive, the manifest and its descriptors must not have duplicate keys, and a body cannot be both an image and
// an index (CVE-2021-41190).
func ParseManifest(mediaType string, body []byte) (*Facts, error) {
	return parseManifest(mediaType, body, nil)
}

// parseManifest implements ParseManifest. It adds the declared sizes of blobs and children to sizes, unless that is nil.
func parseManifest(mediaType string, body []byte, sizes map[Digest]int64) (*Facts, error) {
	if len(body) > MaxManifest {
		return nil, tooLarge(metav1.Noun_NOUN_MANIFEST, "manifest: got %d bytes, at most %d are accepted", len(body), MaxManifest)
	}
	if !json.Valid(body) {
		return nil, badManifest("body", "is not one JSON value")
	}
	doc, err := readObject("body", body)
	if err != nil {
		return nil, err
	}
	p := &manifestParser{doc: doc, seen: make(map[Digest]bool), facts: &Facts{}, sizes: sizes}
	if err := p.parseMediaType(mediaType); err != nil {
		return nil, err
	}
	if err := p.parseReferences(); err != nil {
		return nil, err
	}
	return p.facts, nil
}

// manifestParser collects the Facts of one body.
type manifestParser struct {
	doc   jsonObject
	seen  map[Digest]bool
	facts *Facts
	sizes map[Digest]int64
	// optional is the set of facts.Optional. A layer that the manifest also lists under another media type is required.
	optional map[Digest]bool
	// configType is config.mediaType, the default artifact type of an image.
	configType string
}

// parseMediaType determines the media type and rejects unsupported kinds of manifest.
func (p *manifestParser) parseMediaType(mediaType string) error {
	bodyType, err := p.doc.text("mediaType")
	if err != nil {
		return err
	}
	version, err := p.doc.integer("schemaVersion")
	if err != nil {
		return err
	}
	if mediaType == "" {
		mediaType = bodyType
	}
	if isSchema1(mediaType) || isSchema1(bodyType) || version == 1 {
		return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_MANIFEST,
			"manifest: Docker schema 1 is not supported; push the image with a current client")
	}
	switch mediaType {
	case MediaTypeImage, MediaTypeIndex, MediaTypeDockerManifest, MediaTypeDockerList:
		if version != 2 {
			return badManifest("schemaVersion", "got %d, expected 2", version)
		}
	case MediaTypeArtifact:
	case "":
		return badManifest("mediaType", "neither the Content-Type nor the body gives the manifest's media type")
	default:
		return badManifest("mediaType", "got %q, expected an OCI or Docker manifest, index, list or artifact manifest", clip(mediaType))
	}
	if bodyType != "" && bodyType != mediaType {
		return badManifest("mediaType", "the body says %q, the Content-Type %q", clip(bodyType), clip(mediaType))
	}
	p.facts.MediaType = mediaType
	return nil
}

func isSchema1(mediaType string) bool {
	return mediaType == mediaTypeSchema1 || mediaType == mediaTypeSchema1Signed
}

// parseReferences collects the blobs and children of the manifest, and then the common fields.
func (p *manifestParser) parseReferences() error {
	var err error
	switch p.facts.MediaType {
	case MediaTypeIndex, MediaTypeDockerList:
		err = p.index()
	case MediaTypeArtifact:
		err = p.artifact()
	default:
		err = p.image()
	}
	if err != nil {
		return err
	}
	p.facts.Optional = slices.DeleteFunc(p.facts.Optional, func(d Digest) bool { return p.seen[d] })
	if n := len(p.facts.Blobs) + len(p.facts.Optional) + len(p.facts.Children); n > MaxReferences {
		return badManifest("references", "got %d, at most %d are accepted", n, MaxReferences)
	}
	return p.parseCommon()
}

func (p *manifestParser) image() error {
	if err := p.doc.forbid("manifests", "blobs"); err != nil {
		return err
	}
	config, ok, err := p.doc.descriptor("config")
	if err != nil {
		return err
	}
	if !ok {
		return badManifest("config", "is missing")
	}
	p.configType = config.mediaType
	p.blob(config)
	return p.each("layers", p.blob)
}

func (p *manifestParser) index() error {
	if err := p.doc.forbid("config", "layers", "blobs"); err != nil {
		return err
	}
	return p.each("manifests", func(d descriptor) {
		// BuildKit's cache export lists layers in an index, so an entry without a manifest's media type is a blob.
		if d.mediaType == "" || isManifest(d.mediaType) {
			p.child(d)
			return
		}
		p.blob(d)
	})
}

func (p *manifestParser) artifact() error {
	if err := p.doc.forbid("config", "layers", "manifests"); err != nil {
		return err
	}
	return p.each("blobs", p.blob)
}

// parseCommon parses the fields that every kind of manifest may have.
func (p *manifestParser) parseCommon() error {
	subject, _, err := p.doc.descriptor("subject")
	if err != nil {
		return err
	}
	p.facts.Subject = subject.digest
	if p.facts.ArtifactType, err = p.doc.text("artifactType"); err != nil {
		return err
	}
	// distribution-spec, "Listing Referrers": an image without artifactType has its config's media type.
	if p.facts.ArtifactType == "" {
		p.facts.ArtifactType = p.configType
	}
	if len(p.facts.ArtifactType) > maxName || hasNUL(p.facts.ArtifactType) {
		return badManifest("artifactType", "got %q, expected at most %d bytes without NUL", clip(p.facts.ArtifactType), maxName)
	}
	p.facts.Annotations, err = p.doc.annotations()
	return err
}

func (p *manifestParser) noteSize(d descriptor) {
	if p.sizes != nil {
		p.sizes[d.digest] = d.size
	}
}

func (p *manifestParser) blob(d descriptor) {
	p.noteSize(d)
	switch {
	case isNonDistributable(d.mediaType):
		if p.optional == nil {
			p.optional = make(map[Digest]bool)
		}
		if !p.optional[d.digest] {
			p.optional[d.digest] = true
			p.facts.Optional = append(p.facts.Optional, d.digest)
		}
	case !p.seen[d.digest]:
		p.seen[d.digest] = true
		p.facts.Blobs = append(p.facts.Blobs, d.digest)
	}
}

func (p *manifestParser) child(d descriptor) {
	p.noteSize(d)
	if !p.seen[d.digest] {
		p.seen[d.digest] = true
		p.facts.Children = append(p.facts.Children, d.digest)
	}
}

// each calls fn for each element of an array of descriptors. An absent or null array is empty.
func (p *manifestParser) each(field string, fn func(descriptor)) error {
	raw, ok := p.doc[field]
	if !ok {
		return nil
	}
	var items []json.RawMessage
	if err := json.Unmarshal(raw, &items); err != nil {
		return badManifest(field, "is not an array")
	}
	for i, item := range items {
		d, err := readDescriptor(indexed(field, i), item)
		if err != nil {
			return err
		}
		fn(d)
	}
	return nil
}

func isManifest(mediaType string) bool {
	switch mediaType {
	case MediaTypeImage, MediaTypeIndex, MediaTypeArtifact, MediaTypeDockerManifest, MediaTypeDockerList,
		mediaTypeSchema1, mediaTypeSchema1Signed:
		return true
	}
	return false
}

const (
	mediaTypeForeign          = "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip"
	mediaTypeNonDistributable = "application/vnd.oci.image.layer.nondistributable.v1.tar" // may have a compression suffix
)

// isNonDistributable reports whether a layer is one that clients may fetch from other hosts and never push. The urls
// field alone does not imply that: clients push layers of any other media type and expect the registry to require them.
func isNonDistributable(mediaType string) bool {
	return mediaType == mediaTypeForeign || strings.HasPrefix(mediaType, mediaTypeNonDistributable)
}

// mayHaveOptional reports whether a body can have Facts.Optional, about a hundred times faster than parsing it. A body
// that contains neither media type nor an escape sequence has none.
func mayHaveOptional(body []byte) bool {
	return bytes.Contains(body, []byte(mediaTypeForeign)) || bytes.Contains(body, []byte(mediaTypeNonDistributable)) ||
		bytes.IndexByte(body, '\\') >= 0
}

func (o jsonObject) annotations() ([]*metav1.Annotation, error) {
	raw, ok := o["annotations"]
	if !ok {
		return nil, nil
	}
	var values map[string]string
	if err := json.Unmarshal(raw, &values); err != nil {
		return nil, badManifest("annotations", "is not an object of strings")
	}
	out := make([]*metav1.Annotation, 0, len(values))
	for k, v := range values {
		out = append(out, &metav1.Annotation{Key: k, Value: v})
	}
	sort.Slice(out, func(i, j int) bool { return out[i].GetKey() < out[j].GetKey() })
	return out, nil
}

func badManifest(field, format string, args ...any) *Error {
	return invalid(metav1.Noun_NOUN_MANIFEST, "manifest: "+field+": "+format, args...)
}

// messageOf returns the message of the *Error in err's chain, or else the text of err.
func messageOf(err error) string {
	var e *Error
	if errors.As(err, &e) {
		return e.Message
	}
	return err.Error()
}
