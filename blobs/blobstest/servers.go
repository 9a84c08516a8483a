package blobstest

import (
	"context"
	"crypto/md5" //nolint:gosec // S3 uses MD5 to detect accidental corruption
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/pontoon-registry/pontoon/blobs/testport"
)

// RealServer is an S3 server of another project that tests can start, if it is installed.
type RealServer struct {
	Name string
	// Start runs the server on loopback with an empty bucket until the test ends. If the server is not installed, the test fails
	// with installation instructions.
	Start func(testing.TB) S3Server
	// Conditional is true if the server enforces both write conditions atomically.
	Conditional bool
}

// RealServers returns the servers of `make real-stores`.
func RealServers() []RealServer {
	seaweed := func(version string) func(testing.TB) S3Server {
		return func(t testing.TB) S3Server { return startSeaweedFS(t, version) }
	}
	return []RealServer{
		{"swift", startSwift, false},
		{"ceph-rgw", startCeph, true},
		{"seaweedfs-4.09", seaweed("4.09"), false},
		{"seaweedfs-4.18", seaweed("4.18"), true},
	}
}

// Send sends a signed request for the bucket, with a query such as "?versioning". It returns an error unless that succeeds.
func (s S3Server) Send(ctx context.Context, method, query, body string) error {
	r, err := http.NewRequestWithContext(ctx, method, s.Endpoint+"/"+s.Bucket+query, strings.NewReader(body))
	if err != nil {
		return err
	}
	sum := md5.Sum([]byte(body)) //nolint:gosec // see above
	r.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	r.Header.Set("X-Amz-Content-Sha256", unsignedPayload)
	keys := aws.Credentials{AccessKeyID: s.AccessKey, SecretAccessKey: s.SecretKey}
	if err := v4.NewSigner().SignHTTP(ctx, keys, r, unsignedPayload, "s3", "us-east-1", time.Now()); err != nil {
		return err
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }() // only read
	if resp.StatusCode/100 != 2 {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1000)) // The status is enough.
		return fmt.Errorf("%s %s: %s: %s", method, r.URL, resp.Status, text)
	}
	return nil
}

// serverStartTimeout limits each step of starting a real server.
const serverStartTimeout = 3 * time.Minute

// installation is the directory and the processes of a real server. The test fails at the first error.
type installation struct {
	t   testing.TB
	dir string
	// install is the command that installs the server's programs.
	install string
	// exited receives the name of a process that has ended.
	exited chan string
}

func newInstallation(t testing.TB, install string) *installation {
	dir, err := os.MkdirTemp("", "pontoon-s3-") // not t.TempDir, whose path may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return &installation{t: t, dir: dir, install: install, exited: make(chan string, 1)}
}

// path returns the path of a file in the installation, and creates its directory.
func (in *installation) path(name string) string {
	path := filepath.Join(in.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		in.t.Fatal(err)
	}
	return path
}

// write writes a file, and returns its path.
func (in *installation) write(name, content string) string {
	if err := os.WriteFile(in.path(name), []byte(content), 0o600); err != nil {
		in.t.Fatal(err)
	}
	return in.path(name)
}

// ports returns n different free loopback ports.
func (in *installation) ports(n int) (ports []string) {
	for range n {
		_, port, _ := net.SplitHostPort(testport.Borrow(in.t))
		ports = append(ports, port)
	}
	return ports
}

func (in *installation) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	if _, err := exec.LookPath(program); err != nil {
		in.t.Fatalf("%v; get it with: %s", err, in.install)
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = in.dir
	return cmd
}

// run runs a program to its end.
func (in *installation) run(program string, args ...string) {
	ctx, cancel := context.WithTimeout(in.t.Context(), serverStartTimeout)
	defer cancel()
	if out, err := in.command(ctx, program, args...).CombinedOutput(); err != nil {
		in.t.Fatalf("%s %q: %v\n%s\n%s", program, args, err, out, in.logs())
	}
}

// start runs a program until the test ends.
func (in *installation) start(program string, args ...string) {
	log, err := os.Create(in.path(filepath.Base(program) + ".out"))
	if err != nil {
		in.t.Fatal(err)
	}
	defer func() { _ = log.Close() }() // The process has its own descriptor.
	ctx, kill := context.WithCancel(context.Background())
	cmd, ended := in.command(ctx, program, args...), make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		kill()
		in.t.Fatal(err)
	}
	go func() {
		defer close(ended)
		_ = cmd.Wait() // Any exit before the end of the test is a failure.
		select {
		case in.exited <- program:
		default:
		}
	}()
	in.t.Cleanup(func() { kill(); <-ended })
}

// logs returns the end of each process's output.
func (in *installation) logs() string {
	var all strings.Builder
	files, _ := filepath.Glob(filepath.Join(in.dir, "*.out")) // The pattern is valid.
	for _, file := range files {
		text, _ := os.ReadFile(file) // A missing log is shown as empty.
		fmt.Fprintf(&all, "== %s\n%s\n", filepath.Base(file), text[max(0, len(text)-2000):])
	}
	return all.String()
}

// createBucket waits until the server on the given port has created a bucket and stored an object in it.
func (in *installation) createBucket(port, accessKey string) S3Server {
	s := S3Server{Endpoint: "http://127.0.0.1:" + port, AccessKey: accessKey, SecretKey: realServerSecret, Bucket: "pontoon"}
	ctx, cancel := context.WithTimeout(in.t.Context(), serverStartTimeout)
	defer cancel()
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for _, step := range [][3]string{{http.MethodPut}, {http.MethodPut, "/ready", "x"}, {http.MethodDelete, "/ready"}} {
		for err := s.Send(ctx, step[0], step[1], step[2]); err != nil; err = s.Send(ctx, step[0], step[1], step[2]) {
			select {
			case program := <-in.exited:
				in.t.Fatalf("%s has ended\n%s", program, in.logs())
			case <-ctx.Done():
				in.t.Fatalf("the server is not ready: %v\n%s", err, in.logs())
			case <-tick.C:
			}
		}
	}
	return s
}

const realServerSecret = "pontoon-secret"
