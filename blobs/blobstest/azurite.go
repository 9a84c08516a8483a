package blobstest

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// AzureServer holds the address and credentials of a running Azure Blob service.
type AzureServer struct {
	// ServiceURL ends with the account's name.
	ServiceURL              string
	AccountName, AccountKey string
	// Container is the name of an existing container.
	Container string
}

// StartAzurite runs Azurite, Microsoft's emulator of Azure Storage, with an empty container until the test ends. If Azurite is
// not installed, the test fails with installation instructions. In short mode, the test is skipped.
func StartAzurite(t testing.TB) AzureServer {
	t.Helper()
	if testing.Short() {
		t.Skip("starts Azurite: make check has it")
	}
	binary, err := exec.LookPath("azurite-blob")
	if err != nil {
		t.Fatalf("Azurite is not installed: run `make install-test`, and add bin/ to the PATH: %v", err)
	}
	output, err := os.Create(filepath.Join(t.TempDir(), "azurite.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	s := AzureServer{
		AccountName: "pontoon", Container: "layers",
		AccountKey: base64.StdEncoding.EncodeToString([]byte("the account key of Pontoon's tests")),
	}
	// Azurite chooses its port, because another server could take a free port while Node.js starts.
	// The SDK asks for a newer API version than Azurite knows. Azurite would close idle connections after 5 seconds.
	cmd := exec.CommandContext(context.WithoutCancel(t.Context()), binary,
		"--blobHost", "127.0.0.1", "--blobPort", "0", "--location", t.TempDir(),
		"--silent", "--disableTelemetry", "--skipApiVersionCheck", "--blobKeepAliveTimeout", "600")
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "AZURITE_ACCOUNTS="+s.AccountName+":"+s.AccountKey), output, output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	process := &Server{cmd: cmd, exited: make(chan struct{})}
	go func() {
		defer close(process.exited)
		_ = cmd.Wait() // awaitAzurite detects an early exit
	}()
	t.Cleanup(process.Stop)
	s.ServiceURL = awaitAzurite(t, process, output.Name()) + "/" + s.AccountName
	return s.WithContainer(t, s.Container)
}

// awaitAzurite returns the URL that Azurite writes to its log once it listens.
func awaitAzurite(t testing.TB, process *Server, logPath string) string {
	t.Helper()
	listening := regexp.MustCompile(`successfully listens on (\S+)\n`)
	timeout := time.After(2 * time.Minute)
	for failed := false; ; {
		log, err := os.ReadFile(logPath)
		if failed || err != nil {
			t.Fatalf("Azurite did not start (error reading its log: %v):\n%s", err, log)
		}
		if match := listening.FindSubmatch(log); match != nil {
			return string(match[1])
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-process.exited:
			failed = true
		case <-timeout:
			failed = true
		}
	}
}

// WithContainer creates a container, and returns s with its name.
func (s AzureServer) WithContainer(t testing.TB, name string) AzureServer {
	t.Helper()
	s.Container = name
	if err := s.create(t.Context(), "", "restype=container", "", nil); err != nil {
		t.Fatal(err)
	}
	return s
}

// Put stores body under name as an append blob, as Distribution stores layers.
func (s AzureServer) Put(ctx context.Context, name string, body []byte) error {
	err := s.create(ctx, "/"+name, "", "AppendBlob", nil)
	for block := range slices.Chunk(body, 4<<20) {
		if err == nil {
			err = s.create(ctx, "/"+name, "comp=appendblock", "", block)
		}
	}
	return err
}

// create sends a PUT request for a path in the container, with at most one query parameter. It is signed as described in
// https://learn.microsoft.com/en-us/rest/api/storageservices/authorize-with-shared-key.
func (s AzureServer) create(ctx context.Context, path, query, blobType string, body []byte) error {
	target := url.URL{Path: "/" + s.Container + path, RawQuery: query}
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, s.ServiceURL+target.String(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	signed := make([]string, 12) // the method and the standard headers
	signed[0] = r.Method
	if len(body) > 0 {
		signed[3] = strconv.Itoa(len(body))
	}
	signedHeaders := [][2]string{
		{"x-ms-blob-type", blobType},
		{"x-ms-date", time.Now().UTC().Format(http.TimeFormat)},
		{"x-ms-version", "2021-12-02"},
	}
	for _, h := range signedHeaders {
		if h[1] != "" {
			r.Header.Set(h[0], h[1])
			signed = append(signed, h[0]+":"+h[1])
		}
	}
	signed = append(signed, "/"+s.AccountName+r.URL.EscapedPath())
	if query != "" {
		signed = append(signed, strings.Replace(query, "=", ":", 1))
	}
	key, _ := base64.StdEncoding.DecodeString(s.AccountKey) // Azurite rejects the signature of an invalid key
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(strings.Join(signed, "\n")))
	r.Header.Set("Authorization", "SharedKey "+s.AccountName+":"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }() // read-only
	if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusCreated {
		return fmt.Errorf("PUT %s: %s: %s", r.URL, response.Status, text)
	}
	return nil
}
