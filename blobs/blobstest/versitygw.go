package blobstest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/testport"
)

// versitygwInstall is the command that installs the S3 server for tests.
const versitygwInstall = "go install github.com/versity/versitygw/cmd/versitygw@v1.8.0"

// S3Server holds the address and credentials of a running S3 server.
type S3Server struct {
	// Endpoint is a URL with scheme, host and port.
	Endpoint             string
	AccessKey, SecretKey string
	// Bucket is the name of an existing bucket.
	Bucket string
	// CAFile holds the certificate of a TLS proxy that Speak started.
	CAFile string
}

// Server is a versitygw process that stores its objects as plain files in a directory.
type Server struct {
	S3Server
	cmd    *exec.Cmd
	exited chan struct{} // closed when the process exits
}

// StartS3 runs versitygw with an empty bucket until the test ends. If versitygw is not installed, the test fails with
// installation instructions. In short mode, the test is skipped.
func StartS3(t testing.TB) S3Server {
	t.Helper()
	if testing.Short() {
		t.Skip("starts an S3 server: make check has it")
	}
	dir, err := os.MkdirTemp("", "pontoon-s3-") // not t.TempDir, whose removal could race with the server's writes
	if err != nil {
		t.Fatal(err)
	}
	server, err := NewS3(t.Context(), dir, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		server.Stop()
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return server.S3Server
}

// NewS3 starts versitygw on a free loopback port, with its files in dir and its output sent to log, and waits until it
// accepts connections. ctx applies only to startup; the caller must call Stop.
func NewS3(ctx context.Context, dir string, log io.Writer) (*Server, error) {
	return startS3(ctx, dir, log, "http", "posix")
}

// NewVersionedS3 is like NewS3 but supports versioning and object lock. It stores old versions in the directory versions.
func NewVersionedS3(ctx context.Context, dir, versions string, log io.Writer) (*Server, error) {
	return startS3(ctx, dir, log, "http", "posix", "--versioning-dir", versions)
}

// NewS3TLS is like NewS3 but serves TLS, using PEM files with a certificate for 127.0.0.1 and its key.
func NewS3TLS(ctx context.Context, dir string, log io.Writer, certFile, keyFile string) (*Server, error) {
	return startS3(ctx, dir, log, "https", "--cert", certFile, "--key", keyFile, "posix")
}

// startS3 starts versitygw. flags ends with the backend and its flags.
func startS3(ctx context.Context, dir string, log io.Writer, scheme string, flags ...string) (*Server, error) {
	binary, err := findVersitygw()
	if err != nil {
		return nil, err
	}
	bucket := "pontoon"
	if err := os.MkdirAll(filepath.Join(dir, bucket), 0o750); err != nil {
		return nil, fmt.Errorf("start versitygw: %w", err)
	}
	for range 5 { // a program other than a test may take the port before the server binds it
		address, err := testport.Reserve()
		if err != nil {
			return nil, fmt.Errorf("start versitygw: %w", err)
		}
		s := &Server{
			S3Server: S3Server{Endpoint: scheme + "://" + address, AccessKey: "pontoon", SecretKey: "pontoon-secret", Bucket: bucket},
			exited:   make(chan struct{}),
		}
		args := append([]string{"--port", address, "--access", s.AccessKey, "--secret", s.SecretKey, "--quiet", "--keep-alive"}, flags...)
		s.cmd = exec.Command(binary, append(args, dir)...) //nolint:noctx // the process outlives ctx; Stop kills it
		s.cmd.Stdout, s.cmd.Stderr = log, log
		if err := s.cmd.Start(); err != nil {
			return nil, fmt.Errorf("start versitygw: %w", err)
		}
		go func() {
			defer close(s.exited)
			_ = s.cmd.Wait() // waitReady detects an early exit
		}()
		if s.waitReady(ctx, address) {
			return s, nil
		}
		s.Stop()
		if ctx.Err() != nil {
			return nil, fmt.Errorf("start versitygw: %w", context.Cause(ctx))
		}
	}
	return nil, errors.New("start versitygw: it did not answer in five attempts; its output says why")
}

// waitReady reports whether the server accepts connections before it exits or the wait times out.
func (s *Server) waitReady(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err == nil {
			_ = conn.Close() // only a probe
		}
		select {
		case <-s.exited:
			return false
		case <-ctx.Done():
			return false
		case <-tick.C:
			if err == nil {
				return true
			}
		}
	}
}

// Stop kills the process and waits for it to exit.
func (s *Server) Stop() {
	_ = s.cmd.Process.Kill() // fails only if the process has already exited
	<-s.exited
}

// findVersitygw searches PATH, GOBIN and GOPATH/bin.
func findVersitygw() (string, error) {
	if path, err := exec.LookPath("versitygw"); err == nil {
		return path, nil
	}
	var folders []string
	if bin := os.Getenv("GOBIN"); bin != "" {
		folders = append(folders, bin)
	}
	for _, p := range filepath.SplitList(os.Getenv("GOPATH")) {
		folders = append(folders, filepath.Join(p, "bin"))
	}
	if home, err := os.UserHomeDir(); err == nil {
		folders = append(folders, filepath.Join(home, "go", "bin"))
	}
	for _, folder := range folders {
		path := filepath.Join(folder, "versitygw")
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			return path, nil
		}
	}
	return "", fmt.Errorf("versitygw is not installed: looked in PATH, %s; get it with: %s", strings.Join(folders, ", "), versitygwInstall)
}
