package blobstest

import (
	"cmp"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// gcsPage and gcsUploadsPage are the lengths of listings. They are short, so that tests see several pages.
	gcsPage, gcsUploadsPage = 25, 1
	// gcsMinPart and gcsMaxParts are the limits of a multipart upload (quotas#requests).
	gcsMinPart, gcsMaxParts = 5 << 20, 10_000
)

// routeXML returns the method of the XML API (xml-api/reference-methods) that r calls.
func (g *GCS) routeXML(r *http.Request) (bucket, object string, m gcsMethod) {
	bucket, object, _ = strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	call := r.Method + " object"
	if object == "" {
		call = r.Method + " bucket"
	}
	for _, subresource := range []string{"uploads", "uploadId", "delete", "versioning", "lifecycle", "object-lock"} {
		if r.URL.Query().Has(subresource) {
			call += "?" + subresource
		}
	}
	return bucket, object, map[string]gcsMethod{
		"HEAD bucket":            {"storage.buckets.get", "", func(*gcsCall) *gcsError { return nil }},
		"GET bucket":             {"storage.objects.list", "list-type prefix start-after continuation-token max-keys", g.listObjects},
		"GET bucket?uploads":     {"storage.multipartUploads.list", "uploads prefix key-marker upload-id-marker", g.listUploads},
		"POST bucket?delete":     {"storage.objects.delete", "delete", g.deleteObjects},
		"HEAD object":            {"storage.objects.get", "", g.getObject},
		"GET object":             {"storage.objects.get", "", g.getObject},
		"PUT object":             {"storage.objects.create", "", g.putObject},
		"DELETE object":          {"storage.objects.delete", "", g.deleteObject},
		"POST object?uploads":    {"storage.multipartUploads.create", "uploads", g.startUpload},
		"PUT object?uploadId":    {"storage.multipartUploads.create", "uploadId partNumber", g.putPart},
		"POST object?uploadId":   {"storage.multipartUploads.create", "uploadId", g.completeUpload},
		"GET object?uploadId":    {"storage.multipartUploads.listParts", "uploadId", g.listParts},
		"DELETE object?uploadId": {"storage.multipartUploads.abort", "uploadId", g.abortUpload},
	}[call]
}

// respond writes an XML document with the given root element.
func (c *gcsCall) respond(root string, body any) *gcsError {
	c.w.Header().Set("Content-Type", "application/xml")
	_ = xml.NewEncoder(c.w).EncodeElement(body, xml.StartElement{Name: xml.Name{Local: root}}) // fails only if the client has disconnected
	return nil
}

// listObjects follows xml-api/get-bucket-list, in which a continuation token is an encoded name.
func (g *GCS) listObjects(c *gcsCall) *gcsError {
	type entry struct {
		Key          string
		Size         int64
		LastModified time.Time
	}
	var page struct {
		Name                  string
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		Contents              []entry
	}
	query := c.r.URL.Query()
	continued, err := base64.StdEncoding.DecodeString(query.Get("continuation-token"))
	if err != nil {
		return gcsInvalid("The continuation token is invalid.")
	}
	limit, _ := strconv.Atoi(query.Get("max-keys"))
	limit, page.Name = min(cmp.Or(limit, gcsPage), gcsPage), c.bucket.name
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(c.bucket.objects)) {
		if !strings.HasPrefix(name, query.Get("prefix")) || name <= max(query.Get("start-after"), string(continued)) {
			continue
		}
		if len(page.Contents) == limit {
			page.IsTruncated, page.NextContinuationToken = true, base64.StdEncoding.EncodeToString([]byte(page.Contents[limit-1].Key))
			break
		}
		o := c.bucket.objects[name]
		page.Contents = append(page.Contents, entry{name, o.size, o.written.UTC()})
	}
	return c.respond("ListBucketResult", page)
}

