package gcs

import (
	"context"
	"crypto/rand"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

const trialBody = "pontoon tests its permissions\n"

// Try tests the store's permissions by making each kind of call that a registry makes, under a unique prefix that holds
// no layers. It writes only after confirming that it can clean up, and stops at the first call that gets no response.
func (s *Store) Try(ctx context.Context) s3.Trial {
	t := &trial{s: s, folder: auxiliaryPrefix + "probe/" + strings.ToLower(rand.Text()) + "/"}
	bucket := s.config.endpoint() + "/" + s.config.Bucket + "?prefix=" + escape(s.config.prefix()+t.folder)
	t.send(ctx, "listing objects", request{method: http.MethodGet, url: bucket + "&list-type=2"})
	t.send(ctx, "listing multipart uploads", request{method: http.MethodGet, url: bucket + "&uploads"})
	if t.unresponsive {
		return t.Trial
	}
	_, err := s.generation(ctx, t.folder+"object")
	t.try("reading objects", ignoreNotFound(err))
	t.write(ctx)
	t.upload(ctx)
	if _, err := s.signURL(ctx, s.transport.identity.Load(), t.folder+"object", time.Minute); err != nil {
		t.skip(fmt.Sprintf("redirects, because URLs cannot be signed, so nodes serve all layers themselves: %v", err))
	}
	return t.Trial
}

// trial holds the state of one call to Try.
type trial struct {
	s3.Trial
	s      *Store
	folder string
	// unresponsive is set once a call gets no response.
	unresponsive bool
}

// try records the result of a call, and reports whether it succeeded.
func (t *trial) try(call string, err error) bool {
	if err != nil && !t.unresponsive {
		t.unresponsive = isNoResponse(err)
		t.Failed = append(t.Failed, s3.FailedCall{Call: call, Right: deniedPermission(err), Err: err})
	}
	return err == nil
}

func isNoResponse(err error) bool {
	return errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, context.Canceled)
}

func (t *trial) send(ctx context.Context, call string, r request) (response, bool) {
	if t.unresponsive {
		return response{}, false
	}
	resp, err := t.s.do(ctx, r)
	return resp, t.try(call, err)
}

func (t *trial) skip(description string) {
	if !t.unresponsive {
		t.Untried = append(t.Untried, description)
	}
}

func ignoreNotFound(err error) error {
	if errors.Is(err, blobs.ErrNotFound) {
		return nil
	}
	return err
}

// cleanUp sends a DELETE request, even if ctx has ended.
func (t *trial) cleanUp(ctx context.Context, url string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s3.TidyTime/2)
	defer cancel()
	if _, err := t.s.do(ctx, request{method: http.MethodDelete, url: url}); ignoreNotFound(err) != nil {
		t.Left = t.s.config.prefix() + t.folder
	}
}

func (t *trial) write(ctx context.Context) {
	key := t.folder + "object"
	if !t.try("deleting objects", t.s.delete(ctx, key)) {
		t.skip("creating objects, because the test object could not be deleted")
		return
	}
	if settings, _ := t.s.readSettings(ctx); settings.locksObjects() || settings.Versioning.Enabled { // Inspect reports unreadable settings
		// A write whose precondition fails needs the permission too, and leaves nothing.
		if _, err := t.s.upload(ctx, key, []byte(trialBody), unusedGeneration); !errors.Is(err, blobs.ErrChanged) {
			t.try("creating objects", ignoreNotFound(err))
		}
		return
	}
	_, err := t.s.upload(ctx, key, []byte(trialBody), absent)
	if t.try("creating objects", err) || isNoResponse(err) {
		t.cleanUp(ctx, t.s.objectURL(key))
	}
}

// upload starts a multipart upload, adds a part and aborts it.
func (t *trial) upload(ctx context.Context) {
	if t.unresponsive {
		return
	}
	object := t.s.config.endpoint() + t.s.xmlPath(t.folder+"upload")
	// Errors other than a denial concern the upload ID.
	if _, err := t.s.do(ctx, request{method: http.MethodDelete, url: object + "?uploadId=none"}); Denied(err) {
		t.try("aborting multipart uploads", err)
		t.skip("multipart uploads, because they could not be aborted")
		return
	}
	const call = "multipart uploads"
	resp, ok := t.send(ctx, call, request{method: http.MethodPost, url: object + "?uploads"})
	var created struct {
		ID string `xml:"UploadId"`
	}
	if !ok || !t.try(call, xml.Unmarshal(resp.body, &created)) {
		return
	}
	upload := object + "?uploadId=" + escape(created.ID)
	defer t.cleanUp(ctx, upload)
	t.send(ctx, call, request{method: http.MethodPut, url: upload + "&partNumber=1", body: []byte(trialBody)})
	t.send(ctx, "listing parts", request{method: http.MethodGet, url: upload})
}
