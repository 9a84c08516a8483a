package oci

import (
	"net/http"
	"strconv"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// getBlob handles GET and HEAD of a blob (end-2). HEAD makes no storage call.
func (c *call) getBlob() error {
	d, err := meta.ParseDigest(c.ref)
	if err != nil {
		return err
	}
	head := c.r.Method == http.MethodHead
	row, renew, err := c.lookupBlob(d, head)
	if c.mayFetch() {
		row, err = c.proxyBlob(d, row, err)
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
		return c.writeNotModified()
	}
	header.Set("Content-Type", "application/octet-stream")
	if head {
		header.Set("Content-Length", strconv.FormatInt(row.GetSize(), 10))
		c.sent = true
		c.w.WriteHeader(http.StatusOK)
		return nil
	}
	b := storedBlob{c, d, row}
	if url := b.agentURL(); url != "" {
		header.Set("Location", url)
		header.Set("Cache-Control", "no-store")
		return c.writeEmpty(http.StatusTemporaryRedirect)
	}
	if url, ok := b.presign(); ok {
		header.Set("Location", url)
		return c.writeEmpty(http.StatusTemporaryRedirect)
	}
	return c.retryableIfProxied(b.serve())
}

// lookupBlob returns a blob's location and whether a pusher's HEAD must renew its garbage collection grace period (GC-8).
func (c *call) lookupBlob(d meta.Digest, head bool) (b *metav1.Blob, renew bool, err error) {
	err = c.view(true, func(v *meta.View) error {
		if b, err = c.admittedLayer(v, d); err != nil {
			return err
		}
		if head && c.mayPush() {
			renew, err = v.NeedsConfirm(c.name, d)
		}
		return err
	})
	if err == nil && head && !c.Standby && c.proxied == nil && c.mayPush() {
		err = c.pushService.CheckReachable(c.r.Context(), d)
	}
	return b, renew, err
}

// confirm renews the grace period of content before a pusher is told that it exists. Otherwise garbage collection could
// delete it before the push completes (GC-8). No push follows on a standby.
func (c *call) confirm(content *metav1.ConfirmContent) error {
	if c.Standby {
		return nil
	}
	_, err := c.propose(c.r.Context(), &metav1.Command{Kind: &metav1.Command_ConfirmContent{ConfirmContent: content}})
	return err
}

// deleteBlob handles DELETE of a blob (end-10).
func (c *call) deleteBlob() error {
	d, err := meta.ParseDigest(c.ref)
	if err != nil {
		return err
	}
	if err := c.checkDeleteEnabled(); err != nil {
		return err
	}
	_, err = c.propose(c.r.Context(), &metav1.Command{Kind: &metav1.Command_DeleteBlob{DeleteBlob: &metav1.DeleteBlob{
		Repository: c.name, Digest: d.Bytes(),
	}}})
	if err != nil {
		return c.deleteBlobError(d, err)
	}
	c.w.Header().Set(headerDigest, d.String())
	return c.writeEmpty(http.StatusAccepted)
}

// deleteBlobError turns "in use" into 404 if d is a manifest body, which clients do not see as a blob.
func (c *call) deleteBlobError(d meta.Digest, cause error) error {
	if meta.KindOf(cause) != metav1.Kind_KIND_UNSUPPORTED {
		return cause
	}
	return c.view(false, func(v *meta.View) error {
		if _, err := v.Layer(c.name, d); err != nil {
			return err
		}
		return cause
	})
}

func (c *call) checkDeleteEnabled() error {
	if c.Delete {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED, "deletion is disabled in the configuration")
}
