package perf

import (
	"bytes"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// s3Sink is a minimal fake of an S3 server that accepts more data than any test disk holds. It verifies the checksum of each
// part of a multipart upload, discards the part, and keeps only the length. It keeps plain objects in memory, because nodes
// read those back. It checks no signatures and lists nothing.
type s3Sink struct {
	endpoint string

	mu      sync.Mutex // guards the fields below
	objects map[string]sinkObject
	// uploads holds the part sizes of each open upload, by ETag.
	uploads map[string]map[string]int64
	// tags generates ETags and upload IDs. discarded counts the bytes of all parts, and kept the bytes of all plain
	// objects.
	tags            int
	discarded, kept int64
}

// sinkObject is a stored object. A multipart object has no content.
type sinkObject struct {
	size      int64
	content   []byte
	etag, sum string
}

const sinkSum = "X-Amz-Meta-Pontoon-Crc32c"

func newS3Sink(t testing.TB) *s3Sink {
	s := &s3Sink{objects: map[string]sinkObject{}, uploads: map[string]map[string]int64{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.endpoint = server.URL
	return s
}

func (s *s3Sink) String() string { return "a stand-in for S3 that hashes and discards" }

func (s *s3Sink) YAML() string { return (&harness.Bucket{Endpoint: s.endpoint, Name: "layers"}).YAML() }

func (s *s3Sink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key, query := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/layers"), "/"), r.URL.Query()
	var body bytes.Buffer
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	into := io.Writer(sum)
	if !query.Has("partNumber") {
		body.Grow(int(max(r.ContentLength, 0)))
		into = io.MultiWriter(sum, &body)
	}
	size, err := io.CopyBuffer(into, r.Body, make([]byte, 128<<10))
	said := r.Header.Get("X-Amz-Checksum-Crc32c")
	if err != nil || r.Method == http.MethodPut && said != base64.StdEncoding.EncodeToString(sum.Sum(nil)) {
		writeSinkError(w, http.StatusBadRequest, "BadDigest")
		return
	}
	if key != "" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		s.send(w, r, key)
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.tags++
	etag := fmt.Sprintf(`"%d"`, s.tags)
	parts, open := s.uploads[query.Get("uploadId")]
	var named struct {
		Keys  []string `xml:"Object>Key"`
		ETags []string `xml:"Part>ETag"`
	}
	if r.Method == http.MethodPost {
		_ = xml.Unmarshal(body.Bytes(), &named) // the request that starts an upload has no body
	}
	switch old, there := s.objects[key]; {
	case query.Has("delete"):
		for _, key := range named.Keys {
			delete(s.objects, key)
		}
		fmt.Fprint(w, "<DeleteResult/>")
	case key == "" && (query.Has("list-type") || query.Has("uploads") || r.Method == http.MethodHead):
		fmt.Fprint(w, "<Result><IsTruncated>false</IsTruncated></Result>")
	case key == "":
		writeSinkError(w, http.StatusNotImplemented, "NotImplemented")
	case query.Has("uploads"):
		s.uploads[strconv.Itoa(s.tags)] = map[string]int64{}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%d</UploadId></InitiateMultipartUploadResult>", s.tags)
	case query.Has("uploadId") && !open:
		writeSinkError(w, http.StatusNotFound, "NoSuchUpload")
	case open && r.Method == http.MethodPut:
		parts[etag], s.discarded = size, s.discarded+size
		w.Header().Set("ETag", etag)
	case open && r.Method == http.MethodPost:
		whole := sinkObject{etag: etag}
		for _, part := range named.ETags {
			whole.size += parts[part]
		}
		s.objects[key] = whole
		delete(s.uploads, query.Get("uploadId"))
		fmt.Fprint(w, "<CompleteMultipartUploadResult/>")
	case open:
		delete(s.uploads, query.Get("uploadId"))
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
	case r.Header.Get("If-Match") != "" && !there:
		writeSinkError(w, http.StatusNotFound, "NoSuchKey")
	case r.Header.Get("If-None-Match") != "" && there, r.Header.Get("If-Match") != "" && r.Header.Get("If-Match") != old.etag:
		writeSinkError(w, http.StatusPreconditionFailed, "PreconditionFailed")
	default:
		s.objects[key], s.kept = sinkObject{size, body.Bytes(), etag, r.Header.Get(sinkSum)}, s.kept+size
		w.Header().Set("ETag", etag)
	}
}

func (s *s3Sink) send(w http.ResponseWriter, r *http.Request, key string) {
	s.mu.Lock()
	object, there := s.objects[key]
	s.mu.Unlock()
	switch {
	case !there:
		writeSinkError(w, http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodHead:
		w.Header().Set("Content-Length", strconv.FormatInt(object.size, 10))
	case object.size != int64(len(object.content)):
		writeSinkError(w, http.StatusNotImplemented, "NotImplemented")
	default:
		w.Header().Set("ETag", object.etag)
		w.Header().Set(sinkSum, object.sum)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(object.content))
	}
}

func writeSinkError(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>says a stand-in for S3</Message></Error>", code)
}
