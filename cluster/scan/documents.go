package scan

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxRepositories limits the repositories of an image that a scan updates at once.
	maxRepositories = 100
	// maxSearched limits the indexes, attachments and documents that are read for one image in one repository.
	maxSearched = 1000
	// maxDocumentError limits the stored reason why a document was not read, in bytes.
	maxDocumentError = 200

	openVEX = "openvex"
)

// document is an SBOM or a VEX document: one layer of a manifest that is attached to an image.
type document struct {
	*metav1.Document
	layer      ocispec.Descriptor
	repository string
	// subjects holds the platform manifest and the indexes that list it. The document is attached to subject.
	subjects []meta.Digest
	subject  meta.Digest
	// copied is nil if a client pushed it to the repository. sources are the repositories that it was promoted out of.
	copied  *metav1.ManifestCopy
	sources []string
	// names are those by which its statements can refer to the image.
	names map[imageName]bool
	// revision and latest are set when the document is read.
	revision revision
	latest   map[*metav1.Finding]statement
	// legacy is like latest, for annotateLegacy. It is nil from command version 12 on.
	legacy map[*metav1.Finding]statement
	// deletedUpstream is true if that is the only reason why the document is not trusted.
	deletedUpstream bool
	// pushed is the log index at which its manifest was pushed, and position its order in the search.
	pushed   uint64
	position int
	// trusted is true if its statements take effect. remark explains why they do not, where a user might expect them to.
	trusted bool
	remark  string
	// listErr is set on a placeholder for attachments that could not be listed.
	listErr error
}

// imageName is the last part of a repository's name, with a tag that may be empty.
type imageName struct{ name, tag string }

