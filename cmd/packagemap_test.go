package cmd_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// TestThePackageMapIsComplete checks that ARCHITECTURE.md lists every package. The folders below proto, chaos/soak and chaos/perf
// are listed together, and forwarding files need no entry.
func TestThePackageMapIsComplete(t *testing.T) {
	tree := os.DirFS("..")
	section := architectureSection(t, "Package map")
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		dir := path.Dir(name)
		if entry.IsDir() && (ignored(name) || entry.Name() == "testdata" || dir == "proto" || dir == "chaos/soak" || dir == "chaos/perf") {
			return fs.SkipDir
		}
		if path.Ext(name) == ".go" && !strings.HasPrefix(entry.Name(), "released") && !strings.Contains(section, "`"+dir+"`") {
			t.Errorf("add %s to the package map in cmd/ARCHITECTURE.md", dir)
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// tourLink matches a link from a function or a method to its file. The groups are the receiver's type, the name and the file.
var tourLink = regexp.MustCompile("\\[`(?:(\\w+)\\.)?(\\w+)`\\]\\(([^)]+\\.go)\\)")

func TestTheCodeTourNamesExistingFunctions(t *testing.T) {
	tour := architectureSection(t, "Code tour")
	links := tourLink.FindAllStringSubmatch(tour, -1)
	if all := strings.Count(tour, ".go)"); all == 0 || len(links) != all {
		t.Errorf("%d of the tour's %d links to Go files have the form [`Type.method`](file.go)", len(links), all)
	}
	for _, link := range links {
		receiver, name, file := link[1], link[2], link[3]
		source, err := os.ReadFile(file)
		if err != nil {
			t.Errorf("correct %s in cmd/ARCHITECTURE.md: %v", link[0], err)
			continue
		}
		if receiver != "" {
			receiver = `\((\w+ )?\*?` + receiver + `\) `
		}
		declaration := regexp.MustCompile(`(?m)^func ` + receiver + name + `\b`)
		if !declaration.Match(source) {
			t.Errorf("correct %s in cmd/ARCHITECTURE.md: the file does not declare that function", link[0])
		}
	}
}

// architectureSection returns the text under a second-level heading of ARCHITECTURE.md.
func architectureSection(t *testing.T, heading string) string {
	t.Helper()
	text, err := os.ReadFile("ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, found := strings.Cut(string(text), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("cmd/ARCHITECTURE.md has no section %q", heading)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	return section
}
