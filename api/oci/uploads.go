package oci

import (
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// uploader answers the requests that begin, continue, end or look at an upload.
type uploader struct {
	*call
	into *push.Repository
}

// settle bounds what is done for a client that has gone: saving what arrived.
const settle = 10 * time.Second

// postUpload is end-4 and end-11: a mount, a whole blob in one request, or an open upload.
func (c uploader) postUpload() error {
	if c.query.Has("mount") {
		if done, err := c.mount(); done || err != nil {
			return err
		}
	}
	if c.query.Has("digest") {
		return c.postBlob()
	}
	algorithm := meta.SHA256
	if name := c.query.Get("digest-algorithm"); name != "" {
		var err error
		if algorithm, err = meta.ParseAlgorithm(name); err != nil {
			return err
		}
	}
	id, _, err := c.into.Open(c.r.Context(), algorithm)
	if err != nil {
		return err
	}
	c.uploadHeaders(id, 0)
	return c.empty(http.StatusAccepted)
}

// uploadHeaders say where the upload goes on. For no bytes at all the range is
// "0-0" like everywhere: the grammar has no empty range. The query says nothing and may be left out. It is there because
// distribution's addresses have one, to which scripts append "&digest=".
func (c uploader) uploadHeaders(id string, offset int64) {
	c.location("/v2/"+c.name+"/blobs/uploads/"+id, url.Values{"_state": {"path"}})
	c.w.Header().Set("Docker-Upload-UUID", id)
	c.w.Header().Set("Range", "0-"+strconv.FormatInt(max(offset-1, 0), 10))
}

// mount is end-11. It answers false when nothing can be mounted, and the caller opens an upload: also for a digest or a
// name that nothing can have, since clients name where an image came from in another registry's words.
func (c uploader) mount() (done bool, err error) {
	d, err := meta.ParseDigest(c.query.Get("mount"))
	if err != nil {
		return false, nil
	}
	from := c.query.Get("from")
	if from != "" && meta.ParseRepository(from) != nil {
		return false, nil
	}
	source, err := c.mountSource(d, from)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if mounted, err := c.into.Mount(c.r.Context(), d, source); !mounted {
		return false, err // none if it was deleted since the View: the client uploads
	}
	c.blobLocation(d)
	return true, c.empty(http.StatusCreated)
}

// mountSource answers a repository that has the blob and that the caller may pull from: the one that was named, else any. A
// caller whose token alone is in the way is challenged to fetch another.
func (c uploader) mountSource(d meta.Digest, from string) (source string, err error) {
	pull := func(repository string) policy.Access { return policy.Access{Repository: repository, Verb: policy.Pull} }
	inScope := func(repository string) bool {
		return c.who.InScope(pull("")) || c.who.InScope(pull(repository))
	}
	readable := func(repository string) bool {
		return (from == "" || from == repository || inScope(repository)) && c.Access.Allows(c.who, pull(repository))
	}
	err = c.view(false, func(v *meta.View) error {
		if from != "" && readable(from) {
			if _, err := v.Layer(from, d); err == nil {
				source = from
				return nil
			} else if meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
				return err
			}
		}
		source, err = v.MountSource(d, readable)
		return err
	})
	if err == nil && !inScope(source) {
		return "", meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_POLICY,
			"authentication required: the token has no scope for the source repository of this mount")
	}
	return source, err
}

// getUpload is end-13.
func (c uploader) getUpload() error {
	u, err := c.lookUpload()
	if err != nil {
		return err
	}
	if err := mustBeOpen(u); err != nil {
		return err
	}
	c.uploadHeaders(u.ID, u.GetOffset())
	return c.empty(http.StatusNoContent)
}

func mustBeOpen(u *push.Upload) error {
	if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
		return nil
	}
	return unknown(metav1.Noun_NOUN_UPLOAD, "upload %s: it has ended", u.ID)
}

// deleteUpload is end-14; repeated, it answers the same.
func (c uploader) deleteUpload() error {
	leave, err := c.writers.enter(c.r.Context(), c.key(), func() {})
	if err != nil {
		return err
	}
	defer leave()
	u, err := c.lookUpload()
	if err != nil {
		return err
	}
	if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_CANCELLED {
		return c.empty(http.StatusNoContent)
	}
	if err := mustBeOpen(u); err != nil {
		return err
	}
	if err := c.into.Cancel(c.r.Context(), u.ID); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}
