// Package cmd contains only tests of the whole source tree: the allowed imports, determinism, file sizes, package
// comments and skipped tests. The tests read every file themselves, so a violation anywhere invalidates a cached result.
// They do not check the imports of third-party packages, or the wording of names and comments.
package cmd_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf8"
)

const module = "github.com/pontoon-registry/pontoon"

// maxLines limits the length of a hand-written source file that is not a test.
const maxLines = 500

// maxDepth limits the folder depth of hand-written Go code; cluster/transport has depth two. Folders named internal, and
// the groups that flatten removes, do not count.
const maxDepth = 2

// topLevel lists the names allowed in the root folder, in addition to names that start with a dot.
var topLevel = []string{
	"cmd", "cluster", "proto", "meta", "blobs", "api", "deploy", "chaos",
	"go.mod", "go.sum", "buf.yaml", "Makefile", "README.md",
	"LICENSE", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md",
	"bin", "dist", "tmp", // ignored by git: built tools and binaries
}

// externalReference matches references that a reader of the tree cannot follow, such as the numbers of issues that are
// kept elsewhere. page matches the name of a Markdown page, which must exist in the tree.
var (
	externalReference = regexp.MustCompile(`\bR-[A-Z]+[0-9]+\b|\b[Ii]ssues? #?[0-9]+\b|\b[Tt]he survey\b`)
	page              = regexp.MustCompile(`[\w./:-]*\w\.md\b`)
	// referenceHints has a substring of every match of these patterns, which are too slow to run on the whole tree.
	referenceHints = []string{"R-", "ssue", "survey", ".md"}
)

func TestTheTreeFollowsTheConventions(t *testing.T) {
	violations, err := check(os.DirFS(".."))
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range violations {
		t.Error(v)
	}
}

// check reads every file of the tree and returns the violations, sorted by path.
func check(tree fs.FS) ([]string, error) {
	c := &checker{docs: map[string]bool{}}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		_, _, nested := strings.Cut(name, "/")
		switch {
		case name == ".":
			return nil
		case ignored(name):
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		case !nested && !slices.Contains(topLevel, name):
			c.add(name, "is not a top-level name that the project allows")
		case entry.IsDir() && entry.Name() == "testdata":
			return fs.SkipDir
		case !entry.IsDir() && strings.HasSuffix(name, ".go"):
			return c.checkFile(tree, name)
		case name == "Makefile":
			return c.checkMakefile(tree, name)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("walk tree: %w", err)
	}
	if err := c.checkReferences(tree); err != nil {
		return nil, err
	}
	for _, dir := range slices.Sorted(maps.Keys(c.docs)) {
		if !c.docs[dir] {
			c.add(dir, "has no package doc: state its purpose, guarantees and non-guarantees")
		}
	}
	slices.Sort(c.violations)
	return c.violations, nil
}

// ignored reports whether the path is a dot-file or build output in the root folder.
func ignored(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return name != "." && strings.HasPrefix(top, ".") || slices.Contains([]string{"bin", "dist", "tmp"}, top)
}

// checkReferences checks that no text, including comments and test data, refers to a document outside the tree.
func (c *checker) checkReferences(tree fs.FS) error {
	texts, pages := map[string]string{}, []string{}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case ignored(name) && entry.IsDir():
			return fs.SkipDir
		case ignored(name) || entry.IsDir() || name == "LICENSE":
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		if path.Ext(name) == ".md" {
			pages = append(pages, "/"+name)
		}
		if utf8.Valid(text) {
			texts[name] = linesWithReferenceHints(string(text))
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read texts: %w", err)
	}
	for name, text := range texts {
		found := externalReference.FindAllString(text, -1)
		for _, p := range page.FindAllString(text, -1) {
			in := func(one string) bool { return strings.HasSuffix(one, "/"+strings.TrimLeft(p, "./")) }
			if !strings.Contains(p, "://") && !slices.ContainsFunc(pages, in) {
				found = append(found, p)
			}
		}
		for _, one := range found {
			c.add(name, "refers to %s, which is not in the tree: state the relevant facts instead", one)
		}
	}
	return nil
}

