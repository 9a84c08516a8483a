package oci

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// parseReference parses a tag or digest. Exactly one of the two results is set.
func parseReference(ref string) (tag string, d meta.Digest, err error) {
	if strings.Contains(ref, ":") {
		d, err = meta.ParseDigest(ref)
		return "", d, err
	}
	return ref, "", meta.ParseTag(ref)
}

// manifestInfo is a manifest as read from one View.
type manifestInfo struct {
	digest meta.Digest
	// tag is the requested tag, or nil for a request by digest.
	tag *metav1.Tag
	row *metav1.Manifest
	// body is set for a GET of a manifest that is stored in the metadata. blob locates a larger manifest.
	body []byte
	blob *metav1.Blob
	// renew is true if a pusher's HEAD must renew the grace period (GC-8).
	renew bool
	// writable is true if the caller is a mirror that may correct the tag's push time.
	writable bool
	// hit is true if a pull-through cache already had the manifest.
	hit bool
	admission
}

// getManifest handles GET and HEAD of a manifest (end-3). It serves the stored media type regardless of Accept, so
// clients that send no list or an incomplete one keep working.
func (c *call) getManifest() error {
	tag, d, err := parseReference(c.ref)
	if err != nil {
		return err
	}
	head := c.r.Method == http.MethodHead
	info, err := c.admittedManifest(tag, d, head)
	if err != nil {
		return err
	}
	if info.renew {
		if err := c.confirm(&metav1.ConfirmContent{Repository: c.name, Manifests: [][]byte{info.digest.Bytes()}}); err != nil {
			return err
		}
	}
	c.completeProxied(info)
	c.setDigestHeaders(info.digest)
	if notModified(c.r.Header, info.digest) {
		c.notePull(info.digest)
		return c.writeNotModified()
	}
	if head {
		// A HEAD counts as a pull, because a client that has the image sends nothing else. The exceptions are a mirror's
		// HEAD, and a HEAD by digest from a pusher, which only checks what it can skip.
		if (tag != "" && !c.setTagTimeHeaders(info)) || (tag == "" && !c.mayPush() && len(c.r.Header[meta.HeaderWritten]) == 0) {
			c.notePull(info.digest)
		}
		c.setHeader("Content-Type", info.row.GetMediaType())
		c.setHeader("Content-Length", strconv.FormatInt(info.row.GetSize(), 10))
		c.sent = true
		c.w.WriteHeader(http.StatusOK)
		return nil
	}
	if info.blob != nil && info.body == nil {
		if info.body, err = (storedBlob{c, info.digest, info.blob}).readManifest(); err != nil {
			return c.retryableIfProxied(err)
		}
	}
	c.notePull(info.digest)
	return c.writeJSON(http.StatusOK, info.row.GetMediaType(), info.body)
}

// lookupManifest reads everything that the response needs from one View. A read by tag never uses the stale-content
// fallback.
func (c *call) lookupManifest(tag string, d meta.Digest, head bool) (*manifestInfo, error) {
	info := &manifestInfo{digest: d}
	err := c.view(tag == "", func(v *meta.View) (err error) {
		*info = manifestInfo{digest: d} // an earlier View may have been discarded
		if tag != "" {
			if info.tag, err = v.Tag(c.name, tag); err != nil {
				return err
			}
			info.writable = head && c.mayCorrectPushTime(v)
			if info.digest, err = meta.UnpackDigest(info.tag.GetDigest()); err != nil {
				return err
			}
		}
		if info.row, err = v.ManifestSummary(c.name, info.digest); err != nil {
			return err
		}
		if info.row.GetLarge() {
			// HEAD checks this too, because a lost manifest must be pushed again (BLOB-7).
			if info.blob, err = v.BlobLocation(info.digest); err != nil {
				return lostManifest(info.digest, err)
			}
		}
		if head && c.skipsExistingImages() && !c.mayFetch() && c.mayPush() {
			if lost, err := v.HasLostLayer(c.name, info.digest); err != nil || lost {
				lostErr := unknown(metav1.Noun_NOUN_MANIFEST, "manifest %s: one of its layers is lost; push the image again", info.digest)
				return cmp.Or[error](err, lostErr)
			}
		}
		if err := c.evaluateAdmission(v, info); err != nil {
			return err
		}
		if err := c.checkRecentAdmits(info.admission); err != nil {
			return err
		}
		if tag == "" && (!head || !c.mayPush()) && c.reporting.Load() {
			if c.urgentPull, err = v.PullIsUrgent(c.name, d, time.Now().UnixNano()); err != nil {
				return err
			}
		}
		switch {
		case head && c.mayPush():
			info.renew, err = v.NeedsConfirm(c.name, info.digest)
		case !head && info.blob == nil:
			info.body, err = v.ManifestBody(info.digest)
		}
		return err
	})
	return info, err
}