// setNames gives the VEX documents the names of the image in their repositories, sources and aliases. For a trusted document,
// only trusted repositories count, because a pusher could otherwise give the image the name of another product.
func (c *Config) setNames(v *meta.View, found []document) error {
	all, trusted := map[imageName]bool{}, map[imageName]bool{}
	for i, d := range found {
		if !isVEX(d.Document) {
			continue
		}
		found[i].names = all
		err := d.addNames(v, all, func(string) bool { return true })
		if d.trusted && err == nil {
			found[i].names = trusted
			err = d.addNames(v, trusted, func(repository string) bool { return policy.Covers(c.HonourVEX, repository) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addNames adds the names that the image has in the selected repositories, or had there when the document was promoted.
func (d *document) addNames(v *meta.View, names map[imageName]bool, selected func(repository string) bool) error {
	add := func(repository string, tags []string) {
		if !selected(repository) {
			return
		}
		names[imageName{path.Base(repository), ""}] = true
		for _, tag := range tags {
			names[imageName{path.Base(repository), tag}] = true
		}
	}
	for _, source := range slices.Concat(d.sources, d.copied.GetSourceAliases()) {
		add(source, d.copied.GetSourceTags())
	}
	for _, name := range append([]string{d.repository}, d.sources...) {
		repository := v.Access().Resolve(name)
		if !selected(repository) {
			continue
		}
		tags, err := v.TagsEver(repository, d.subject)
		aliases, aliasErr := v.AliasesOf(repository)
		if err := cmp.Or(err, aliasErr); err != nil {
			return err
		}
		add(repository, tags)
		for _, alias := range aliases {
			add(alias.GetName(), tags)
		}
	}
	return nil
}

// distrust prevents a document's statements from taking effect.
func (d *document) distrust(reason string) {
	d.deletedUpstream = false
	if d.trusted {
		d.trusted, d.remark = false, " (not trusted: "+reason+")"
	}
}

// evaluateTrust decides whether a document's statements take effect (SCAN-5). The repository that its author pushed it to
// must be trusted, and so must every repository that it was promoted out of.
func (c *Config) evaluateTrust(d *document, copied *metav1.ManifestCopy) {
	trusted := func(repository string) bool { return policy.Covers(c.HonourVEX, repository) }
	d.trusted = trusted(d.repository)
	if layers := copied.GetLayers(); copied == nil || (len(layers) > 0 && !slices.ContainsFunc(layers, d.isLayer)) {
		return
	}
	d.copied, d.sources = copied, copied.GetPromotedFrom()
	if len(d.sources) == 0 {
		d.sources = []string{d.repository}
	}
	switch {
	case copied.GetExternal() && !policy.Covers(c.HonourCopiedVEX, d.sources[0]):
		d.distrust("a mirror, an import or a proxy copied it")
	case copied.GetIncomplete() || slices.ContainsFunc(d.sources, func(repository string) bool { return !trusted(repository) }):
		d.distrust("it was promoted from a repository outside scan.trustvex")
	default:
		d.trusted = true
	}
}

// isLayer reports whether the document is the layer with the given digest. It returns true if the document's digest is
// invalid, so that the document is treated as copied and gets the stricter trust check.
func (d *document) isLayer(packed []byte) bool {
	digest, err := meta.ParseDigest(d.layer.Digest.String())
	return err != nil || digest == meta.Digest(packed)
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

// documents finds the documents of a platform, reading only manifests. It returns at most maxDocuments: trusted VEX
// documents, then other VEX documents, then SBOMs, each with the newest first.
func (p *pipeline) documents(v *meta.View, repositories []string, platform meta.Digest) (found []document, err error) {
	for _, repository := range repositories {
		s := search{Config: p.Config, v: v, template: document{repository: repository}}
		if err := ignoreNotFound(s.searchPlatform(platform)); err != nil {
			return nil, err
		}
		found = append(found, s.found...)
	}
	rank := func(d document) int {
		return slices.Index([]bool{isVEX(d.Document) && d.trusted, isVEX(d.Document), true}, true)
	}
	slices.SortStableFunc(found, func(a, b document) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.pushed, a.pushed), cmp.Compare(b.position, a.position))
	})
	return found[:min(len(found), maxDocuments)], nil
}

// manifest holds the fields of both image manifests and indexes.
type manifest struct{ Layers, Manifests []ocispec.Descriptor }

// manifestOf parses a manifest. It returns an empty manifest if the body is malformed or too large for the metadata
// store. It is more lenient than the push validation, which is safe: it finds no document that the pusher could not have
// attached openly.
func manifestOf(v *meta.View, d meta.Digest) (m manifest, err error) {
	body, err := v.ManifestBody(d)
	if err != nil || meta.UnmarshalManifest(body, &m) != nil {
		return manifest{}, ignoreNotFound(err)
	}
	return m, nil
}

// search finds documents in one repository.
type search struct {
	*Config
	v        *meta.View
	template document
	found    []document
	// read counts the manifests that were read.
	read int
}

func (s *search) searchPlatform(platform meta.Digest) error {
	indexes, err := s.v.Users(s.template.repository, platform, maxSearched)
	if err != nil {
		return err
	}
	s.template.subjects = append([]meta.Digest{platform}, slices.DeleteFunc(indexes, func(d meta.Digest) bool { return d == platform })...)
	for _, subject := range s.template.subjects {
		s.template.subject = subject
		attached, err := s.v.Attached(s.template.repository, subject, maxSearched)
		for _, d := range attached {
			err = cmp.Or(err, s.searchManifest(d, ""))
		}
		index, readErr := manifestOf(s.v, subject)
		for _, child := range index.Manifests { // https://github.com/moby/buildkit/blob/master/docs/attestations/attestation-storage.md
			d, invalid := meta.ParseDigest(child.Digest.String())
			if invalid == nil && child.Annotations["vnd.docker.reference.digest"] == platform.String() {
				err = cmp.Or(err, s.searchManifest(d, "index"))
			}
		}
		if err = cmp.Or(err, readErr); err != nil {
			return err
		}
		s.read++
		if s.exhausted() {
			s.addPlaceholder(platform, math.MaxUint64, fmt.Errorf("the image has more than %d indexes and attachments", maxSearched))
			return nil
		}
	}
	return nil
}

func (s *search) exhausted() bool { return s.read+len(s.found) >= maxSearched }

// addPlaceholder adds a placeholder for VEX documents that may exist, if the repository is trusted or has any VEX
// document.
func (s *search) addPlaceholder(manifest meta.Digest, pushed uint64, reason error) {
	isVEXDocument := func(d document) bool { return isVEX(d.Document) }
	if policy.Covers(s.HonourVEX, s.template.repository) || slices.ContainsFunc(s.found, isVEXDocument) {
		doc := s.template
		doc.Document = &metav1.Document{Kind: "vex", Format: openVEX, Manifest: manifest.Bytes()}
		doc.pushed, doc.trusted, doc.listErr = pushed, true, reason
		s.found = append(s.found, doc)
	}
}

// searchManifest adds the documents among the layers of a manifest.
func (s *search) searchManifest(d meta.Digest, place string) error {
	s.read++
	if s.exhausted() {
		return nil
	}
	row, err := s.v.Manifest(s.template.repository, d)
	if err != nil {
		return ignoreNotFound(err)
	}
	if row.GetLarge() && len(row.GetBlobs()) > 0 && !s.isSignature(d) {
		s.addPlaceholder(d, row.GetPushed().GetIndex(), fmt.Errorf("its manifest is larger than %d KiB", meta.MaxInlineBody>>10))
	}
	if place == "" {
		place = "tag"
		if len(row.GetSubject()) > 0 {
			place = "referrer"
		}
	}
	m, err := manifestOf(s.v, d)
	for _, layer := range m.Layers {
		doc := s.template
		doc.Document, doc.layer = meta.DocumentOf(row, layer.MediaType, layer.Annotations), layer
		if doc.Document == nil {
			continue
		}
		doc.Place, doc.Manifest, doc.pushed, doc.position = place, d.Bytes(), row.GetPushed().GetIndex(), len(s.found)
		s.evaluateTrust(&doc, meta.CopyOf(row))
		if place == "referrer" && isVEX(doc.Document) && doc.trusted && s.v.Proxies().IsWithdrawnVEX(doc.repository, d) {
			doc.distrust("the upstream no longer lists it")
			doc.deletedUpstream = true
		}
		if !s.v.MatchesVEXStrictly() {
			doc.legacy = map[*metav1.Finding]statement{}
		}
		if !slices.ContainsFunc(s.found, func(other document) bool {
			return other.layer.Digest == layer.Digest && meta.Digest(other.GetManifest()) == d
		}) {
			s.found = append(s.found, doc)
		}
	}
	return err
}

func (s *search) isSignature(d meta.Digest) bool {
	return slices.ContainsFunc(s.template.subjects, func(subject meta.Digest) bool {
		signatures, _ := s.v.Signatures(s.template.repository, subject) // a storage error is not lost: the view keeps it
		return slices.Contains(signatures, d)
	})
}