// deleteObjects follows xml-api/post-bucket.
func (g *GCS) deleteObjects(c *gcsCall) *gcsError {
	var list struct{ Object []struct{ Key string } }
	if err := xml.NewDecoder(c.r.Body).Decode(&list); err != nil || len(list.Object) > 1000 {
		return gcsInvalid("The body must name at most 1,000 objects.")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, o := range list.Object {
		c.bucket.objects[o.Key].remove()
		delete(c.bucket.objects, o.Key)
	}
	return c.respond("DeleteResult", struct{}{})
}

// getObject follows xml-api/get-object-download.
func (g *GCS) getObject(c *gcsCall) *gcsError {
	o, content, e := g.open(c.bucket, c.object)
	if e != nil {
		return e
	}
	defer func() { _ = content.Close() }() // read-only
	var first int64
	if _, err := fmt.Sscanf(c.r.Header.Get("Range"), "bytes=%d-", &first); err == nil && first >= o.size {
		return &gcsError{http.StatusRequestedRangeNotSatisfiable, "InvalidRange", "", "The requested range cannot be satisfied."}
	}
	h := c.w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("ETag", o.etag)
	h.Set("X-Goog-Generation", strconv.FormatInt(o.generation, 10))
	h.Add("X-Goog-Hash", "crc32c="+o.crc32c)
	for name, value := range o.metadata {
		h.Set(c.vendor+"Meta-"+name, value)
	}
	http.ServeContent(c.w, c.r, "", o.written, content)
	return nil
}

// receiveBody stores the request's body and verifies Content-MD5 (xml-api/put-object-upload).
func (g *GCS) receiveBody(c *gcsCall) (*gcsObject, *gcsError) {
	o, e := g.receive(c.r.Body)
	if e != nil {
		return nil, e
	}
	if sum := c.r.Header.Get("Content-Md5"); sum != "" && sum != o.md5 {
		o.remove()
		return nil, &gcsError{http.StatusBadRequest, "BadDigest", "", "The MD5 you specified did not match what we computed."}
	}
	o.metadata = map[string]string{}
	for name := range c.r.Header {
		if key, ok := strings.CutPrefix(name, c.vendor+"Meta-"); ok {
			o.metadata[key] = c.r.Header.Get(name)
		}
	}
	c.w.Header().Set("ETag", o.etag)
	return o, nil
}

// putObject ignores If-Match and If-None-Match, which apply only to reads (request-preconditions).
func (g *GCS) putObject(c *gcsCall) *gcsError {
	o, e := g.receiveBody(c)
	if e != nil {
		return e
	}
	return g.commit(c.bucket, c.object, o, "")
}

// startUpload follows xml-api/post-object-multipart.
func (g *GCS) startUpload(c *gcsCall) *gcsError {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.serial++
	id := fmt.Sprintf("ABPnzm+%d=", g.serial)
	c.bucket.uploads[id] = &gcsUpload{name: c.object, parts: map[int]*gcsObject{}, started: time.Now()}
	return c.respond("InitiateMultipartUploadResult", struct {
		ID string `xml:"UploadId"`
	}{id})
}

// withUpload calls fn with GCS.mu held.
func (g *GCS) withUpload(c *gcsCall, fn func(*gcsUpload) *gcsError) *gcsError {
	g.mu.Lock()
	defer g.mu.Unlock()
	u := c.bucket.uploads[c.r.URL.Query().Get("uploadId")]
	if u == nil || u.name != c.object {
		return &gcsError{http.StatusNotFound, "NoSuchUpload", "", "The requested upload was not found."}
	}
	return fn(u)
}

// putPart follows xml-api/put-object-multipart.
func (g *GCS) putPart(c *gcsCall) *gcsError {
	number, err := strconv.Atoi(c.r.URL.Query().Get("partNumber"))
	if err != nil || number < 1 || number > gcsMaxParts {
		return gcsInvalid("The part number must be 1 to 10,000.")
	}
	part, e := g.receiveBody(c)
	if e != nil {
		return e
	}
	e = g.withUpload(c, func(u *gcsUpload) *gcsError {
		u.parts[number].remove()
		u.parts[number] = part
		return nil
	})
	if e != nil {
		part.remove()
	}
	return e
}

// completeUpload follows xml-api/post-object-complete. Parts that the request does not list are discarded.
func (g *GCS) completeUpload(c *gcsCall) *gcsError {
	var list struct {
		Part []struct {
			PartNumber int
			ETag       string
		}
	}
	if err := xml.NewDecoder(c.r.Body).Decode(&list); err != nil || len(list.Part) == 0 {
		return gcsInvalid("The body must list the parts.")
	}
	var contents []io.Reader
	var files []*os.File
	defer func() {
		for _, f := range files {
			_ = f.Close() // read-only
		}
	}()
	e := g.withUpload(c, func(u *gcsUpload) *gcsError {
		for i, p := range list.Part {
			switch part := u.parts[p.PartNumber]; {
			case i > 0 && p.PartNumber <= list.Part[i-1].PartNumber:
				return &gcsError{http.StatusBadRequest, "InvalidPartOrder", "", "The parts are not in ascending order."}
			case part == nil || part.etag != p.ETag:
				return &gcsError{http.StatusBadRequest, "InvalidPart", "", "A part was not found, or has another ETag."}
			case part.size < gcsMinPart && i < len(list.Part)-1:
				return gcsInvalid("Only the last part may be smaller than 5 MiB.")
			}
			f, err := os.Open(u.parts[p.PartNumber].file)
			if err != nil {
				return gcsInternal(err)
			}
			files, contents = append(files, f), append(contents, f)
		}
		return nil
	})
	if e != nil {
		return e
	}
	o, e := g.writeFile(io.MultiReader(contents...))
	if e != nil {
		return e
	}
	o.etag = fmt.Sprintf(`"%x-%d"`, o.crc32c, len(list.Part)) // an object from a multipart upload has no MD5
	return g.withUpload(c, func(u *gcsUpload) *gcsError {
		if e := g.commitLocked(c.bucket, c.object, o, ""); e != nil {
			return e
		}
		c.endUpload(u)
		return c.respond("CompleteMultipartUploadResult", struct{ ETag string }{o.etag})
	})
}

func (c *gcsCall) endUpload(u *gcsUpload) {
	for _, part := range u.parts {
		part.remove()
	}
	delete(c.bucket.uploads, c.r.URL.Query().Get("uploadId"))
}

// abortUpload follows xml-api/delete-multipart.
func (g *GCS) abortUpload(c *gcsCall) *gcsError {
	return g.withUpload(c, func(u *gcsUpload) *gcsError {
		c.endUpload(u)
		c.w.WriteHeader(http.StatusNoContent)
		return nil
	})
}

// listParts follows xml-api/get-object-multipart.
func (g *GCS) listParts(c *gcsCall) *gcsError {
	return g.withUpload(c, func(u *gcsUpload) *gcsError {
		var page struct{ Part []struct{ PartNumber int } }
		for _, number := range slices.Sorted(maps.Keys(u.parts)) {
			page.Part = append(page.Part, struct{ PartNumber int }{number})
		}
		return c.respond("ListPartsResult", page)
	})
}

// listUploads follows xml-api/get-bucket-uploads.
func (g *GCS) listUploads(c *gcsCall) *gcsError {
	type entry struct {
		Key       string
		ID        string `xml:"UploadId"`
		Initiated time.Time
	}
	var page struct {
		IsTruncated bool
		NextKey     string `xml:"NextKeyMarker,omitempty"`
		NextID      string `xml:"NextUploadIdMarker,omitempty"`
		Upload      []entry
	}
	query := c.r.URL.Query()
	afterKey, afterID := query.Get("key-marker"), query.Get("upload-id-marker")
	g.mu.Lock()
	defer g.mu.Unlock()
	for id, u := range c.bucket.uploads {
		if strings.HasPrefix(u.name, query.Get("prefix")) && (u.name > afterKey || (u.name == afterKey && afterID != "" && id > afterID)) {
			page.Upload = append(page.Upload, entry{u.name, id, u.started.UTC()})
		}
	}
	slices.SortFunc(page.Upload, func(a, b entry) int { return cmp.Or(strings.Compare(a.Key, b.Key), strings.Compare(a.ID, b.ID)) })
	if len(page.Upload) > gcsUploadsPage {
		last := page.Upload[gcsUploadsPage-1]
		page.IsTruncated, page.NextKey, page.NextID, page.Upload = true, last.Key, last.ID, page.Upload[:gcsUploadsPage]
	}
	return c.respond("ListMultipartUploadsResult", page)
}