// skipsExistingImages reports whether the client uploads nothing if a HEAD finds the manifest, so that its push would not
// repair a lost layer (BLOB-7). That is true of go-containerregistry, and therefore of crane, kaniko and ko. Other clients
// still find the manifest, because a runtime that already has the layer can start the image.
func (c *call) skipsExistingImages() bool {
	return strings.Contains(c.r.UserAgent(), "go-containerregistry")
}

// readManifest reserves memory for the body of a large manifest, and reads it from the store.
func (b storedBlob) readManifest() ([]byte, error) {
	if b.row.GetSize() > meta.MaxManifest {
		return nil, fmt.Errorf("read manifest %s: it has %d bytes", b.digest, b.row.GetSize())
	}
	if err := b.memory.MoveTo(b.r.Context(), b.Memory.LargeManifests); err != nil {
		return nil, err
	}
	if err := b.memory.Grow(b.r.Context(), b.row.GetSize()); err != nil {
		return nil, err
	}
	in, err := b.open(span{0, b.row.GetSize()})
	if err != nil {
		return nil, lostManifest(b.digest, err)
	}
	body := make([]byte, b.row.GetSize())
	_, err = io.ReadFull(in, body)
	if cerr := in.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = verifyDigest(b.digest, body)
	}
	if err != nil {
		return nil, lostManifest(b.digest, b.diagnose(fmt.Errorf("read manifest %s: %w", b.digest, err)))
	}
	return body, nil
}

// verifyDigest returns blobs.ErrCorrupt if body does not match d.
func verifyDigest(d meta.Digest, body []byte) error {
	s := push.NewSum(d.Algorithm())
	_, _ = s.Write(body) // a hash never fails
	computed, err := s.Digest()
	if err == nil && computed != d {
		err = fmt.Errorf("%w: its digest is %s", blobs.ErrCorrupt, computed)
	}
	return err
}

// lostManifest turns a not-found error for a manifest's body into one for the manifest.
func lostManifest(d meta.Digest, err error) error {
	if meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return err
	}
	return unknown(metav1.Noun_NOUN_MANIFEST, "manifest %s: its bytes are lost; push it again", d)
}

// deleteManifest deletes a tag, or a manifest with all its tags (end-9).
func (c *call) deleteManifest() error {
	tag, d, err := parseReference(c.ref)
	if err != nil {
		return err
	}
	if err := c.checkDeleteEnabled(); err != nil {
		return err
	}
	condition, err := tagCondition(c.r.Header)
	if err != nil {
		return err
	}
	if condition.GetAbsent() || (condition != nil && tag == "") {
		return invalid(metav1.Noun_NOUN_TAG, "precondition: expected If-Match on DELETE of a tag, got another")
	}
	cmd := &metav1.Command{Kind: &metav1.Command_DeleteManifest{DeleteManifest: &metav1.DeleteManifest{
		Repository: c.name, Digest: d.Bytes(),
	}}}
	if tag != "" {
		cmd.Kind = &metav1.Command_DeleteTag{DeleteTag: &metav1.DeleteTag{
			Repository: c.name, Tag: tag, Condition: condition,
		}}
	}
	if _, err := c.propose(c.r.Context(), cmd); err != nil {
		return err
	}
	if d != "" {
		c.w.Header().Set(headerDigest, d.String())
	}
	return c.writeEmpty(http.StatusAccepted)
}
