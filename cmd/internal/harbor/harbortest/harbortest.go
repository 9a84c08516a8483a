// Package harbortest replays responses that were recorded from the API of Harbor, filled with test data.
//
// Three recordings are of Harbor 2.16: main has local users and all kinds of objects, and ldap and oidc have users and groups of
// those providers. Their /systeminfo and /users/ID were written by hand. v2.7 is of Harbor 2.7.4 with LDAP groups. To add
// the responses that a recording lacks, run one package's tests with HARBOR_RECORD_main, or another name, set to the URL of that Harbor.
package harbortest

import (
	"bytes"
	"embed"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

// The login of the system admin.
const (
	User     = "admin"
	Password = "Harbor12345"
)

// InternalError is the body of a response with the status 500.
const InternalError = `{"errors":[{"code":"UNKNOWN","message":"internal server error"}]}`

//go:embed testdata
var recordings embed.FS

// recordedOrigin matches the addresses of the registries and webhook receivers in a recording.
var recordedOrigin = regexp.MustCompile(`http://127\.0\.0\.1:\d+`)

// additionLinks matches a large field of artifacts that the client does not read. Recordings omit it.
var additionLinks = regexp.MustCompile(`"addition_links":\{("[^"]*":\{[^{}]*\},?)*\},`)

// Server is a mock of Harbor. It grants no sessions.
type Server struct {
	URL string
	// Others receives the requests outside the API. By default, they get 404.
	Others http.ServeMux

	t        testing.TB
	upstream string

	mu sync.Mutex // guards the fields below
	// recorded and changed map the path and query below /api/v2.0 to a body.
	recorded, changed map[string]string
}

// Start serves a recording until the test ends. A request that is not recorded fails the test.
func Start(t testing.TB, name string) *Server {
	t.Helper()
	s := &Server{t: t, upstream: os.Getenv("HARBOR_RECORD_" + name), recorded: map[string]string{}, changed: map[string]string{}}
	path := "testdata/" + name + ".txt"
	text, err := recordings.ReadFile(path)
	if s.upstream != "" {
		path = filepath.Join(sourceDir(), path)
		text, err = os.ReadFile(path)
		t.Cleanup(func() { s.save(path) })
	}
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		request, body, _ := strings.Cut(strings.TrimSpace(line), " ")
		s.recorded[request] = body
	}
	server := httptest.NewUnstartedServer(s)
	s.URL = "http://" + server.Listener.Addr().String()
	server.Start()
	t.Cleanup(server.Close)
	return s
}

// DockerLogin stores the admin's login in a new DOCKER_CONFIG.
func (s *Server) DockerLogin() {
	dir, auth := s.t.TempDir(), base64.StdEncoding.EncodeToString([]byte(User+":"+Password))
	config := fmt.Appendf(nil, `{"auths": {%q: {"auth": %q}}}`, strings.TrimPrefix(s.URL, "http://"), auth)
	if err := os.WriteFile(filepath.Join(dir, "config.json"), config, 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.t.Setenv("DOCKER_CONFIG", dir)
}

// Localize replaces the addresses of the recording's other servers with the mock's, as in all responses.
func (s *Server) Localize(text string) string {
	return recordedOrigin.ReplaceAllLiteralString(text, s.URL)
}

// Get returns the body for a request, which is a path below /api/v2.0 with its query.
func (s *Server) Get(request string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if body, ok := s.changed[request]; ok {
		return body
	}
	if s.recorded[request] == "" && s.upstream != "" {
		if err := s.record(request); err != nil {
			s.t.Error(err)
		}
	}
	if s.recorded[request] == "" {
		s.t.Errorf("%s is not recorded", request)
	}
	return s.recorded[request]
}

// Set replaces the body for a request. An empty body stands for 404.
func (s *Server) Set(request, body string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed[request] = body
}

// Edit replaces the matches of a regular expression in the body for a request. There must be one.
func (s *Server) Edit(request, pattern, replacement string) {
	s.t.Helper()
	body, re := s.Get(request), regexp.MustCompile(pattern)
	if !re.MatchString(body) {
		s.t.Fatalf("%s has no %s: %s", request, pattern, body)
	}
	s.Set(request, re.ReplaceAllString(body, replacement))
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	request, isAPI := strings.CutPrefix(r.RequestURI, "/api/v2.0")
	if !isAPI {
		s.Others.ServeHTTP(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if user, password, _ := r.BasicAuth(); user != User || password != Password {
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprint(w, `{"errors":[{"code":"UNAUTHORIZED","message":"unauthorized"}]}`)
		return
	}
	body := s.Get(request)
	switch body {
	case InternalError:
		w.WriteHeader(http.StatusInternalServerError)
	case "":
		w.WriteHeader(http.StatusNotFound)
		body = `{"errors":[{"code":"NOT_FOUND","message":"not found"}]}`
	}
	fmt.Fprint(w, s.Localize(body))
}

func (s *Server) record(request string) error {
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, s.upstream+"/api/v2.0"+request, nil)
	if err != nil {
		return err
	}
	req.SetBasicAuth(User, Password)
	req.Close = true
	resp, err := outbound.Transport(outbound.Dial).RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || (resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusInternalServerError) {
		return fmt.Errorf("record %s: %s: %s", request, resp.Status, body)
	}
	var line bytes.Buffer
	err = json.Compact(&line, body)
	s.recorded[request] = additionLinks.ReplaceAllString(line.String(), "")
	return err
}

func (s *Server) save(path string) {
	var text []byte
	for _, request := range slices.Sorted(maps.Keys(s.recorded)) {
		text = fmt.Appendln(text, request, s.recorded[request])
	}
	if err := os.WriteFile(path, text, 0o600); err != nil {
		s.t.Error(err)
	}
}

// sourceDir returns the folder of this package, whichever package is being tested.
func sourceDir() string {
	_, file, _, _ := runtime.Caller(0)
	return filepath.Dir(file)
}
