package chaos

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// defect is an entry of a hand-made database: all versions of a module below Fixed have it, and without that all.
type defect struct{ ID, Module, Fixed, Severity string }

// leaky is the module that leakyLayer's program uses.
const leaky = "example.com/leaky"

// plantedDefect is in leakyLayer of v1.0.0, and not in that of v1.0.1.
func plantedDefect() defect { return defect{"GO-2026-0001", leaky, "1.0.1", "Critical"} }

// leakyLayer is a tar with a real Go program that uses a version of leaky.
func leakyLayer(t testing.TB, version string) []byte {
	t.Helper()
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{
		"go.mod":                        "module example.com/app\ngo 1.22\nrequire " + leaky + " " + version + "\n",
		"main.go":                       "package main\nimport \"" + leaky + "\"\nfunc main() { leaky.Leak() }\n",
		"vendor/modules.txt":            "# " + leaky + " " + version + "\n## explicit\n" + leaky + "\n",
		"vendor/" + leaky + "/leaky.go": "package leaky\n//go:noinline\nfunc Leak() { println(\"drip\") }\n",
	})
	build := exec.CommandContext(t.Context(), need(t, "go"), "build", "-mod=vendor", "-trimpath", "-buildvcs=false", "-o", "app")
	build.Dir, build.Env = dir, append(os.Environ(), "GOPROXY=off", "GOWORK=off")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build a program: %v: %s", err, out)
	}
	program, err := os.ReadFile(filepath.Join(dir, "app"))
	if err != nil {
		t.Fatal(err)
	}
	return tarOfFiles(t, map[string]string{"app": string(program)})
}

func writeFiles(t testing.TB, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// tarOfFiles makes them executable, since scanners look only into such for programs.
func tarOfFiles(t testing.TB, files map[string]string) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(files[name]))})
		if _, unwritten := io.WriteString(w, files[name]); err != nil || unwritten != nil {
			t.Fatal(err, unwritten)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// pushLayers pushes an image of uncompressed layers under a tag, and answers its digest. Each label makes another image.
func pushLayers(ctx context.Context, to *registry, repo, tag, label string, tars ...[]byte) (string, error) {
	m, diffs := manifest{MediaType: mediaManifest}, []string{}
	for _, layer := range tars {
		if err := to.pushBlob(ctx, repo, layer); err != nil {
			return "", err
		}
		m.Layers, diffs = append(m.Layers, describe("application/vnd.oci.image.layer.v1.tar", layer)), append(diffs, digestOf(layer))
	}
	config := asJSON(map[string]any{
		"architecture": "amd64", "os": "linux", "config": map[string]any{"Labels": map[string]string{"label": label}},
		"rootfs": map[string]any{"type": "layers", "diff_ids": diffs},
	})
	if err := to.pushBlob(ctx, repo, []byte(config)); err != nil {
		return "", err
	}
	m.Config = new(describe(mediaConfig, []byte(config)))
	return digestOf(m.encode()), to.putManifest(ctx, repo, tag, mediaManifest, m.encode())
}

func asJSON(v any) string {
	out, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(out)
}

// standIn stands in for a scanner's adapter. It is written from the OpenAPI file of goharbor/pluggable-scanner-spec, and has
// no canned answer: it pulls the image with the right that it is given, and has the real govulncheck look at each program.
type standIn struct {
	*httptest.Server
	t           testing.TB
	govulncheck program

	mu      sync.Mutex // guards all below
	defects []defect
	// folder has the database of updated.
	folder  string
	updated time.Time
	scans   []*standInScan
	down    bool
	// held is closed while scans may begin.
	held chan struct{}
}

type standInScan struct {
	Registry struct{ URL, Authorization string }
	Artifact struct {
		Repository string `json:"repository"`
		Digest     string `json:"digest"`
	}
	// done is closed when found and err are set.
	done  chan struct{}
	found []map[string]any
	err   error
}

// newStandIn starts one whose database has these defects and is of now.
func newStandIn(t testing.TB, defects ...defect) *standIn {
	s := &standIn{t: t, govulncheck: newProgram(t, "govulncheck"), held: make(chan struct{})}
	close(s.held)
	s.learn(defects...)
	var scanning sync.WaitGroup
	routes := http.NewServeMux()
	routes.HandleFunc("GET /api/v1/metadata", s.metadata)
	routes.HandleFunc("GET /api/v1/scan/{id}/report", s.report)
	routes.HandleFunc("POST /api/v1/scan", func(w http.ResponseWriter, r *http.Request) {
		scan := &standInScan{done: make(chan struct{})}
		if !strings.HasPrefix(r.Header.Get("Content-Type"), "application/vnd.scanner.adapter.scan.request+json; version=1.") || json.NewDecoder(r.Body).Decode(scan) != nil {
			adapterAnswer(w, http.StatusBadRequest, "error", map[string]any{"error": map[string]string{"message": "that is no scan request"}})
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.scans = append(s.scans, scan)
		held := s.held
		scanning.Go(func() {
			defer close(scan.done)
			select {
			case <-held:
			case <-t.Context().Done():
			}
			scan.err = s.scan(t.Context(), scan)
		})
		adapterAnswer(w, http.StatusAccepted, "scan.response", map[string]string{"id": strconv.Itoa(len(s.scans) - 1)})
	})
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		down := s.down
		s.mu.Unlock()
		if down {
			http.Error(w, "<html>no healthy upstream</html>", http.StatusServiceUnavailable)
			return
		}
		routes.ServeHTTP(w, r)
	}))
	t.Cleanup(func() { s.Close(); scanning.Wait() })
	return s
}

