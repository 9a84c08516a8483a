package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/testport"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/demo"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
)

// bucketServer is an S3 server whose keys can be rotated, by starting a new process on the same port and files.
type bucketServer struct {
	t         *testing.T
	dir, addr string
	// access is the ID of its only access key.
	access string
	stop   func()
}

func newBucketServer(t *testing.T, secret string) *bucketServer {
	t.Helper()
	if testing.Short() {
		t.Skip("starts an S3 server: make check has it")
	}
	dir, err := os.MkdirTemp("", "pontoon-keys-") // not t.TempDir: the server may still write while that is removed
	if err != nil {
		t.Fatal(err)
	}
	s := &bucketServer{t: t, dir: dir, addr: testport.Borrow(t), access: "pontoon", stop: func() {}}
	t.Cleanup(func() { s.stop(); _ = os.RemoveAll(dir) })
	if err := os.Mkdir(filepath.Join(dir, "layers"), 0o750); err != nil {
		t.Fatal(err)
	}
	s.rotate(secret)
	return s
}

// rotate makes secret the only secret key that the server accepts.
func (s *bucketServer) rotate(secret string) {
	s.t.Helper()
	s.stop()
	cmd := exec.Command("versitygw", "--port", s.addr, "--access", s.access, "--secret", secret, "--quiet", "--keep-alive", "posix", s.dir)
	if err := cmd.Start(); err != nil {
		s.t.Fatalf("start versitygw: %v", err)
	}
	s.stop = func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }
	waitFor(s.t, "versitygw answers", func() bool {
		conn, err := new(net.Dialer).DialContext(s.t.Context(), "tcp", s.addr)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	})
}

// waitFor waits until a condition is true.
func waitFor(t testing.TB, description string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); !condition(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("not within a minute: %s", description)
		}
	}
}

// startReloadingNode is startNode for a node that reloads its configuration.
func startReloadingNode(t *testing.T, config string) *testNode {
	t.Helper()
	s := launchReloadingNode(t, config)
	if _, err := s.run(t.Context(), "status", "--wait", "1m"); err != nil {
		t.Fatalf("status: %v\n%s", err, s.err.String())
	}
	return s
}

// launchReloadingNode starts such a node without waiting until it is ready.
func launchReloadingNode(t *testing.T, path string) *testNode {
	t.Helper()
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	s := &testNode{config: path, done: make(chan error, 1)}
	h := config.ThisHost()
	c, err := config.Load(path, h)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	s.stop = cancel
	o := server.Options{Config: c, ConfigPath: path, Process: server.Process{Host: h, Exit: os.Exit}, Log: &s.err, OnReady: func(string) {}}
	go func() { s.done <- server.Serve(ctx, o) }()
	t.Cleanup(func() {
		if err := s.shutDown(t); err != nil {
			t.Errorf("serve: %v\n%s", err, s.err.String())
		}
	})
	return s
}

//test:check
func TestRotatedS3KeysAreReportedAndReloaded(t *testing.T) {
	dir := socketDir(t)
	bucket := newBucketServer(t, "old-secret")
	config := filepath.Join(dir, "config.yml")
	write := func(secret, name string) {
		text := fmt.Sprintf(`version: 0.1
log: {accesslog: {disabled: true}}
http: {addr: "127.0.0.1:0", debug: {addr: none}}
storage:
  redirect: {disable: false}
  s3: {regionendpoint: "http://%s", bucket: %s, accesskey: pontoon, secretkey: %s, forcepathstyle: true}
cluster: {datadir: %s/data}
`, bucket.addr, name, secret, dir)
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	hangup := func() {
		if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
	}
	write("old-secret", "layers")
	s := startReloadingNode(t, config)
	url := s.url(t)
	i, err := demo.NewImage("before")
	if err != nil {
		t.Fatal(err)
	}
	push := func(tag string) error {
		return demo.NewClient().Push(t.Context(), []string{url}, "team/app", tag, i)
	}
	pull := func(tag string) error { return demo.NewClient().Pull(t.Context(), url, "team/app", tag, i) } // through a signed URL
	if err := errors.Join(push("v1"), pull("v1")); err != nil {
		t.Fatal(err)
	}
	upload := beginUpload(t, url)

	bucket.rotate("new-secret")
	res, body := request(t, http.MethodPost, url+"/v2/team/app/blobs/uploads/?digest="+digest.FromString("other").String(), "other")
	if res.StatusCode != http.StatusServiceUnavailable || res.Header.Get("Retry-After") == "" || !strings.Contains(body, "object store rejected the request") {
		t.Errorf("a push while the keys are wrong: %s, %v, %s", res.Status, res.Header, body)
	}
	status := func() string {
		out, err := s.run(t.Context(), "status")
		if err != nil {
			t.Errorf("the node is not ready: %v", err)
		}
		return out
	}
	waitFor(t, "status says that the secret key is wrong", func() bool {
		return strings.Contains(status(), "problem   store: it rejects writes: the secret key does not match the access key")
	})

	write("wrong-secret", "layers")
	hangup()
	waitFor(t, "new keys are refused that the store refuses", func() bool {
		return strings.Contains(s.err.String(), "the old credentials remain in use")
	})
	write("new-secret", "others")
	hangup()
	waitFor(t, "the store serves again", func() bool { return !strings.Contains(status(), "problem   store") })
	if log := s.err.String(); !strings.Contains(log, "require a restart: storage.s3.bucket") || strings.Contains(log, "new-secret") {
		t.Errorf("the log does not say that the bucket needs a restart, or has a secret:\n%s", log)
	}
	if err := errors.Join(push("v2"), pull("v2")); err != nil {
		t.Error(err)
	}
	if res, body := request(t, http.MethodPut, upload+"?digest="+digest.FromString("other").String(), "er"); res.StatusCode != http.StatusCreated {
		t.Errorf("an upload that was begun with the old keys: %s, %s", res.Status, body)
	}
}

// beginUpload sends the first bytes of the blob "other" and returns the URL for the rest.
func beginUpload(t *testing.T, url string) string {
	t.Helper()
	res, body := request(t, http.MethodPost, url+"/v2/team/app/blobs/uploads/", "")
	if res.StatusCode != http.StatusAccepted {
		t.Fatalf("%s, %s", res.Status, body)
	}
	upload := url + res.Header.Get("Location")
	if res, body := request(t, http.MethodPatch, upload, "oth"); res.StatusCode != http.StatusAccepted {
		t.Fatalf("%s, %s", res.Status, body)
	}
	return upload
}

// httpResult is a response whose body has been read.
type httpResult struct {
	Status     string
	StatusCode int
	Header     http.Header
}

func request(t *testing.T, method, url, body string) (httpResult, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	return send(t, req)
}

func send(t *testing.T, req *http.Request) (httpResult, string) {
	t.Helper()
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	content, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return httpResult{res.Status, res.StatusCode, res.Header}, string(content)
}
