package cmd_test

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestInputAndTablesHaveOneImplementation fails when product code bypasses the shared parsers or the table printer.
func TestInputAndTablesHaveOneImplementation(t *testing.T) {
	rules := []struct{ pattern, within, except, instead string }{
		// Segment names and the fault injection API are not written by users.
		{`time\.ParseDuration\(`, `^(api|blobs|cluster|cmd)/`, `^(cluster/journal|cmd/faults)/`, "units.ParseDuration"},
		{`\.Duration(Slice)?(VarP?|P)\(|\.Duration\("`, `^cmd/`, `^$`, "newDurationFlag in cmd/internal/cli"},
		{`time\.Parse(InLocation)?\(`, `^cmd/`, `^cmd/verb/time\.go$`, "verb.ParseTime"},
		{`Format\(time\.DateTime\)`, `^(api|cluster|cmd)/`, `^$`, "a layout with a zone"},
		{`"text/tabwriter"`, `^(api|cluster|cmd)/`, `^cmd/internal/cli/output\.go$`, "writeTable in cmd/internal/cli"},
	}
	tree := os.DirFS("..")
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && ignored(name) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(tree, name)
		for _, rule := range rules {
			if !regexp.MustCompile(rule.within).MatchString(name) || regexp.MustCompile(rule.except).MatchString(name) {
				continue
			}
			if found := regexp.MustCompile(rule.pattern).Find(source); found != nil {
				t.Errorf("%s has %s: use %s", name, found, rule.instead)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
