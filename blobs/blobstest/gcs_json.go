package blobstest

import (
	"encoding/json"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// routeJSON returns the method of the JSON API (json_api/v1) that r calls. Object names are one escaped path segment.
func (g *GCS) routeJSON(r *http.Request) (bucket, object string, m gcsMethod) {
	prefix, rest, _ := strings.Cut(r.URL.EscapedPath(), "/storage/v1/b/")
	path := strings.Split(rest, "/")
	for i := range path {
		path[i], _ = url.PathUnescape(path[i]) // the server has validated the path
	}
	if len(path) > 2 {
		object = path[2]
	}
	switch call := r.Method + prefix; {
	case call == "GET" && len(path) == 1:
		m = gcsMethod{"storage.buckets.get", "projection fields", g.getBucket}
	case call == "GET" && len(path) == 2: // Pontoon reads only the status
		m = gcsMethod{"storage.objects.list", "prefix maxResults fields", func(c *gcsCall) *gcsError {
			writeGCSJSON(c.w, http.StatusOK, map[string]string{"kind": "storage#objects"})
			return nil
		}}
	case call == "POST/upload" && len(path) == 2 && r.URL.Query().Get("uploadType") == "multipart":
		m = gcsMethod{"storage.objects.create", "uploadType ifGenerationMatch", g.insertObject}
	case call == "GET" && len(path) == 3:
		m = gcsMethod{"storage.objects.get", "fields", g.getMetadata}
	case call == "DELETE" && len(path) == 3:
		m = gcsMethod{"storage.objects.delete", "ifGenerationMatch", g.deleteObject}
	case call == "POST" && len(path) == 8 && path[3] == "rewriteTo":
		m = gcsMethod{"storage.objects.create", "maxBytesRewrittenPerCall rewriteToken", func(c *gcsCall) *gcsError {
			return g.rewrite(c, path[5], path[7])
		}}
	}
	return path[0], object, m
}

func (g *GCS) getBucket(c *gcsCall) *gcsError {
	g.mu.Lock()
	defer g.mu.Unlock()
	writeGCSJSON(c.w, http.StatusOK, json.RawMessage(c.bucket.settings))
	return nil
}

// resource returns the JSON form of o, in which 64-bit numbers are strings (json_api/v1/objects).
func (o *gcsObject) resource() map[string]string {
	return map[string]string{"generation": strconv.FormatInt(o.generation, 10), "size": strconv.FormatInt(o.size, 10), "crc32c": o.crc32c}
}

func (g *GCS) getMetadata(c *gcsCall) *gcsError {
	g.mu.Lock()
	defer g.mu.Unlock()
	o := c.bucket.objects[c.object]
	if o == nil {
		return errGCSNoObject
	}
	writeGCSJSON(c.w, http.StatusOK, o.resource())
	return nil
}

// insertObject takes the metadata and then the content (uploading-objects), and verifies the checksum (data-validation).
func (g *GCS) insertObject(c *gcsCall) *gcsError {
	kind, parameters, err := mime.ParseMediaType(c.r.Header.Get("Content-Type"))
	if err != nil || kind != "multipart/related" {
		return gcsInvalid("The content type must be multipart/related.")
	}
	parts := multipart.NewReader(c.r.Body, parameters["boundary"])
	var metadata struct {
		Name, CRC32C string
		Metadata     map[string]string
	}
	part, err := parts.NextPart()
	if err == nil {
		err = json.NewDecoder(part).Decode(&metadata)
	}
	if err == nil {
		part, err = parts.NextPart()
	}
	if err != nil || metadata.Name == "" {
		return gcsInvalid("Invalid multipart request: %v.", err)
	}
	o, e := g.receive(part)
	if e != nil {
		return e
	}
	o.metadata = metadata.Metadata
	if metadata.CRC32C != "" && metadata.CRC32C != o.crc32c {
		o.remove()
		return gcsInvalid("Provided CRC32C %q doesn't match calculated CRC32C %q.", metadata.CRC32C, o.crc32c)
	}
	if e := g.commit(c.bucket, metadata.Name, o, c.r.URL.Query().Get("ifGenerationMatch")); e != nil {
		return e
	}
	writeGCSJSON(c.w, http.StatusOK, o.resource())
	return nil
}

// rewrite always takes two calls, as a copy between locations may (json_api/v1/objects/rewrite).
func (g *GCS) rewrite(c *gcsCall, bucket, name string) *gcsError {
	const token = "more+to/copy="
	g.mu.Lock()
	target := g.buckets[bucket]
	g.mu.Unlock()
	if target == nil {
		return &gcsError{http.StatusNotFound, "NoSuchBucket", "notFound", "The specified bucket does not exist."}
	}
	_, content, e := g.open(c.bucket, c.object)
	if e != nil {
		return e
	}
	defer func() { _ = content.Close() }() // read-only
	if c.r.URL.Query().Get("rewriteToken") != token {
		writeGCSJSON(c.w, http.StatusOK, map[string]any{"done": false, "rewriteToken": token})
		return nil
	}
	o, e := g.receive(content)
	if e == nil {
		e = g.commit(target, name, o, "")
	}
	if e == nil {
		writeGCSJSON(c.w, http.StatusOK, map[string]any{"done": true, "resource": o.resource()})
	}
	return e
}
