package site

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
)

// ScannerName is the name of World.Scanner in the configuration of the main site.
const ScannerName = "scanner"

const (
	reportType      = "application/vnd.security.vulnerability.report; version=1.1"
	scannerProduct  = `{"name": "Simulated", "vendor": "Pontoon", "version": "1"}`
	scannerMetadata = `{"scanner": ` + scannerProduct + `, "capabilities": [{
		"consumes_mime_types": ["application/vnd.oci.image.manifest.v1+json", "application/vnd.docker.distribution.manifest.v2+json"],
		"produces_mime_types": ["` + reportType + `"]}]}`
)

// Scanner is a vulnerability scanner that follows https://github.com/goharbor/pluggable-scanner-spec, version 1.1.
// It does not pull images, and its reports are ready immediately.
type Scanner struct {
	// URL is empty unless Config.Scanner is set.
	URL string

	mu         sync.Mutex          // guards the fields below
	severities map[string][]string // by manifest digest
	reportsNew bool
}

// ReportNew makes later scans also find a vulnerability with a description that no other image has.
func (s *Scanner) ReportNew() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reportsNew = true
}

// Set defines the vulnerabilities that later scans find in an image, by their severities, such as "High". Their IDs are
// CVE-2026-0001, CVE-2026-0002 and so on, and each has a fix. Other images have no vulnerabilities.
func (s *Scanner) Set(digest string, severities ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.severities[digest] = severities
}

func (s *Scanner) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/v1/metadata", func(w http.ResponseWriter, _ *http.Request) {
		respond(w, http.StatusOK, adapterType("metadata"), scannerMetadata)
	})
	mux.HandleFunc("POST /api/v1/scan", acceptScan)
	mux.HandleFunc("GET /api/v1/scan/{id}/report", s.report)
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		mux.ServeHTTP(w, req)
	})
}

// acceptScan responds with the digest of the image as the ID of the scan.
func acceptScan(w http.ResponseWriter, req *http.Request) {
	var scan struct{ Artifact struct{ Digest string } }
	if err := json.NewDecoder(req.Body).Decode(&scan); err != nil {
		respond(w, http.StatusBadRequest, adapterType("error"), `{"error": {"message": "invalid JSON"}}`)
		return
	}
	respond(w, http.StatusAccepted, adapterType("scan.response"), fmt.Sprintf(`{"id": %q}`, scan.Artifact.Digest))
}

func (s *Scanner) report(w http.ResponseWriter, req *http.Request) {
	const item = `{"id": "CVE-2026-%04d", "package": "libc", "version": "1", "fix_version": "2", "severity": %q}`
	const report = `{"artifact": {"digest": %q}, "scanner": %s, "vulnerabilities": [%s]}`
	digest := req.PathValue("id")
	var items []string
	for i, severity := range s.severities[digest] {
		items = append(items, fmt.Sprintf(item, i+1, severity))
	}
	if s.reportsNew {
		const described = `{"id": "CVE-%.10s", "package": "zlib", "version": "1", "severity": "Low", "description": "A buffer overflows."}`
		items = append(items, fmt.Sprintf(described, strings.TrimPrefix(digest, "sha256:")))
	}
	respond(w, http.StatusOK, reportType, fmt.Sprintf(report, digest, scannerProduct, strings.Join(items, ",")))
}

func adapterType(name string) string {
	return "application/vnd.scanner.adapter." + name + "+json; version=1.0"
}

func respond(w http.ResponseWriter, status int, mediaType, body string) {
	w.Header().Set("Content-Type", mediaType)
	w.WriteHeader(status)
	fmt.Fprint(w, body)
}
