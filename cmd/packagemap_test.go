package cmd_test

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
)

// TestThePackageMapIsComplete checks that CONTRIBUTING.md lists every package. The folders below proto, chaos/soak and chaos/perf
// are listed together, and forwarding files need no entry.
func TestThePackageMapIsComplete(t *testing.T) {
	tree := os.DirFS("..")
	text, err := fs.ReadFile(tree, "CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## Package map\n")
	section, _, _ = strings.Cut(section, "\n## ")
	err = fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		dir := path.Dir(name)
		if entry.IsDir() && (ignored(name) || entry.Name() == "testdata" || dir == "proto" || dir == "chaos/soak" || dir == "chaos/perf") {
			return fs.SkipDir
		}
		if path.Ext(name) == ".go" && !strings.HasPrefix(entry.Name(), "released") && !strings.Contains(section, "`"+dir+"`") {
			t.Errorf("add %s to the package map in CONTRIBUTING.md", dir)
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
