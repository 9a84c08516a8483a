package oci

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// putManifest pushes a manifest by tag, by digest, or by digest with tags (end-7 and end-7b).
func (c *call) putManifest() error {
	tag, d, err := parseReference(c.ref)
	if err != nil {
		return err
	}
	tags, err := c.parseTags(tag)
	if err != nil {
		return err
	}
	condition, err := tagCondition(c.r.Header)
	if err != nil {
		return err
	}
	if condition != nil && len(tags) == 0 {
		return invalid(metav1.Noun_NOUN_TAG, "precondition: it applies to tags, and the request writes no tag")
	}
	body, err := c.manifestBody()
	if err != nil {
		return err
	}
	parsed, err := push.ParseManifest(d, c.r.Header.Get("Content-Type"), body)
	if err != nil {
		return unsupportedManifest(err)
	}
	m := pushedManifest{c, parsed, tags}
	if err := m.checkPlaceholder(); err != nil {
		return err
	}
	if err := m.checkPlatforms(); err != nil {
		return missingContent(err)
	}
	caller := c.caller(meta.ActorOf(c.identity))
	caller.BeforeWait = m.shrinkReservation
	if caller.Envelope.PushTime, err = c.claimedPushTime(); err != nil {
		return err
	}
	if err := c.placeImportAfterDeletion(caller.Envelope.GetProvenance(), tags); err != nil {
		return err
	}
	if err := c.recordImportSource(caller.Envelope); err != nil {
		return err
	}
	if err := c.pushService.Into(c.name, caller).Put(c.r.Context(), parsed, tags, condition); err != nil {
		return missingContent(err)
	}
	c.warnOfQuota()
	m.warnIfUnscanned()
	return m.writeCreated()
}

// pushedManifest is a parsed and validated manifest that is being pushed.
type pushedManifest struct {
	*call
	*push.Manifest
	// tags lists the tags to set.
	tags []string
}

// writeCreated responds with 201.
func (m pushedManifest) writeCreated() error {
	header := m.w.Header()
	m.setLocation("/v2/"+m.name+"/manifests/"+m.Digest.String(), url.Values{})
	header.Set(headerDigest, m.Digest.String())
	header.Set("ETag", etag(m.Digest))
	if m.Subject != "" {
		header.Set("OCI-Subject", m.Subject.String())
	}
	for _, tag := range m.query["tag"] {
		header.Add("OCI-Tag", tag)
	}
	return m.writeEmpty(http.StatusCreated)
}

// parseTags returns the deduplicated tags that a PUT sets. One invalid tag fails the request.
func (c *call) parseTags(tag string) ([]string, error) {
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

// manifestBody reads a body of at most meta.MaxManifest bytes, and reserves the memory for pushing it.
func (c *call) manifestBody() ([]byte, error) {
	tooLarge := meta.Refuse(metav1.Kind_KIND_TOO_LARGE, metav1.Noun_NOUN_MANIFEST,
		"manifest: expected at most %d bytes, got more", meta.MaxManifest)
	if c.r.ContentLength > meta.MaxManifest {
		return nil, tooLarge
	}
	c.memory = c.Memory.LargeManifests.Reserve() // the allowance covers the body of any other manifest
	body, err := io.ReadAll(io.LimitReader(c.memory.Body(c.w, c.r, newBody(c)), meta.MaxManifest+1))
	switch {
	case errors.Is(err, budget.ErrExhausted):
		return nil, err
	case errors.Is(err, errStalled):
		return nil, stalled(fmt.Errorf("manifest: %w", err))
	case err != nil:
		return nil, c.bodyError(err)
	case len(body) > meta.MaxManifest:
		return nil, tooLarge
	case len(body) == 0:
		return nil, invalid(metav1.Noun_NOUN_MANIFEST, "manifest: got an empty body")
	}
	return body, c.Memory.GrowForManifest(c.r.Context(), &c.memory, body)
}
