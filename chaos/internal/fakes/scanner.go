package fakes

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Vulnerability is an entry of the Scanner's database. It affects all versions of the module below Fixed, or all versions
// if Fixed is empty.
type Vulnerability struct{ ID, Module, Fixed, Severity string }

// Scanner is a scanner adapter that follows the OpenAPI file of goharbor/pluggable-scanner-spec. It has no canned results:
// it pulls the image with the credentials that it is given, and runs the real govulncheck on each program.
type Scanner struct {
	*httptest.Server
	T           testing.TB
	govulncheck clienttools.Program

	Mu              sync.Mutex // guards the fields below
	vulnerabilities []Vulnerability
	// dbDir holds the database as of the time in updated.
	dbDir   string
	Updated time.Time
	Scans   []*Scan
	down    bool
	// released is closed while scans may start.
	released chan struct{}
}

// Scan is one scan request and its result.
type Scan struct {
	Registry struct{ URL, Authorization string }
	Artifact struct {
		Repository string `json:"repository"`
		Digest     string `json:"digest"`
	}
	// Done is closed when the result of the scan is set.
	Done  chan struct{}
	Found []map[string]any
	err   error
}

// NewScanner starts a Scanner with an up-to-date database of the vulnerabilities.
func NewScanner(t testing.TB, defects ...Vulnerability) *Scanner {
	s := &Scanner{T: t, govulncheck: clienttools.NewProgram(t, "govulncheck"), released: make(chan struct{})}
	close(s.released)
	s.AddVulnerabilities(defects...)
	var scanning sync.WaitGroup
	routes := http.NewServeMux()
	routes.HandleFunc("GET /api/v1/metadata", s.ServeMetadata)
	routes.HandleFunc("GET /api/v1/scan/{id}/report", s.ServeReport)
	routes.HandleFunc("POST /api/v1/scan", func(w http.ResponseWriter, r *http.Request) {
		scan := &Scan{Done: make(chan struct{})}
		if !strings.HasPrefix(r.Header.Get("Content-Type"), "application/vnd.scanner.adapter.scan.request+json; version=1.") || json.NewDecoder(r.Body).Decode(scan) != nil {
			WriteAdapterResponse(w, http.StatusBadRequest, "error", map[string]any{"error": map[string]string{"message": "that is no scan request"}})
			return
		}
		s.Mu.Lock()
		defer s.Mu.Unlock()
		s.Scans = append(s.Scans, scan)
		held := s.released
		scanning.Go(func() {
			defer close(scan.Done)
			select {
			case <-held:
			case <-t.Context().Done():
			}
			scan.err = s.scan(t.Context(), scan)
		})
		WriteAdapterResponse(w, http.StatusAccepted, "scan.response", map[string]string{"id": strconv.Itoa(len(s.Scans) - 1)})
	})
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.Mu.Lock()
		down := s.down
		s.Mu.Unlock()
		if down {
			http.Error(w, "<html>no healthy upstream</html>", http.StatusServiceUnavailable)
			return
		}
		routes.ServeHTTP(w, r)
	}))
	t.Cleanup(func() { s.Close(); scanning.Wait() })
	return s
}

// Config returns top-level YAML that configures the Scanner under the name govulncheck. It ends inside the section scan,
// so callers can append to that section.
func (s *Scanner) Config() string {
	return "egress: {allow: [127.0.0.1]}\nscan:\n  scanners: [{name: govulncheck, url: " + strconv.Quote(s.URL) + ", check: 1s}]\n"
}

// AddVulnerabilities adds vulnerabilities to the database and dates it now.
func (s *Scanner) AddVulnerabilities(defects ...Vulnerability) {
	s.AddVulnerabilitiesAt(time.Now(), defects...)
}

// AddVulnerabilitiesAt adds vulnerabilities to the database and sets its update time.
func (s *Scanner) AddVulnerabilitiesAt(updated time.Time, defects ...Vulnerability) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.vulnerabilities, s.Updated, s.dbDir = append(s.vulnerabilities, defects...), updated, s.T.TempDir()
	files, modules := map[string]string{"index/db.json": harness.AsJSON(map[string]any{"modified": updated})}, map[string][]any{}
	for _, d := range s.vulnerabilities { // https://go.dev/doc/security/vuln/database
		events := []map[string]string{{"introduced": "0"}}
		if d.Fixed != "" {
			events = append(events, map[string]string{"fixed": d.Fixed})
		}
		files["ID/"+d.ID+".json"] = harness.AsJSON(map[string]any{"id": d.ID, "modified": updated, "details": "planted by a test", "affected": []any{map[string]any{
			"package": map[string]string{"name": d.Module, "ecosystem": "Go"}, "ranges": []any{map[string]any{"type": "SEMVER", "events": events}},
		}}})
		modules[d.Module] = append(modules[d.Module], map[string]any{"id": d.ID, "modified": updated, "fixed": d.Fixed})
	}
	index := []any{}
	for path, vulns := range modules {
		index = append(index, map[string]any{"path": path, "vulns": vulns})
	}
	files["index/modules.json"] = harness.AsJSON(index)
	WriteFiles(s.T, s.dbDir, files)
}

// SetDown switches between normal responses and a proxy's error page.
func (s *Scanner) SetDown(down bool) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.down = down
}

// Hold keeps new scans queued until release is called.
func (s *Scanner) Hold() (release func()) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	held := make(chan struct{})
	s.released = held
	return func() { close(held) }
}

