package scan

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// fakeTrivy is a program that prints its version as aquasecurity/trivy does (pkg/version/version.go), which is without a
// database in client mode. It logs its downloads, and runs lines for all other commands.
func fakeTrivy(t *testing.T, version, lines string) *trivy {
	y := &trivy{runner: script(t, "").runner, path: filepath.Join(t.TempDir(), "trivy"), transport: func() *http.Transport { return &http.Transport{} }}
	err := os.WriteFile(y.path, []byte(`#!/bin/sh
		[ -n "$TRIVY_SERVER" ] || database=', "VulnerabilityDB": {"UpdatedAt": "2020-01-01T00:00:00Z"}'
		case "$*" in
		version*) echo "{\"Version\": \"`+version+`\"$database}"; exit;;
		*download*) for last; do :; done; echo "$last" >>"$HOME/downloads";;
		esac
		`+lines), 0o700)
	if err != nil {
		t.Fatal(err)
	}
	return y
}

func TestTrivyClientModeFetchesJavaDatabaseAndServerDate(t *testing.T) {
	// The response is that of `trivy server`.
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/version" {
			io.WriteString(w, `{"Version":"0.70.0","VulnerabilityDB":{"Version":2,"NextUpdate":"2021-01-02T00:00:00Z","UpdatedAt":"2021-01-01T00:00:00Z"}}`)
		}
	}))
	defer server.Close()
	y := fakeTrivy(t, "0.70.0", "")
	y.env["TRIVY_SERVER"], y.env["TRIVY_JAVA_DB_REPOSITORY"] = server.URL+"/", "registry.test/java-db:1"
	info, err := y.info(t.Context())
	if downloads, _ := os.ReadFile(filepath.Join(y.home, "downloads")); err != nil || info.warning != "" || info.database.Year() != 2021 || string(downloads) != "--download-java-db-only\n" {
		t.Errorf("got %+v and %v after the downloads %q", info, err, downloads)
	}
	server.Close()
	if info, err := y.info(t.Context()); err != nil || !strings.Contains(info.warning, "the age of the server's database is unknown") {
		t.Errorf("without the date: got %+v and %v", info, err)
	}
}

func TestAFailedUpdateOfTrivysDatabasesIsAWarning(t *testing.T) {
	y := fakeTrivy(t, "0.68.0", "echo denied >&2; exit 1")
	y.env["TRIVY_JAVA_DB_REPOSITORY"] = "registry.test/java-db:1"
	const want = "update the vulnerability database: run trivy: exit status 1: denied; update the Java database: run trivy: exit status 1: denied"
	for range 2 {
		if info, err := y.info(t.Context()); err != nil || info.warning != want {
			t.Errorf("got %q and %v", info.warning, err)
		}
	}
}

func TestAnOldTrivyIsReported(t *testing.T) {
	for version, want := range map[string]string{"0.62.1": "down", "0.63.0": "warning", "v0.67.2": "warning", "0.68.0": "", "0.100.0": "", "1.2.0": "", "dev": ""} {
		info, err := fakeTrivy(t, version, "").info(t.Context())
		got, text := "", info.warning
		if err != nil {
			got, text = "down", err.Error()
		} else if text != "" {
			got = "warning"
		}
		if got != want || got != "" && !strings.Contains(text, "install Trivy 0.68 or later") {
			t.Errorf("%s: got %q %q, want %q", version, got, text, want)
		}
	}
}

// TestAnOldTrivyRunsOneScanAtATime covers Trivy before 0.68, where a scan fails while another has locked the database
// (aquasecurity/trivy#9750).
func TestAnOldTrivyRunsOneScanAtATime(t *testing.T) {
	y := fakeTrivy(t, "0.67.0", `case "$*" in *download*) exit;; esac
		mkdir "$HOME/lock" || exit 1
		i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done; rmdir "$HOME/lock"
		for last; do :; done; echo "{\"SchemaVersion\": 2, \"ArtifactName\": \"$last\"}"`)
	info, err := y.info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var scans sync.WaitGroup
	for range 6 {
		scans.Go(func() {
			if _, err := y.scan(t.Context(), info, sampleTarget()); err != nil {
				t.Error(err)
			}
		})
	}
	scans.Wait()
}
