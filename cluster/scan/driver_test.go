package scan

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
)

func sampleTarget() target {
	return target{registry: &url.URL{Scheme: "https", Host: "registry.test"}, repository: "a/x", digest: digestOf("image"), user: "u", token: "CANARY"}
}

const (
	sampleMetadata = `{"scanner": {"name": "Test", "version": "1"}, "capabilities": [
		{"type": "sbom", "consumes_mime_types": ["sboms"], "produces_mime_types": ["application/vnd.security.sbom.report+json; version=1.0"]},
		{"consumes_mime_types": ["images"], "produces_mime_types": ["application/vnd.security.vulnerability.report;version=1.1"]}]}`
	sampleReport = `{"vulnerabilities": [{"id": "CVE-1", "package": "drip", "fix_version": "1.1", "severity": "High", "links": ["javascript:x"]}]}`
	sampleResult = "[CVE-1 drip 1.1 SEVERITY_HIGH ]"
)

func outcomeOf(r result, err error) (out string) {
	if err != nil {
		return err.Error()
	}
	for _, f := range r.findings {
		out += fmt.Sprint([]any{f.GetId(), f.GetPackage(), f.GetFixed(), f.GetSeverity(), f.GetLink()})
	}
	return out + "(end)"
}

// pipes is an in-memory listener.
type pipes chan net.Conn

func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// adapterAt returns an adapter whose requests are served by handler, in simulated time.
func adapterAt(t *testing.T, handler http.HandlerFunc) *adapter {
	listener := make(pipes)
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Hour}
	go server.Serve(listener) // synctest waits for this goroutine
	a := &adapter{Scanner: Scanner{URL: "http://scanner.test/api/v1/", Headers: map[string][]string{"x-key": {"k"}}}}
	a.transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		listener <- theirs
		return ours, nil
	}}
	t.Cleanup(func() { a.transport.CloseIdleConnections(); server.Close() })
	return a
}

// scanWith returns the outcome of a scan by an adapter that serves the given report.
func scanWith(t *testing.T, report http.HandlerFunc) (outcome string) {
	synctest.Test(t, func(t *testing.T) {
		a := adapterAt(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			switch r.Method + " " + r.URL.EscapedPath() + " " + r.Header.Get("X-Key") {
			case "GET /api/v1/metadata k":
				io.WriteString(w, sampleMetadata)
			case "POST /api/v1/scan k":
				if !strings.Contains(string(body), `"authorization":"Basic dTpDQU5BUlk=","url":"https://registry.test"`) {
					t.Errorf("asked was %s", body)
				}
				w.WriteHeader(http.StatusAccepted)
				io.WriteString(w, `{"id": "a/../b"}`)
			case "GET /api/v1/scan/a%2F..%2Fb/report k":
				report(w, r)
			default:
				t.Errorf("asked was %s %s", r.Method, r.URL)
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		info, err := a.info(ctx)
		if err != nil || info.produces != typeReport || fmt.Sprint(info.consumes) != "[images]" {
			t.Fatal(info, err)
		}
		outcome = outcomeOf(a.scan(ctx, info, sampleTarget()))
	})
	return outcome
}

func TestInvalidReportIsNotTreatedAsClean(t *testing.T) {
	for body, want := range map[string]string{
		sampleReport: sampleResult, byteOrderMark + sampleReport + "\r\n": sampleResult,
		`{"vulnerabilities": []}`: "(end)", `{"scanner": {"name": "s"}, "severity": "Unknown", "vulnerabilities": null}`: "(end)",
		"": "got nothing", "{}": "not a report", "null": "not a report", "<html>": "got HTML", "\xff\xfe{\x00}\x00": "UTF-16", sampleReport[:40]: "unexpected end",
		`{"vulnerabilities": [{"package": "a", "severity": "Important"}]}`: "SEVERITY_HIGH",
		`{"artifact": {"digest": "sha256:0"}}`:                             `about "sha256:0"`,
		`{"severity": "Critical", "vulnerabilities": []}`:                  "lists no vulnerability",
		`{"vulnerabilities": [{}]}`:                                        "no name or id", `{"vulnerabilities": "none"}`: "expected a list",
	} {
		if got := scanWith(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, body) }); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", body, got, want)
		}
	}
}