// ScansOf returns the scan requests for an image digest.
func (s *Scanner) ScansOf(digest string) []*Scan {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.Scans), func(scan *Scan) bool { return scan.Artifact.Digest != digest })
}

// WriteAdapterResponse writes a JSON response with the adapter media type of the given kind.
func WriteAdapterResponse(w http.ResponseWriter, status int, kind string, body any) {
	w.Header().Set("Content-Type", "application/vnd.scanner.adapter."+kind+"+json; version=1.0")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, harness.AsJSON(body))
}

func scannerInfo() map[string]string {
	return map[string]string{"name": "stand-in around govulncheck", "vendor": "Pontoon's tests", "version": "1"}
}

const reportMediaType = "application/vnd.scanner.adapter.vuln.report.harbor+json; version=1.0"

// ServeMetadata handles the adapter's metadata endpoint.
func (s *Scanner) ServeMetadata(w http.ResponseWriter, _ *http.Request) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	WriteAdapterResponse(w, http.StatusOK, "metadata", map[string]any{
		"scanner": scannerInfo(),
		"capabilities": []any{map[string]any{
			"consumes_mime_types": []string{harness.MediaManifest, "application/vnd.docker.distribution.manifest.v2+json"}, "produces_mime_types": []string{reportMediaType},
		}},
		"properties": map[string]any{"harbor.scanner-adapter/vulnerability-database-updated-at": s.Updated},
	})
}

// ServeReport handles the adapter's report endpoint.
func (s *Scanner) ServeReport(w http.ResponseWriter, r *http.Request) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 31)
	if err != nil || int(id) >= len(s.Scans) {
		http.NotFound(w, r)
		return
	}
	scan := s.Scans[id]
	select {
	case <-scan.Done:
	default:
		w.Header().Set("Refresh-After", "1")
		w.WriteHeader(http.StatusFound)
		return
	}
	switch {
	case r.Header.Get("Accept") != reportMediaType:
		WriteAdapterResponse(w, http.StatusNotImplemented, "error", map[string]any{"error": map[string]string{"message": "no such report"}})
	case scan.err != nil:
		WriteAdapterResponse(w, http.StatusInternalServerError, "error", map[string]any{"error": map[string]string{"message": scan.err.Error()}})
	default:
		WriteAdapterResponse(w, http.StatusOK, "vuln.report.harbor", map[string]any{
			"generated_at": time.Now(), "artifact": scan.Artifact, "scanner": scannerInfo(), "vulnerabilities": scan.Found,
		})
	}
}

func (s *Scanner) scan(ctx context.Context, scan *Scan) error {
	pull := func(path string) ([]byte, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scan.Registry.URL+"/v2/"+scan.Artifact.Repository+path, nil)
		if err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", scan.Registry.Authorization)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return nil, err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if res.StatusCode != http.StatusOK {
			err = fmt.Errorf("pull %s: %s: %s", path, res.Status, body)
		}
		return body, err
	}
	var m harness.Manifest
	body, err := pull("/manifests/" + scan.Artifact.Digest)
	if err == nil {
		err = json.Unmarshal(body, &m)
	}
	for i := 0; i < len(m.Layers) && err == nil; i++ {
		if body, err = pull("/blobs/" + m.Layers[i].Digest); err == nil {
			err = s.scanLayer(ctx, scan, body)
		}
	}
	return err
}

// scanLayer scans the Go programs in a layer. It finds nothing in a layer that is not a tar archive, such as random test
// data.
func (s *Scanner) scanLayer(ctx context.Context, scan *Scan, layer []byte) error {
	var in io.Reader = bytes.NewReader(layer)
	if unzipped, err := gzip.NewReader(bytes.NewReader(layer)); err == nil {
		in = unzipped
	}
	files := tar.NewReader(in)
	for _, end := files.Next(); end == nil; _, end = files.Next() {
		if content, _ := io.ReadAll(files); bytes.Contains(content, []byte("\xff Go buildinf:")) {
			if err := s.scanProgram(ctx, scan, content); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Scanner) scanProgram(ctx context.Context, scan *Scan, content []byte) error {
	file, err := os.CreateTemp(s.govulncheck.Home, "program")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if _, err := file.Write(content); errors.Join(err, file.Close()) != nil {
		return fmt.Errorf("write %s", file.Name())
	}
	s.Mu.Lock()
	folder, defects := s.dbDir, s.vulnerabilities
	s.Mu.Unlock()
	out, err := s.govulncheck.Run(ctx, "-db", "file://"+folder, "-mode", "binary", "-scan", "module", "-format", "json", file.Name())
	for messages := json.NewDecoder(strings.NewReader(out)); err == nil && messages.More(); {
		var m struct {
			Finding struct {
				OSV   string
				Fixed string `json:"fixed_version"`
				Trace [1]struct{ Module, Version string }
			}
		}
		err = messages.Decode(&m)
		if i := slices.IndexFunc(defects, func(d Vulnerability) bool { return d.ID == m.Finding.OSV }); i >= 0 { // Go's database has no severities
			scan.Found = append(scan.Found, map[string]any{
				"id": m.Finding.OSV, "package": m.Finding.Trace[0].Module, "version": m.Finding.Trace[0].Version, "fix_version": m.Finding.Fixed,
				"severity": defects[i].Severity,
			})
		}
	}
	return err
}

// WriteFiles writes files, given by relative path, below a directory.
func WriteFiles(t testing.TB, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}