// linesWithReferenceHints returns the lines of text that contain one of referenceHints.
func linesWithReferenceHints(text string) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if slices.ContainsFunc(referenceHints, func(hint string) bool { return strings.Contains(line, hint) }) {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// checkMakefile checks that only make quick passes -short to go test.
func (c *checker) checkMakefile(tree fs.FS, name string) error {
	source, err := fs.ReadFile(tree, name)
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	target := ""
	for i, line := range strings.Split(string(source), "\n") {
		if !strings.HasPrefix(line, "\t") {
			target, _, _ = strings.Cut(line, ":")
		}
		if target != "quick" && slices.Contains(strings.Fields(line), "-short") {
			c.add(fmt.Sprintf("%s:%d", name, i+1), "-short skips tests, which only make quick may do")
		}
	}
	return nil
}

type checker struct {
	violations []string
	docs       map[string]bool // whether each folder of hand-written code has a package comment
}

func (c *checker) add(where, format string, args ...any) {
	c.violations = append(c.violations, where+": "+fmt.Sprintf(format, args...))
}

func (c *checker) checkFile(tree fs.FS, name string) error {
	source, err := fs.ReadFile(tree, name)
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return fmt.Errorf("parse: %w", err)
	}
	dir, test, generated := path.Dir(name), strings.HasSuffix(name, "_test.go"), ast.IsGenerated(file)

	c.checkImports(name, dir, file, test)
	if generated {
		return nil
	}
	if depth := strings.Count(flatten(dir), "/") + 1; depth > maxDepth {
		c.add(name, "is %d folders below the root; at most %d", depth, maxDepth)
	}
	if lines := strings.Count(string(source), "\n"); !test && lines > maxLines {
		c.add(name, "has %d lines; at most %d: split it by topic", lines, maxLines)
	}
	if !test && !strings.HasPrefix(name, "chaos/") {
		c.checkStatements(set, file)
		c.checkErrors(name, set, file)
		c.checkLineLengths(name, string(source), set, file)
	}
	c.docs[dir] = c.docs[dir] || (file.Doc != nil && len(strings.Fields(file.Doc.Text())) >= 5)
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" {
			c.add(set.Position(f.Pos()).String(), "init() hides start-up work: call the code from main")
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.IfStmt:
			return !test || !isShortSkip(n)
		case *ast.GoStmt:
			if slices.Contains(deterministic, dir) && !test {
				c.add(set.Position(n.Pos()).String(), "go statement in a package that must be deterministic")
			}
		case *ast.SelectorExpr:
			if test && isSkip(n) {
				c.add(set.Position(n.Pos()).String(), "a skipped test tests nothing: install what it needs, or fail")
			}
		}
		return true
	})
	return nil
}

// isShortSkip reports whether the statement is the only allowed way to skip a test:
//
//	if testing.Short() {
//		t.Skip("why")
//	}
func isShortSkip(n *ast.IfStmt) bool {
	if n.Init != nil || n.Else != nil || len(n.Body.List) != 1 || !isTestingCall(n.Cond, "Short", 0) {
		return false
	}
	skip, ok := n.Body.List[0].(*ast.ExprStmt)
	return ok && isTestingCall(skip.X, "Skip", 1)
}

// isTestingCall reports whether x calls the named function or method of package testing with args arguments.
func isTestingCall(x ast.Expr, name string, args int) bool {
	call, ok := x.(*ast.CallExpr)
	if !ok || len(call.Args) != args {
		return false
	}
	f, ok := call.Fun.(*ast.SelectorExpr)
	return ok && f.Sel.Name == name && isSkip(f)
}

// isSkip reports whether the selector names a function of package testing that can skip a test.
func isSkip(n *ast.SelectorExpr) bool {
	x, ok := n.X.(*ast.Ident)
	if !ok {
		return false
	}
	switch n.Sel.Name {
	case "SkipNow":
		return true
	case "Skip", "Skipf":
		return slices.Contains([]string{"t", "b", "f", "tb"}, x.Name)
	case "Short":
		return x.Name == "testing"
	}
	return false
}

func (c *checker) checkImports(name, dir string, file *ast.File, test bool) {
	allowed, known := entryFor(allowedImports, dir)
	if !known {
		c.add(name, "package %s has no line in the table allowedImports", dir)
	}
	if strings.HasPrefix(dir, "cmd/") && strings.HasPrefix(path.Base(name), "released") {
		allowed = allowedImports["cmd/internal/cli"] // a forwarding file wraps the commands
	}
	if test {
		more, _ := entryFor(allowedTestImports, dir)
		allowed = slices.Concat(allowed, more, []string{"meta/metatest", "meta/replaytest"}) // for any test
	}
	for _, spec := range file.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			c.add(name, "import %s: %v", spec.Path.Value, err)
			continue
		}
		if ours, ok := strings.CutPrefix(imported, module+"/"); ok {
			if ours != dir && !matches(allowed, ours) && !isSharedLeaf(dir, ours) {
				c.add(name, "%s may not import %s", dir, ours)
			}
			continue
		}
		if slices.Contains(deterministic, dir) && !test && banned(imported) {
			c.add(name, "%s is deterministic and may not import %s", dir, imported)
		}
	}
}

