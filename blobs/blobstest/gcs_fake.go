package blobstest

import (
	"bytes"
	"context"
	"encoding/xml"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/testport"
)

const fakeGCSInstall = "go install github.com/fsouza/fake-gcs-server@v1.56.1"

// StartFakeGCS runs fake-gcs-server with the empty buckets Bucket and those named in more, until the test ends. If it is not
// installed, the test fails with installation instructions.
//
// Requests to the JSON API reach the server unchanged. Its XML API is incomplete, so a proxy makes up for these gaps:
//
//   - It accepts PUT only in a signed URL, so the proxy adds the parameter by which it recognizes one.
//   - It reports a missing object in plain text, so the proxy responds with NoSuchKey.
//   - It ignores start-after, so the proxy filters listings.
//   - It has no multipart uploads, so the dialect (StartGCS) serves them, and the proxy stores each completed object.
//   - It cannot delete several objects at once, so the proxy responds with NotImplemented.
//   - It blocks all other requests while it receives an object, so the proxy receives the whole object first. Otherwise a PUT
//     that streams other objects would deadlock.
//
// It checks no tokens, signatures, permissions or write rates. Only the dialect covers these.
func StartFakeGCS(t testing.TB, more ...string) GCSServer {
	t.Helper()
	front := httptest.NewUnstartedServer(nil)
	dialect := newGCS(t, front, more)
	address := runFakeGCS(t, front.Listener.Addr().String(), append(more, dialect.Bucket))
	transport := &http.Transport{DisableCompression: true}
	t.Cleanup(transport.CloseIdleConnections)
	proxy := &httputil.ReverseProxy{
		Rewrite:        func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", address },
		ModifyResponse: completeFakeGCSResponse, Transport: transport, ErrorLog: log.New(io.Discard, "", 0),
	}
	var uploads sync.Mutex // makes completing an upload and storing its object one step
	front.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch query := r.URL.Query(); {
		case dialect.identity.handles(r) || query.Has("uploads"):
			dialect.serve(w, r)
		case query.Has("uploadId"):
			uploads.Lock()
			defer uploads.Unlock()
			dialect.serve(w, r) // the server buffers this short response until the handler returns
			if r.Method == http.MethodPost && dialect.moveOut(r) != nil {
				panic(http.ErrAbortHandler)
			}
		case query.Has("delete"):
			writeError(w, http.StatusBadRequest, "NotImplemented", "fake-gcs-server does not implement this request.")
		case r.Method == http.MethodPut:
			r.URL.RawQuery = "X-Goog-Algorithm=none"
			serveSpooled(w, r, proxy)
		default:
			proxy.ServeHTTP(w, r)
		}
	})
	serveUntilCleanup(t, front)
	return dialect.GCSServer
}

// serveSpooled receives the whole body of r before it calls next. It uses a file, because the suite measures the heap.
func serveSpooled(w http.ResponseWriter, r *http.Request, next http.Handler) {
	file, err := os.CreateTemp("", "fake-gcs-")
	if err != nil {
		writeError(w, http.StatusInternalServerError, "InternalError", err.Error())
		return
	}
	defer func() { _ = os.Remove(file.Name()) }()
	defer file.Close()
	size, err := io.Copy(file, r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(io.NewSectionReader(file, 0, size))
	next.ServeHTTP(w, r)
}

// moveOut removes the object that r names from the dialect, if it has it, and uploads it to the endpoint.
func (g *GCS) moveOut(r *http.Request) error {
	bucket, name, _ := g.routeXML(r)
	var o *gcsObject
	g.mu.Lock()
	if b := g.buckets[bucket]; b != nil {
		o = b.objects[name]
		delete(b.objects, name)
	}
	g.mu.Unlock()
	if o == nil {
		return nil
	}
	defer o.remove()
	content, err := os.Open(o.file)
	if err != nil {
		return err
	}
	return g.put(context.WithoutCancel(r.Context()), r.URL.EscapedPath(), content) // closes content
}

// runFakeGCS starts the process and returns its address. It serves the XML API only for the host name publicHost.
func runFakeGCS(t testing.TB, publicHost string, buckets []string) string {
	t.Helper()
	binary, err := exec.LookPath("fake-gcs-server")
	if err != nil {
		t.Fatalf("%v; get it with: %s", err, fakeGCSInstall)
	}
	seed := t.TempDir()
	for _, bucket := range buckets {
		if err := os.Mkdir(filepath.Join(seed, bucket), 0o750); err != nil {
			t.Fatal(err)
		}
	}
	address := testport.Borrow(t)
	host, port, _ := net.SplitHostPort(address)
	s := &Server{exited: make(chan struct{}), cmd: exec.Command(binary, //nolint:noctx // Stop kills it
		"-backend", "memory", "-data", seed, "-scheme", "http", "-host", host, "-port", port,
		"-public-host", publicHost, "-log-level", "error")}
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(s.exited)
		_ = s.cmd.Wait() // waitReady detects an early exit
	}()
	t.Cleanup(s.Stop)
	if !s.waitReady(t.Context(), address) {
		t.Fatalf("fake-gcs-server does not accept connections at %s", address)
	}
	return address
}

// completeFakeGCSResponse corrects the responses of the XML API.
func completeFakeGCSResponse(resp *http.Response) error {
	var body []byte
	switch after := resp.Request.URL.Query().Get("start-after"); {
	case strings.Contains(resp.Request.URL.Path, "/storage/v1/b/"):
		return nil
	case resp.StatusCode == http.StatusNotFound:
		body = []byte("<Error><Code>NoSuchKey</Code></Error>")
	case after != "" && resp.StatusCode == http.StatusOK:
		type entry struct{ Key, Size, LastModified string }
		var list struct {
			XMLName  xml.Name `xml:"ListBucketResult"`
			Contents []entry
		}
		err := xml.NewDecoder(resp.Body).Decode(&list)
		if err == nil {
			list.Contents = slices.DeleteFunc(list.Contents, func(e entry) bool { return e.Key <= after })
			body, err = xml.Marshal(list)
		}
		if err != nil {
			return err
		}
	default:
		return nil
	}
	original := resp.Body
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(body)), -1
	resp.Header.Del("Content-Length")
	return original.Close()
}
