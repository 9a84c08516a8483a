package ocisuite

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestConformanceResultsAreEvaluated(t *testing.T) {
	const junit = `<testsuites tests="990" failures="%d" errors="%d" skipped="%d"></testsuites>`
	const summary = "config:\n  apis:\n    blobs:\n      delete: %v\n  data:\n    sparse: true\napis:\n  Blob delete: %s\ndata:\n  Image: Pass\n"
	for _, c := range []struct {
		name                    string
		failed, errors, skipped int
		on                      bool
		status                  string
		want                    string // part of the error; empty: no error
	}{
		{name: "all pass", on: true, status: "Pass"},
		{name: "one failure", failed: 1, on: true, status: "Pass", want: "not all passed"},
		{name: "one error", errors: 1, on: true, status: "Pass", want: "not all passed"},
		{name: "one skipped", skipped: 1, on: true, status: "Pass", want: "not all passed"},
		{name: "a switch off", status: "Pass", want: "switched off: [.blobs.delete]"},
		{name: "an API disabled", on: true, status: "Disabled", want: "Blob delete: Disabled"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			write := func(name, content string) {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			write("junit.xml", fmt.Sprintf(junit, c.failed, c.errors, c.skipped))
			write("results.yaml", fmt.Sprintf(summary, c.on, c.status))
			_, err := CheckResults(dir)
			if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
				t.Fatalf("want %q, got %v", c.want, err)
			}
		})
	}
	if _, err := CheckResults(t.TempDir()); err == nil {
		t.Fatal("a run without results passed")
	}
}
