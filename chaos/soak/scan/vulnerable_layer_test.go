package scan

import (
	"archive/tar"
	"bytes"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// vulnerableModule is the module that vulnerableLayer's program uses.
const vulnerableModule = "example.com/leaky"

// testVulnerability returns the vulnerability that vulnerableLayer has at v1.0.0 but not at v1.0.1.
func testVulnerability() fakes.Vulnerability {
	return fakes.Vulnerability{ID: "GO-2026-0001", Module: vulnerableModule, Fixed: "1.0.1", Severity: "Critical"}
}

// vulnerableLayer returns a tar with a real Go program that uses the given version of vulnerableModule.
func vulnerableLayer(t testing.TB, version string) []byte {
	t.Helper()
	dir := t.TempDir()
	fakes.WriteFiles(t, dir, map[string]string{
		"go.mod":             "module example.com/app\ngo 1.22\nrequire " + vulnerableModule + " " + version + "\n",
		"main.go":            "package main\nimport \"" + vulnerableModule + "\"\nfunc main() { leaky.Leak() }\n",
		"vendor/modules.txt": "# " + vulnerableModule + " " + version + "\n## explicit\n" + vulnerableModule + "\n",
		"vendor/" + vulnerableModule + "/leaky.go": "package leaky\n//go:noinline\nfunc Leak() { println(\"drip\") }\n",
	})
	build := exec.CommandContext(t.Context(), harness.RequireProgram(t, "go"), "build", "-mod=vendor", "-trimpath", "-buildvcs=false", "-o", "app")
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

// tarOfFiles returns a tar of the files. They are executable, because scanners look for programs only in executable
// files.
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