func TestAdapterPollingAndLimits(t *testing.T) {
	var requests atomic.Int64
	for want, report := range map[string]http.HandlerFunc{
		sampleResult: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.Header().Set("Refresh-After", "99999999999")
			if n := requests.Add(1); n < 6 {
				w.WriteHeader([]int{http.StatusBadGateway, http.StatusFound}[n%2])
				return
			}
			io.WriteString(w, sampleReport)
		},
		"deadline exceeded":       func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusFound) },
		"report: context":         func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"503 Service Unavailable": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		"Error: disk full": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"error": {"message": "disk full"}}`, http.StatusInternalServerError)
		},
		"Error: no database": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"message": "no database"}`, http.StatusInternalServerError)
		},
		"limit of 65536 KiB": func(w http.ResponseWriter, _ *http.Request) {
			for chunk, err := make([]byte, 1<<20), error(nil); err == nil; {
				_, err = w.Write(chunk)
			}
		},
	} {
		if got := scanWith(t, report); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestNonAdapterServerIsReportedAsDown(t *testing.T) {
	for body, want := range map[string]string{"<html>": "got HTML", "{}": "offers no vulnerability report", strings.Repeat(" ", maxMetadata+1): "limit of 256 KiB"} {
		synctest.Test(t, func(t *testing.T) {
			_, err := adapterAt(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, body) }).info(t.Context())
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		})
	}
}

// script returns a driver that runs a shell script.
func script(t *testing.T, lines string) *commandDriver {
	dir := t.TempDir()
	return &commandDriver{
		runner{home: filepath.Join(dir, "home"), scratch: filepath.Join(dir, "runs"), env: map[string]string{"OWN": "own"}, authority: func() []byte { return []byte("PEM") }},
		[]string{"sh", "-c", lines, "sh", "$(false); a b"},
	}
}

func TestCommandGetsImageAsArgumentButNotToken(t *testing.T) {
	t.Setenv("REGISTRY_SECRET", "of the node")
	p := script(t, `printf '[%s]' "$@" "$OWN" "$REGISTRY_SECRET" "$PONTOON_SCAN_AUTHORIZATION" >"$HOME/got"
		cat "$DOCKER_CONFIG/config.json" "$SSL_CERT_DIR"/* >>"$HOME/got"; touch "$TMPDIR/litter"; echo '`+sampleReport+`'`)
	if got := outcomeOf(p.scan(t.Context(), scannerInfo{}, sampleTarget())); got != sampleResult+"(end)" {
		t.Error(got)
	}
	got, err := os.ReadFile(filepath.Join(p.home, "got"))
	if want := "[$(false); a b][" + sampleTarget().reference() + `][own][][Bearer CANARY]{"auths":{"registry.test":{"registrytoken":"CANARY"}}}PEM`; string(got) != want {
		t.Errorf("got %s, want %s: %v", got, want, err)
	}
	if left, err := os.ReadDir(p.scratch); len(left) > 0 || err != nil {
		t.Error(left, err)
	}
}

func TestCommandFailureIncludesRedactedStderr(t *testing.T) {
	for lines, want := range map[string]string{
		`echo '` + sampleReport + `'; printf 'noise\nfatal:\n\tno disk\n' >&2; exit 3`: "run sh: exit status 3: fatal: no disk",
		`echo "$PONTOON_SCAN_AUTHORIZATION" >&2; exit 1`:                               "exit status 1: Bearer (hidden)",
		"cat /dev/zero": "limit of 65536 KiB",
	} {
		if _, err := script(t, lines).scan(t.Context(), scannerInfo{}, sampleTarget()); err == nil || !strings.Contains(redact(err, []string{"CANARY"}), want) {
			t.Errorf("%s: got %v, want %s", lines, err, want)
		}
	}
}

// TestCommandLeavesNoChildProcesses uses a named pipe, which reaches EOF when the last child process has exited.
func TestCommandLeavesNoChildProcesses(t *testing.T) {
	for _, ends := range []bool{true, false} {
		pipe := filepath.Join(t.TempDir(), "pipe")
		if err := syscall.Mkfifo(pipe, 0o600); err != nil {
			t.Fatal(err)
		}
		p := script(t, fmt.Sprintf(`exec 3>%q; sleep 120 >/dev/null 2>&1 & echo >&3; %t || wait`, pipe, ends))
		ctx, cancel := context.WithCancel(t.Context())
		over := make(chan error)
		go func() { _, err := p.run(ctx, p.argv, nil); over <- err }()
		held, err := os.Open(pipe)
		if err == nil {
			_, err = held.Read(make([]byte, 1))
		}
		if !ends {
			cancel()
		}
		if ended := <-over; err != nil || errors.Is(ended, context.Canceled) == ends {
			t.Fatal(err, ended)
		}
		_ = held.SetReadDeadline(time.Now().Add(30 * time.Second))
		if _, err := io.ReadAll(held); err != nil {
			t.Errorf("a child lives on: %v", err)
		}
		cancel()
		held.Close()
	}
}

