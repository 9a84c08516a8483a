package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
)

// writeBucketConfig writes the configuration of a single node that stores its layers in a bucket of the server.
func writeBucketConfig(t *testing.T, dir string, s *bucketServer, bucket string) (path string) {
	t.Helper()
	path = filepath.Join(dir, "config.yml")
	text := fmt.Sprintf(`version: 0.1
log: {accesslog: {disabled: true}}
http: {addr: "127.0.0.1:0", debug: {addr: none}}
storage:
  s3: {regionendpoint: "http://%s", bucket: %s, accesskey: pontoon, secretkey: secret, forcepathstyle: true}
cluster: {datadir: %s/data}
`, s.addr, bucket, dir)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// rejectedPush pushes a layer and returns the message with which it was temporarily rejected.
func rejectedPush(t *testing.T, url string) string {
	t.Helper()
	res, body := request(t, http.MethodPost, url+"/v2/team/app/blobs/uploads/?digest="+digest.FromString("other").String(), "other")
	if res.StatusCode != http.StatusServiceUnavailable || res.Header.Get("Retry-After") == "" {
		t.Errorf("a push: %s, %v, %s, want 503 with Retry-After", res.Status, res.Header, body)
	}
	return body
}

//test:check
func TestUnknownS3AccessKeyIsReported(t *testing.T) {
	dir := socketDir(t)
	bucket := newBucketServer(t, "secret")
	s := startReloadingNode(t, writeBucketConfig(t, dir, bucket, "layers"))
	upload := beginUpload(t, s.url(t))
	bucket.access = "another"
	bucket.rotate("secret")
	if body := rejectedPush(t, s.url(t)); !strings.Contains(body, "object store rejected the request") {
		t.Errorf("a push is refused with %s", body)
	}
	if res, body := request(t, http.MethodPut, upload+"?digest="+digest.FromString("other").String(), "er"); res.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("the end of an upload: %s, %s", res.Status, body)
	}
	waitFor(t, "status says that the access key is unknown", func() bool {
		out, err := s.run(t.Context(), "status")
		return err == nil && strings.Contains(out, "problem   store: it rejects writes: the access key is unknown: if it was rotated")
	})
}

// A mistyped bucket name makes a member unready, but a rejected access key does not.
//
//test:check
func TestAMemberStartsWithoutItsBucket(t *testing.T) {
	dir := socketDir(t)
	bucket := newBucketServer(t, "secret")
	s := startReloadingNode(t, writeBucketConfig(t, dir, bucket, "layers"))
	if err := s.shutDown(t); err != nil {
		t.Fatal(err)
	}
	s = launchReloadingNode(t, writeBucketConfig(t, dir, bucket, "typo"))
	waitFor(t, "status asks about the bucket by its name", func() bool {
		out, _ := s.run(t.Context(), "status")
		return strings.Contains(out, "NOT READY") && strings.Contains(out, "is the bucket typo right (storage.s3.bucket)")
	})
	if log := s.err.String(); strings.Contains(log, "create it first") {
		t.Errorf("a member is told to create a bucket:\n%s", log)
	}
	if err := s.shutDown(t); err != nil {
		t.Fatal(err)
	}
	bucket.rotate("another")
	s = startReloadingNode(t, writeBucketConfig(t, dir, bucket, "layers"))
	waitFor(t, "status says that the secret is wrong", func() bool {
		out, _ := s.run(t.Context(), "status")
		return strings.Contains(out, "the secret key does not match the access key")
	})
	if body := rejectedPush(t, s.url(t)); !strings.Contains(body, "object store rejected the request") {
		t.Errorf("a push is refused with %s", body)
	}
}

// The node waits and reports the problem, although everything else is healthy.
//
//test:check
func TestStoreErrorDuringBootstrapIsLogged(t *testing.T) {
	dir := socketDir(t)
	bucket := newBucketServer(t, "secret")
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: bucket.addr})
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPut {
			forward.ServeHTTP(w, r)
			return
		}
		w.WriteHeader(http.StatusBadRequest)
		_, _ = io.WriteString(w, "<Error><Code>InvalidStorageClass</Code><Message>by the test</Message></Error>")
	}))
	t.Cleanup(front.Close)
	s := launchReloadingNode(t, writeBucketConfig(t, dir, &bucketServer{addr: front.Listener.Addr().String()}, "layers"))
	waitFor(t, "the log names the setting", func() bool {
		for line := range strings.Lines(s.err.String()) {
			if strings.Contains(line, "level=WARN") && strings.Contains(line, "not in a cluster yet") && strings.Contains(line, "check storageclass") {
				return true
			}
		}
		return false
	})
}
