package oci

import (
	"net/http"
	"strconv"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// getBlob is end-2. HEAD makes no storage call.
func (c *call) getBlob() error {
	d, err := meta.ParseDigest(c.ref)
	if err != nil {
		return err
	}
	head := c.r.Method == http.MethodHead
	row, renew, err := c.lookBlob(d, head)
	if c.from != nil {
		row, err = c.throughBlob(d, row, err)
	}
	if err != nil {
		return err
	}
	if renew {
		if err := c.confirm(&metav1.ConfirmContent{Repository: c.name, Blobs: [][]byte{d.Bytes()}}); err != nil {
			return err
		}
	}
	header := c.w.Header()
	header.Set(headerDigest, d.String())
	header.Set("ETag", etag(d))
	header.Set("Accept-Ranges", "bytes")
	if notModified(c.r.Header, d) {
		return c.notChanged()
	}
	header.Set("Content-Type", "application/octet-stream")
	if head {
		header.Set("Content-Length", strconv.FormatInt(row.GetSize(), 10))
		c.sent = true
		c.w.WriteHeader(http.StatusOK)
		return nil
	}
	b := stored{c, d, row}
	if url, ok := b.presign(); ok {
		header.Set("Location", url)
		return c.empty(http.StatusTemporaryRedirect)
	}
	return c.refetchable(b.serve())
}

// lookBlob finds where a blob is, and whether a pusher's HEAD must renew its grace (GC-8).
func (c *call) lookBlob(d meta.Digest, head bool) (b *metav1.Blob, renew bool, err error) {
	err = c.view(true, func(v *meta.View) error {
		if b, err = v.Layer(c.name, d); err != nil {
			return err
		}
		if head && c.mayPush() {
			renew, err = v.NeedsConfirm(c.name, d)
		}
		return err
	})
	return b, renew, err
}

// confirm renews the grace of what a pusher is about to be told exists; without
// it the answer would promise what garbage collection may break (GC-8).
func (c *call) confirm(content *metav1.ConfirmContent) error {
	_, err := c.propose(c.r.Context(), &metav1.Command{Kind: &metav1.Command_ConfirmContent{ConfirmContent: content}})
	return err
}

// deleteBlob is end-10.
func (c *call) deleteBlob() error {
	d, err := meta.ParseDigest(c.ref)
	if err != nil {
		return err
	}
	if err := c.deletionOn(); err != nil {
		return err
	}
	_, err = c.propose(c.r.Context(), &metav1.Command{Kind: &metav1.Command_DeleteBlob{DeleteBlob: &metav1.DeleteBlob{
		Repository: c.name, Digest: d.Bytes(),
	}}})
	if err != nil {
		return c.notDeleted(d, err)
	}
	c.w.Header().Set(headerDigest, d.String())
	return c.empty(http.StatusAccepted)
}

// notDeleted answers 404 instead of "in use" for the body of a manifest, which is no blob to clients.
func (c *call) notDeleted(d meta.Digest, refusal error) error {
	if meta.KindOf(refusal) != metav1.Kind_KIND_UNSUPPORTED {
		return refusal
	}
	return c.view(false, func(v *meta.View) error {
		if _, err := v.Layer(c.name, d); err != nil {
			return err
		}
		return refusal
	})
}

func (c *call) deletionOn() error {
	if c.Delete {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED, "deletion is disabled in the configuration")
}