func TestTrivyReportListsCoverage(t *testing.T) {
	read := func(name string) (result, error) {
		var r trivyReport
		if err := decode(fmt.Appendf(nil, `{"SchemaVersion": 2, "ArtifactName": %q, "Results": [{"Target": "app", "Class": "lang-pkgs", "Type": "gobinary"},
			{"Target": "%[1]s (debian 12.5)", "Class": "os-pkgs", "Vulnerabilities": [{"VulnerabilityID": "CVE-1", "PkgName": "drip", "FixedVersion": "1.1", "Severity": "HIGH"}]}]}`, name), &r); err != nil {
			t.Fatal(err)
		}
		return r.result(sampleTarget())
	}
	if r, err := read(sampleTarget().reference()); outcomeOf(r, err) != sampleResult+"(end)" || fmt.Sprint(r.coverage) != "[gobinary app debian 12.5]" {
		t.Error(r, err)
	}
	if _, err := read("another"); err == nil {
		t.Error("a report about another image is taken")
	}
}

// TestTrivyDatabaseAndImageCredentialsAreSeparate uses a script in place of Trivy.
func TestTrivyDatabaseAndImageCredentialsAreSeparate(t *testing.T) {
	y := &trivy{runner: script(t, "").runner, path: filepath.Join(t.TempDir(), "trivy")}
	y.env["TRIVY_PASSWORD"] = "login"
	err := os.WriteFile(y.path, []byte(`#!/bin/sh
		case "$*" in
		version*) echo '{"Version": "1", "VulnerabilityDB": {"UpdatedAt": "2020-01-01T00:00:00Z"}}'; exit;;
		*download-db-only) printf update >>"$HOME/got";;
		*) printf scan >>"$HOME/got";;
		esac
		echo " $TRIVY_PASSWORD$PONTOON_SCAN_AUTHORIZATION" >>"$HOME/got"; exit 1`), 0o700)
	for range 2 { // a failed update leaves the scanner up, and is not retried at once
		if info, down := y.info(t.Context()); err != nil || down != nil || info.database.Year() != 2020 {
			t.Fatal(info, err, down)
		}
	}
	_, err = y.scan(t.Context(), scannerInfo{}, sampleTarget())
	if got, _ := os.ReadFile(filepath.Join(y.home, "got")); string(got) != "update login\nscan Bearer CANARY\n" {
		t.Errorf("got %q: %v", got, err)
	}
}

func TestReferenceAddsPortToDotlessHost(t *testing.T) {
	for registry, want := range map[url.URL]string{
		{Scheme: "http", Host: "pontoon"}: "pontoon:80/", {Scheme: "https", Host: "pontoon"}: "pontoon:443/", {Scheme: "https", Host: "pontoon:5000"}: "pontoon:5000/",
	} {
		if got := (target{registry: &registry}).reference(); !strings.HasPrefix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestASecretWithASpaceIsHidden(t *testing.T) {
	if got := redact(errors.New("got CANARY 1 and TOKEN"), []string{"CANARY 1", "Bearer TOKEN"}); got != "got (hidden) and (hidden)" {
		t.Error(got)
	}
}

func TestAdapterTrustsOnlyConfiguredCA(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, sampleMetadata) }))
	defer server.Close()
	own := st.PEM(server.Certificate())
	for content, want := range map[string]string{
		own: "<nil>", byteOrderMark + strings.ReplaceAll(own, "\n", "\r\n"): "<nil>",
		st.PEM(st.NewAuthority(t).Certificate): "unknown authority", "": "has no certificate",
	} {
		a := &adapter{Scanner: Scanner{URL: server.URL, CAFile: filepath.Join(t.TempDir(), "ca.pem")}, transport: &http.Transport{DisableKeepAlives: true}}
		err := errors.Join(os.WriteFile(a.CAFile, []byte(content), 0o600), a.loadCA())
		if err == nil { // avoids info, whose timeout may expire on a slow machine
			_, err = a.call(t.Context(), "/metadata", typeMetadata, nil, maxMetadata)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestScanToleratesAdapterRestartAndLongRefreshAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		a := adapterAt(t, func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			n := min(requests.Add(1)-1, 3)
			w.Header().Set("Refresh-After", "60")
			w.WriteHeader([]int{http.StatusServiceUnavailable, http.StatusAccepted, http.StatusFound, http.StatusOK}[n])
			io.WriteString(w, []string{"", `{"id": "1"}`, "", sampleReport}[n])
		})
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if got := outcomeOf(a.scan(ctx, scannerInfo{}, sampleTarget())); got != sampleResult+"(end)" {
			t.Error(got)
		}
	})
}
