package oci

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// putManifest is end-7: by tag, by digest, or by digest with tags (7b).
func (c *call) putManifest() error {
	tag, d, err := reference(c.ref)
	if err != nil {
		return err
	}
	tags, err := c.tags(tag)
	if err != nil {
		return err
	}
	condition, err := tagCondition(c.r.Header)
	if err != nil {
		return err
	}
	if condition != nil && len(tags) == 0 {
		return invalid(metav1.Noun_NOUN_TAG, "precondition: it speaks of tags, and the request writes none")
	}
	body, err := c.manifestBody()
	if err != nil {
		return err
	}
	if d, err = checkDigest(d, body); err != nil {
		return err
	}
	facts, err := meta.ParseManifest(mediaType(c.r.Header.Get("Content-Type")), body)
	if err != nil {
		return unsupportedManifest(err)
	}
	m := pushedManifest{
		call: c, digest: d, subject: facts.Subject, body: body,
		put: putCommand(c.name, d, facts, int64(len(body))),
	}
	m.put.Tags, m.put.Condition = tags, condition
	if err := m.mayErase(); err != nil {
		return err
	}
	if err := m.platforms(); err != nil {
		return missingContent(err)
	}
	if err := m.commit(); err != nil {
		return missingContent(err)
	}
	c.Metrics.Pushed("manifests")
	c.warnOfQuota()
	return m.created()
}

// pushedManifest is a manifest that was read and found well, on its way into the ledger.
type pushedManifest struct {
	*call
	digest  meta.Digest
	subject meta.Digest
	body    []byte
	put     *metav1.PutManifest
}

// created answers 201.
func (m pushedManifest) created() error {
	header := m.w.Header()
	m.location("/v2/"+m.name+"/manifests/"+m.digest.String(), url.Values{})
	header.Set(headerDigest, m.digest.String())
	header.Set("ETag", etag(m.digest))
	if m.subject != "" {
		header.Set("OCI-Subject", m.subject.String())
	}
	for _, tag := range m.query["tag"] {
		header.Add("OCI-Tag", tag)
	}
	return m.empty(http.StatusCreated)
}

// tags answers the tags that a PUT sets, each once: all or none.
func (c *call) tags(tag string) ([]string, error) {
	var tags []string
	if tag != "" {
		tags = []string{tag}
	}
	for _, t := range c.query["tag"] {
		if err := meta.ParseTag(t); err != nil {
			return nil, err
		}
		if !slices.Contains(tags, t) {
			tags = append(tags, t)
		}
	}
	if len(tags) > meta.MaxTags {
		return nil, tooManyTags(len(tags))
	}
	return tags, nil
}

// manifestBody reads the body, at most meta.MaxManifest bytes of it.
func (c *call) manifestBody() ([]byte, error) {
	tooLarge := meta.Refuse(metav1.Kind_KIND_TOO_LARGE, metav1.Noun_NOUN_MANIFEST,
		"manifest: expected at most %d bytes, got more", meta.MaxManifest)
	if c.r.ContentLength > meta.MaxManifest {
		return nil, tooLarge
	}
	body, err := io.ReadAll(io.LimitReader(newBody(c), meta.MaxManifest+1))
	switch {
	case errors.Is(err, errStalled):
		return nil, stalled(fmt.Errorf("manifest: %w", err))
	case err != nil:
		return nil, c.bodyError(err)
	case len(body) > meta.MaxManifest:
		return nil, tooLarge
	case len(body) == 0:
		return nil, invalid(metav1.Noun_NOUN_MANIFEST, "manifest: got an empty body")
	}
	return body, nil
}

// checkDigest computes the digest by the algorithm that is claimed; a tag claims sha256.
func checkDigest(claimed meta.Digest, body []byte) (meta.Digest, error) {
	algorithm := meta.SHA256
	if claimed != "" {
		algorithm = claimed.Algorithm()
	}
	s := newSum(algorithm)
	_, _ = s.Write(body) // a hash never fails
	computed, err := s.digest()
	if err == nil && claimed != "" && claimed != computed {
		err = digestMismatch(claimed, computed)
	}
	return computed, err
}

// mediaType takes the parameters off a Content-Type, as the specification says.
func mediaType(contentType string) string {
	base, _, _ := strings.Cut(contentType, ";")
	return strings.TrimSpace(base)
}

func putCommand(repository string, d meta.Digest, facts *meta.Facts, size int64) *metav1.PutManifest {
	put := &metav1.PutManifest{
		Repository: repository, Digest: d.Bytes(), MediaType: facts.MediaType, Size: size,
		Blobs: packed(facts.Blobs), Children: packed(facts.Children),
		ArtifactType: facts.ArtifactType, OptionalBlobs: packed(facts.Optional),
	}
	if facts.Subject != "" {
		put.Subject = facts.Subject.Bytes()
	}
	if size <= meta.MaxInlineBody {
		put.Annotations = facts.Annotations
	}
	return put
}

func packed(digests []meta.Digest) [][]byte {
	var out [][]byte
	for _, d := range digests {
		out = append(out, d.Bytes())
	}
	return out
}

// commit proposes the manifest. A body too large for the log is an
// upload like any other, which the same command commits.
func (m pushedManifest) commit() error {
	if len(m.body) <= meta.MaxInlineBody {
		m.put.Body = m.body
		return m.proposePut()
	}
	a, err := uploader{m.call}.ownUpload(m.digest, int64(len(m.body)))
	if err != nil {
		return err
	}
	if err := a.write(m.r.Context(), m.body); err != nil {
		a.abandon()
		a.drop()
		return err
	}
	if m.put.Upload, err = a.finishBytes(m.r.Context(), m.digest); err != nil {
		a.drop()
		return err
	}
	if err = m.proposePut(); overQuota(err) {
		return a.endIfOver(err, m.put.GetUpload().GetKey())
	}
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_OUTCOME_UNKNOWN {
		a.drop()
	}
	return err
}

func (m pushedManifest) proposePut() error {
	_, err := m.propose(m.r.Context(), &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: m.put}})
	return err
}
