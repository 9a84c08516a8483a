package oci

import (
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pusher returns the request's repository for pushes by actor.
func (c *call) pusher(actor *metav1.Actor) *push.Repository {
	return c.pushService.Into(c.name, c.caller(actor))
}

// caller describes the request for package push.
func (c *call) caller(actor *metav1.Actor) push.Caller {
	return push.Caller{
		Envelope: &metav1.Envelope{
			Actor:         actor,
			ClientAddress: c.r.RemoteAddr,
			Host:          meta.ClientText(c.r.Host),
			UserAgent:     meta.ClientText(redact.Text(c.r.UserAgent())),
			RequestId:     c.RequestID(c.r.Context()),
			Provenance:    c.provenance(),
			Job:           meta.ClientText(c.r.Header.Get(meta.HeaderJob)),
		},
		Applied: func(res *metav1.Result) { c.setRevision(res.GetIndex()) },
	}
}

// Pusher returns the handler's Pusher.
func (h *Handler) Pusher() *push.Pusher { return h.pushService }

// lookupUpload reads the request's upload. A malformed ID is reported as unknown.
func (c uploader) lookupUpload() (u *push.Upload, err error) {
	if !isUploadID(c.ref) {
		return nil, unknown(metav1.Noun_NOUN_UPLOAD, "upload: got %q, expected an open upload of %s", clip(c.ref), c.name)
	}
	err = c.view(false, func(v *meta.View) error {
		u, err = c.repo.Upload(v, c.ref)
		return err
	})
	return u, err
}

func isUploadID(id string) bool {
	if len(id) != 32 {
		return false
	}
	for _, b := range []byte(id) {
		if (b < '0' || b > '9') && (b < 'a' || b > 'f') {
			return false
		}
	}
	return true
}