// entryFor returns the table entry of a package, or else the wildcard entry of its parent folder.
func entryFor(table map[string][]string, dir string) ([]string, bool) {
	if allowed, ok := table[dir]; ok {
		return allowed, true
	}
	for line, allowed := range table {
		if strings.HasSuffix(line, "/*") && matches([]string{line}, dir) {
			return allowed, true
		}
	}
	return nil, false
}

// isSharedLeaf reports whether sharedLeaves allows the package in dir to import imported.
func isSharedLeaf(dir, imported string) bool {
	for leaf, prefix := range sharedLeaves {
		if strings.HasPrefix(dir, prefix) && imported == leaf {
			return !slices.Contains(deterministic, dir) || slices.Contains(deterministic, leaf)
		}
	}
	return false
}

// flatten removes the folders that do not count towards the depth of a package.
var flatten = strings.NewReplacer(
	"/internal/testsupport/producttest/", "/", "/internal/testsupport/", "/",
	"/internal/harbor/", "/", "/internal/p2p/", "/", "/internal/packages/", "/", "/internal/recovery/", "/", "/internal/", "/",
	"chaos/soak/", "chaos/", "chaos/perf/", "chaos/", "chaos/kube/", "chaos/",
).Replace

func matches(patterns []string, pkg string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		prefix, star := strings.CutSuffix(p, "/*")
		if !star {
			return p == pkg
		}
		rest, below := strings.CutPrefix(flatten(pkg), prefix+"/")
		// Only generated code is more than one folder below its top-level folder.
		return below && (prefix == "proto" || !strings.Contains(rest, "/"))
	})
}

func banned(imported string) bool {
	if slices.Contains(nondeterministicExceptions, imported) {
		return false
	}
	return slices.ContainsFunc(nondeterministic, func(p string) bool {
		return imported == p || strings.HasPrefix(imported, p+"/")
	})
}

