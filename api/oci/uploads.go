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

// uploader handles the requests that start, continue, finish or inspect an upload.
type uploader struct {
	*call
	repo *push.Repository
}

// cleanupTimeout limits work that continues after the client has disconnected, such as saving the received bytes.
const cleanupTimeout = 10 * time.Second

// postUpload mounts a blob, receives a whole blob, or opens an upload (end-4 and end-11).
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
	id, err := c.startUpload(algorithm)
	if err != nil {
		return err
	}
	c.setUploadHeaders(id, 0)
	return c.writeEmpty(http.StatusAccepted)
}

// startUpload starts a deferred upload if possible, and otherwise records one.
func (c uploader) startUpload(algorithm byte) (id string, err error) {
	if c.repo.Defers(algorithm) {
		err = c.view(false, func(v *meta.View) (err error) {
			id, err = c.repo.Start(c.r.Context(), v)
			return err
		})
	}
	if id == "" && err == nil {
		id, _, err = c.repo.Open(c.r.Context(), algorithm)
	}
	return id, err
}

// setUploadHeaders tells the client where to continue the upload. An empty upload has the range "0-0", as in other
// registries, because the syntax has no empty range. The query is ignored. It exists because scripts append "&digest=" to
// distribution's URLs, which have one.
func (c uploader) setUploadHeaders(id string, offset int64) {
	c.setLocation("/v2/"+c.name+"/blobs/uploads/"+id, url.Values{"_state": {"path"}})
	if c.LocationBase == "" && c.isOllama() {
		c.w.Header().Set("Location", requestOrigin(c.r)+c.w.Header().Get("Location"))
	}
	c.w.Header().Set("Docker-Upload-UUID", id)
	c.w.Header().Set("Range", "0-"+strconv.FormatInt(max(offset-1, 0), 10))
}

// mount mounts a blob from another repository (end-11). If it returns false, the caller opens an upload instead. A
// malformed digest or source is not an error, because clients may send another registry's name for the source.
func (c uploader) mount() (done bool, err error) {
	d, err := meta.ParseDigest(c.query.Get("mount"))
	from := c.query.Get("from")
	if err != nil || (from != "" && meta.ParseRepository(from) != nil) {
		return false, nil
	}
	source, err := c.mountSource(d, from)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if mounted, err := c.repo.Mount(c.r.Context(), d, source); !mounted {
		return false, err // err is nil if the blob was deleted since the View
	}
	return true, c.respondStored(d, nil)
}

// mountSource returns a repository that has the blob and that the caller may pull from, preferring from. If only the
// token's scope is missing, the caller is challenged to get a new token.
func (c uploader) mountSource(d meta.Digest, from string) (source string, err error) {
	pull := func(repository string) policy.Access { return policy.Access{Repository: repository, Verb: policy.Pull} }
	inScope := func(repository string) bool {
		return c.identity.InScope(pull("")) || c.identity.InScope(pull(repository))
	}
	readable := func(repository string) bool {
		return (from == "" || from == repository || inScope(repository)) && c.Access.Allows(c.identity, pull(repository))
	}
	var named string // the name that the token must cover, which may be an alias of source
	err = c.view(false, func(v *meta.View) error {
		if from != "" && readable(from) {
			source, named = v.Access().Resolve(from), from
			if _, err := v.Layer(source, d); err == nil {
				return nil
			} else if meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
				return err
			}
		}
		source, err = v.MountSource(d, readable)
		named = source
		return err
	})
	if err == nil && !inScope(named) {
		return "", meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_POLICY,
			"authentication required: the token has no scope for the source repository of this mount")
	}
	return source, err
}

// getUpload returns an upload's status (end-13).
func (c uploader) getUpload() error {
	u, err := c.lookupUpload()
	if err != nil {
		return err
	}
	if err := checkOpen(u); err != nil {
		return err
	}
	c.setUploadHeaders(u.ID, u.GetOffset())
	return c.writeEmpty(http.StatusNoContent)
}

func checkOpen(u *push.Upload) error {
	if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
		return nil
	}
	return unknown(metav1.Noun_NOUN_UPLOAD, "upload %s: it has ended", u.ID)
}

// deleteUpload cancels an upload (end-14). It is idempotent.
func (c uploader) deleteUpload() error {
	release, err := c.writers.acquire(c.r.Context(), c.key(), func() {})
	if err != nil {
		return err
	}
	defer release()
	u, err := c.lookupUpload()
	if err != nil {
		return err
	}
	if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_CANCELLED {
		return c.writeEmpty(http.StatusNoContent)
	}
	if err := checkOpen(u); err != nil {
		return err
	}
	if err := c.repo.CancelUpload(c.r.Context(), u); err != nil {
		return err
	}
	return c.writeEmpty(http.StatusNoContent)
}
