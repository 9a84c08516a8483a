package remotetest

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/opencontainers/go-digest"
)

// upload is an upload session.
type upload struct {
	repository string
	data       []byte
	// chunks has the size of each request body in data.
	chunks []int
}

// session returns the upload session that the request names, or nil.
func (c *call) session() *upload {
	if u := c.uploads[c.ref]; c.kind == kindUpload && u != nil && u.repository == c.name {
		return u
	}
	return nil
}

// serveUpload follows registry/handlers/blobupload.go in https://github.com/distribution/distribution. Unlike
// Distribution, it discards a chunk that did not arrive completely.
func (c *call) serveUpload() http.HandlerFunc {
	query := c.req.URL.Query()
	if c.req.Method == http.MethodPost {
		d := digest.Digest(query.Get("mount"))
		if blob, ok := c.find(query.Get("from")).blobs[d]; ok && !c.options.NoMount {
			c.findOrCreate(c.name).blobs[d] = blob
			return reply(http.StatusCreated, "", nil)
		}
		c.serial++
		c.ref = strconv.Itoa(c.serial)
		c.uploads[c.ref] = &upload{repository: c.name}
	}
	u := c.session()
	switch {
	case u == nil:
		return errorHandler(http.StatusNotFound, "BLOB_UPLOAD_UNKNOWN")
	case c.isRead():
		return c.progress(http.StatusNoContent, u)
	case c.req.Method == http.MethodDelete:
		delete(c.uploads, c.ref)
		return reply(http.StatusNoContent, "", nil)
	case c.req.Method != http.MethodPost && !c.continues(u):
		return errorHandler(http.StatusRequestedRangeNotSatisfiable, "RANGE_INVALID")
	case len(c.body) > 0:
		u.data, u.chunks = append(u.data, c.body...), append(u.chunks, len(c.body))
	}
	if !query.Has("digest") {
		return c.progress(http.StatusAccepted, u)
	}
	delete(c.uploads, c.ref)
	if !matchesDigest(query.Get("digest"), u.data) {
		return errorHandler(http.StatusBadRequest, "DIGEST_INVALID")
	}
	c.findOrCreate(c.name).blobs[digest.Digest(query.Get("digest"))] = u.data
	return reply(http.StatusCreated, "", nil)
}

// continues reports whether the request uses the session's latest Location and starts where the session's data ends.
func (c *call) continues(u *upload) bool {
	if c.locationHasState() && c.req.URL.Query().Get("_state") != strconv.Itoa(len(u.data)) {
		return false
	}
	start, end, ok := c.contentRange()
	return c.req.Header.Get("Content-Range") == "" || (ok && start == len(u.data) && end-start+1 == len(c.body))
}

func (c *call) locationHasState() bool {
	return c.options.Profile == nil || !c.options.Profile.fixedLocation
}

func (c *call) contentRange() (start, end int, ok bool) {
	_, err := fmt.Sscanf(c.req.Header.Get("Content-Range"), "%d-%d", &start, &end)
	return start, end, err == nil && start >= 0
}

func (c *call) progress(status int, u *upload) http.HandlerFunc {
	location := "/v2/" + c.name + "/blobs/uploads/" + c.ref
	if c.locationHasState() {
		location += "?_state=" + strconv.Itoa(len(u.data))
	}
	if p := c.options.Profile; p != nil && !p.relativeLocation {
		location = c.origin() + location
	}
	c.header.Set("Location", location)
	c.header.Set("Range", fmt.Sprintf("0-%d", max(len(u.data)-1, 0)))
	return reply(status, "", nil)
}