// settings are the top-level YAML that has nodes use it as the scanner govulncheck. They end within the section scan.
func (s *standIn) settings() string {
	return "egress: {allow: [127.0.0.1]}\nscan:\n  scanners: [{name: govulncheck, url: " + strconv.Quote(s.URL) + ", check: 1s}]\n"
}

// learn adds defects, in a database of now.
func (s *standIn) learn(defects ...defect) { s.learnAt(time.Now(), defects...) }

func (s *standIn) learnAt(updated time.Time, defects ...defect) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.defects, s.updated, s.folder = append(s.defects, defects...), updated, s.t.TempDir()
	files, modules := map[string]string{"index/db.json": asJSON(map[string]any{"modified": updated})}, map[string][]any{}
	for _, d := range s.defects { // https://go.dev/doc/security/vuln/database
		events := []map[string]string{{"introduced": "0"}}
		if d.Fixed != "" {
			events = append(events, map[string]string{"fixed": d.Fixed})
		}
		files["ID/"+d.ID+".json"] = asJSON(map[string]any{"id": d.ID, "modified": updated, "details": "planted by a test", "affected": []any{map[string]any{
			"package": map[string]string{"name": d.Module, "ecosystem": "Go"}, "ranges": []any{map[string]any{"type": "SEMVER", "events": events}},
		}}})
		modules[d.Module] = append(modules[d.Module], map[string]any{"id": d.ID, "modified": updated, "fixed": d.Fixed})
	}
	index := []any{}
	for path, vulns := range modules {
		index = append(index, map[string]any{"path": path, "vulns": vulns})
	}
	files["index/modules.json"] = asJSON(index)
	writeFiles(s.t, s.folder, files)
}

// setDown has a proxy's page answer in its place, or no longer.
func (s *standIn) setDown(down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = down
}

// hold keeps new scans in its queue until release is called.
func (s *standIn) hold() (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	held := make(chan struct{})
	s.held = held
	return func() { close(held) }
}

// asked answers the requests for scans of an image.
func (s *standIn) asked(digest string) []*standInScan {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.scans), func(scan *standInScan) bool { return scan.Artifact.Digest != digest })
}

func adapterAnswer(w http.ResponseWriter, status int, kind string, body any) {
	w.Header().Set("Content-Type", "application/vnd.scanner.adapter."+kind+"+json; version=1.0")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, asJSON(body))
}

func standInProduct() map[string]string {
	return map[string]string{"name": "stand-in around govulncheck", "vendor": "Pontoon's tests", "version": "1"}
}

const standInReport = "application/vnd.scanner.adapter.vuln.report.harbor+json; version=1.0"

func (s *standIn) metadata(w http.ResponseWriter, _ *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	adapterAnswer(w, http.StatusOK, "metadata", map[string]any{
		"scanner": standInProduct(),
		"capabilities": []any{map[string]any{
			"consumes_mime_types": []string{mediaManifest, "application/vnd.docker.distribution.manifest.v2+json"}, "produces_mime_types": []string{standInReport},
		}},
		"properties": map[string]any{"harbor.scanner-adapter/vulnerability-database-updated-at": s.updated},
	})
}

func (s *standIn) report(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 31)
	if err != nil || int(id) >= len(s.scans) {
		http.NotFound(w, r)
		return
	}
	scan := s.scans[id]
	select {
	case <-scan.done:
	default:
		w.Header().Set("Refresh-After", "1")
		w.WriteHeader(http.StatusFound)
		return
	}
	switch {
	case r.Header.Get("Accept") != standInReport:
		adapterAnswer(w, http.StatusNotImplemented, "error", map[string]any{"error": map[string]string{"message": "no such report"}})
	case scan.err != nil:
		adapterAnswer(w, http.StatusInternalServerError, "error", map[string]any{"error": map[string]string{"message": scan.err.Error()}})
	default:
		adapterAnswer(w, http.StatusOK, "vuln.report.harbor", map[string]any{
			"generated_at": time.Now(), "artifact": scan.Artifact, "scanner": standInProduct(), "vulnerabilities": scan.found,
		})
	}
}

func (s *standIn) scan(ctx context.Context, scan *standInScan) error {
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
	var m manifest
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

// scanLayer finds nothing in what is no tar, as the layers of noise that other tests push.
func (s *standIn) scanLayer(ctx context.Context, scan *standInScan, layer []byte) error {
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

func (s *standIn) scanProgram(ctx context.Context, scan *standInScan, content []byte) error {
	file, err := os.CreateTemp(s.govulncheck.home, "program")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if _, err := file.Write(content); errors.Join(err, file.Close()) != nil {
		return fmt.Errorf("write %s", file.Name())
	}
	s.mu.Lock()
	folder, defects := s.folder, s.defects
	s.mu.Unlock()
	out, err := s.govulncheck.run(ctx, "-db", "file://"+folder, "-mode", "binary", "-scan", "module", "-format", "json", file.Name())
	for messages := json.NewDecoder(strings.NewReader(out)); err == nil && messages.More(); {
		var m struct {
			Finding struct {
				OSV   string
				Fixed string `json:"fixed_version"`
				Trace [1]struct{ Module, Version string }
			}
		}
		err = messages.Decode(&m)
		if i := slices.IndexFunc(defects, func(d defect) bool { return d.ID == m.Finding.OSV }); i >= 0 { // Go's database has no severities
			scan.found = append(scan.found, map[string]any{
				"id": m.Finding.OSV, "package": m.Finding.Trace[0].Module, "version": m.Finding.Trace[0].Version, "fix_version": m.Finding.Fixed,
				"severity": defects[i].Severity,
			})
		}
	}
	return err
}