// TestThePlantedViolationIsFound adds one violation at a time to a small clean tree, to show that each check can fail.
func TestThePlantedViolationIsFound(t *testing.T) {
	clean := map[string]string{
		"go.mod":                    "module " + module + "\n",
		"meta/doc.go":               "// Package meta implements the state machine.\npackage meta\n",
		"meta/policy/access.go":     "// Package policy evaluates access rules without state.\npackage policy\n\nimport \"net/netip\"\n\nvar _ netip.Addr\n",
		"blobs/blobs.go":            "// Package blobs defines the storage interface.\npackage blobs\n",
		"blobs/s3/s3.go":            "// Package s3 keeps blobs in a bucket.\npackage s3\n\nimport _ \"" + module + "/blobs\"\n",
		"api/oci/oci.go":            "// Package oci implements the distribution API.\npackage oci\n\nimport _ \"" + module + "/meta\"\n",
		"proto/pontoon/a/v1/a.go":   "// Code generated by hand. DO NOT EDIT.\n\npackage av1\n\nfunc init() {}\n",
		"cmd/pontoon/main.go":       "// Package main starts the registry binary.\npackage main\n\nimport _ \"" + module + "/cmd/internal/cli\"\n",
		"meta/meta_test.go":         "package meta\n\nimport \"time\"\n\nvar _ = time.Now\n",
		".ci/run":                   "",
		"Makefile":                  "quick: # in a minute\n\tgo test -short ./...\n",
		"meta/DESIGN.md":            "See doc.go, ../README.md, and https://example.com/spec.md.\n",
		"README.md":                 "See meta/DESIGN.md; hashicorp/raft#697 is an issue.\n",
		"api/oci/oci_test.go":       "package oci\n\nimport \"testing\"\n\nfunc TestA(t *testing.T) {\n\tif testing.Short() {\n\t\tt.Skip(\"starts nodes\")\n\t}\n}\n",
		"meta/testdata/deep/x/a.go": "package broken {",
	}
	plants := []struct{ name, file, source, want string }{
		{"clean", "", "", ""},
		{"neighbour", "api/oci/a.go", "package oci\n\nimport _ \"" + module + "/api/auth\"\n", "api/oci may not import api/auth"},
		{"upwards", "meta/a.go", "package meta\n\nimport _ \"" + module + "/api\"\n", "meta may not import api"},
		{"across", "blobs/a.go", "package blobs\n\nimport _ \"" + module + "/meta\"\n", "blobs may not import meta"},
		{"store to store", "blobs/s3/a.go", "package s3\n\nimport _ \"" + module + "/blobs/fs\"\n", "blobs/s3 may not import blobs/fs"},
		{"test across", "api/oci/a_test.go", "package oci\n\nimport _ \"" + module + "/cluster\"\n", "api/oci may not import cluster"},
		{"chaos", "chaos/a.go", "// Package chaos contains the fault tests.\npackage chaos\n\nimport _ \"" + module + "/meta\"\n", "chaos may not import meta"},
		{"clock", "meta/a.go", "package meta\n\nimport clock \"time\"\n\nvar _ = clock.Now\n", "may not import time"},
		{"clock in policy", "meta/policy/a.go", "package policy\n\nimport \"time\"\n\nvar _ = time.Now\n", "may not import time"},
		{"network", "meta/a.go", "package meta\n\nimport _ \"net/http\"\n", "may not import net/http"},
		{"logging", "meta/a.go", "package meta\n\nimport _ \"log/slog\"\n", "may not import log/slog"},
		{"chance", "meta/a.go", "package meta\n\nimport _ \"math/rand/v2\"\n", "may not import math/rand/v2"},
		{"goroutine", "meta/a.go", "package meta\n\nfunc f() { go f() }\n", "go statement"},
		{"step in an if", "meta/a.go", "package meta\n\nfunc f(n int) { if n++; n > 1 {} }\n", "hides a step"},
		{"step in a switch", "meta/a.go", "package meta\n\nfunc f(n int) { switch n = 2; n {} }\n", "hides a step"},
		{"error in an if", "meta/a.go", "package meta\n\nfunc f() (err error) { if err = f(); err != nil {} }\n", ""},
		{"mixed condition", "meta/a.go", "package meta\n\nvar _ = a || b && c\n", "mixes && and ||"},
		{"long line", "meta/a.go", "package meta\n\n//" + strings.Repeat("x", maxColumns-1), "141 columns"},
		{"long raw string", "meta/a.go", "package meta\n\nconst _ = `\n" + strings.Repeat("x", maxColumns) + "`\n", ""},
		{"init", "api/oci/a.go", "package oci\n\nfunc init() {}\n", "init()"},
		{"no doc", "api/a.go", "package api\n", "api: has no package doc"},
		{"too deep", "blobs/s3/parts/a.go", "// Package parts is one folder too deep.\npackage parts\n", "folders below the root"},
		{"unknown package", "blobs.d/x/a.go", "// Package x is in an unknown folder.\npackage x\n", "no line in the table"},
		{"unknown name", "util/a.txt", "", "util: is not a top-level name"},
		{"too long", "meta/a.go", "package meta\n" + strings.Repeat("\n", maxLines), "lines; at most"},
		{"skip", "meta/a_test.go", "package meta\n\nimport \"testing\"\n\nfunc TestA(t *testing.T) { t.Skip() }\n", "skipped test"},
		{"short", "meta/a_test.go", "package meta\n\nimport \"testing\"\n\nfunc TestA(t *testing.T) {\n\tif !testing.Short() {\n\t\tt.Skip(\"\")\n\t}\n}\n", "skipped test"},
		{"silently short", "meta/a_test.go", "package meta\n\nimport \"testing\"\n\nfunc TestA(t *testing.T) {\n\tif testing.Short() {\n\t\treturn\n\t}\n}\n", "skipped test"},
		{"finding", "api/oci/a.go", "package oci\n\n// Written once (R-" + "A5).\n", "which is not in the tree"},
		{"finding in test data", "meta/testdata/a.txt", "# Written once (R-" + "A5).\n", "which is not in the tree"},
		{"issue", "api/oci/a.go", "package oci\n\n// As issue " + "3 asks.\n", "which is not in the tree"},
		{"page", "api/oci/a.go", "package oci\n\n// As " + "consensus" + ".md 4.1 has it.\n", "which is not in the tree"},
		{"page of another folder", "api/oci/a.go", "package oci\n\n// As nowhere/" + "DESIGN.md has it.\n", "which is not in the tree"},
		{"short checks", "Makefile", "check:\n\tgo test -short ./...\n", "only make quick may"},
	}
	for _, plant := range plants {
		t.Run(plant.name, func(t *testing.T) {
			tree := fstest.MapFS{}
			for name, source := range clean {
				tree[name] = &fstest.MapFile{Data: []byte(source)}
			}
			if plant.file != "" {
				tree[plant.file] = &fstest.MapFile{Data: []byte(plant.source)}
			}
			violations, err := check(tree)
			if err != nil {
				t.Fatal(err)
			}
			if plant.want == "" {
				if len(violations) > 0 {
					t.Fatalf("a clean tree has violations: %q", violations)
				}
				return
			}
			if !slices.ContainsFunc(violations, func(v string) bool { return strings.Contains(v, plant.want) }) {
				t.Fatalf("planted %s: want a violation with %q, got %q", plant.file, plant.want, violations)
			}
		})
	}
}
