// Package cmd holds one thing of its own: the test that keeps the floors of the house apart (who may import whom, what
// is pure, what is small, what is documented). It promises that a violation anywhere in the tree fails this package's
// tests, cached results included, because every file is read by the test itself. It does not see what a third-party
// package imports, and it does not judge names, nor comments but for one thing: they refer to nothing outside the tree.
// The rest is for reviewers and the linter.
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

// maxLines bounds a hand-written source file that is not a test.
const maxLines = 500

// maxDepth bounds the folders below the root that hold hand-written Go: cluster/transport is two. A folder named
// internal does not count.
const maxDepth = 2

// floors is the table of the design: package → what of ours it may import. A trailing /* stands for the packages one
// folder below, which share one line; a package that no line names is a violation, so a new one has to be placed.
var floors = map[string][]string{
	"proto/*":           {"proto/*"},
	"meta/kv":           {},
	"meta/policy":       {"proto/*"},
	"blobs":             {},
	"blobs/pemfile":     {},
	"meta/units":        {},
	"meta/retention":    {"meta/policy", "meta/units", "proto/*"},
	"meta":              {"meta/kv", "meta/policy", "meta/retention", "meta/units", "proto/*"},
	"blobs/*":           {"blobs"},
	"cluster/transport": {"proto/*"},
	"cluster/pulse":     {"cluster/transport"},
	"cluster/disk":      {},
	"cluster/pace":      {},
	"cluster/gossip":    {},
	"cluster/refusal":   {"meta", "proto/*"},
	"cluster/state":     {"cluster/disk", "meta", "meta/kv", "proto/*"},
	"cluster/trust":     {"cluster/transport", "proto/*"},
	"cluster/trusttest": {},
	"cluster/ledger":    {"cluster/refusal", "cluster/transport", "meta", "proto/*"},
	"cluster/raftlog":   {"cluster/disk", "proto/*"},
	"cluster":           {"cluster/disk", "cluster/gossip", "cluster/ledger", "cluster/pace", "cluster/pulse", "cluster/raftlog", "cluster/refusal", "cluster/state", "cluster/transport", "cluster/trust", "meta", "meta/kv", "proto/*"},
	"cluster/schedule":  {"meta/units"},
	"cluster/gc":        {"cluster/pace", "cluster/schedule", "meta", "meta/kv", "blobs", "proto/*"},
	"cluster/backup":    {"cluster/pace", "cluster/schedule", "meta", "meta/kv", "blobs", "proto/*"},
	"cluster/lifecycle": {"cluster/pace", "cluster/schedule", "meta", "meta/policy", "meta/retention", "proto/*"},
	"cluster/census":    {"cluster/pace", "meta", "proto/*"},
	"cluster/follow":    {"cluster/pace", "meta", "proto/*"},
	"cluster/adopt":     {"cluster/pace", "meta", "meta/policy", "meta/units", "blobs", "blobs/remote", "proto/*"},
	"cluster/egress":    {},
	"cluster/payload":   {},
	"cluster/notify":    {"cluster/egress", "cluster/pace", "cluster/payload", "meta", "meta/policy", "proto/*"},
	"cluster/mirror":    {"cluster/pace", "cluster/schedule", "cluster/transfer", "meta", "meta/policy", "blobs", "blobs/remote", "proto/*"},
	"cluster/remotes":   {"blobs/remote", "cluster/egress", "cluster/pace", "meta", "proto/*"},
	"cluster/scan":      {"cluster/pace", "meta", "meta/policy", "proto/*"},
	"cluster/journal":   {"cluster/disk"},
	"cluster/audit":     {"cluster/disk", "cluster/follow", "cluster/journal", "cluster/pace", "meta", "meta/policy", "meta/units", "blobs", "proto/*"},
	"cluster/acme":      {"cluster/pace", "meta", "proto/*"},
	"cluster/transfer":  {"meta", "blobs", "blobs/remote", "proto/*"},
	"cluster/adopted":   {"cluster/pace", "meta", "blobs", "proto/*"},
	"cluster/signature": {"meta", "proto/*"},
	"cluster/examine":   {"cluster/follow", "cluster/pace", "cluster/signature", "meta", "proto/*"},
	"cluster/signtest":  {"meta", "meta/kv", "proto/*"},
	"cluster/owner":     {"cluster/pace", "meta", "blobs", "proto/*"},
	"api/redact":        {},
	"api/suggest":       {},
	"api/await":         {"meta", "proto/*"},
	"api/push":          {"api/await", "meta", "meta/policy", "blobs", "proto/*"},
	"api/proxy":         {"api/push", "meta", "blobs", "blobs/cache", "blobs/remote", "proto/*"},
	"api/oci":           {"api/await", "api/proxy", "api/push", "api/redact", "api/suggest", "meta", "meta/policy", "blobs", "proto/*"},
	"api/auth":          {"api/redact", "api/suggest", "meta", "meta/policy", "blobs", "proto/*"},
	"api/ldap":          {"api/auth", "api/reread"},
	"api/reread":        {},
	"api/keyset":        {},
	"api/words":         {"meta/units", "proto/*"},
	"api/anatomy":       {"meta", "proto/*"},
	"api/admin":         {"api/anatomy", "api/await", "api/redact", "meta", "meta/policy", "meta/retention", "meta/units", "blobs", "proto/*"},
	"api/console":       {"api/admin", "api/auth", "api/suggest", "api/words", "meta", "meta/policy", "meta/units", "proto/*"},
	"api/oidc":          {"api/auth", "api/reread", "api/keyset", "meta/policy"},
	"api/tokenserver":   {"api/auth", "api/reread", "api/keyset", "meta/policy"},
	"api":               {"api/*", "meta", "meta/policy", "blobs", "proto/*"},
	"cmd/pontoon":       {"cmd/*", "api", "api/*", "cluster", "cluster/*", "meta", "meta/*", "blobs", "blobs/*", "proto/*"},
	"cmd/access":        {"cmd/config", "cmd/verb", "cmd/yamlfile", "meta", "meta/policy", "proto/*"},
	"cmd/adopt":         {"cmd/verb", "meta/units", "proto/*"},
	"cmd/browse":        {"cmd/verb", "meta", "meta/units", "proto/*"},
	"cmd/events":        {"cmd/verb", "proto/*"},
	"cmd/verb":          {"meta/units"},
	"cmd/webhook":       {"cmd/verb", "cmd/yamlfile", "proto/*"},
	"cmd/importer":      {"api/redact", "cmd/layout", "cmd/remote", "cmd/verb", "cluster/transfer", "blobs/remote", "meta", "meta/policy", "meta/units", "proto/*"},
	"cmd/layout":        {"cluster/transfer", "blobs/remote", "meta", "meta/units"},
	"cmd/mirror":        {"cmd/verb", "meta/units", "proto/*"},
	"cmd/remotes":       {"cmd/verb", "cmd/yamlfile", "meta/units", "proto/*"},
	"cmd/proxying":      {"cmd/config", "cmd/verb", "meta/policy", "meta/units", "proto/*"},
	"cmd/verdict":       {"cmd/config", "cmd/verb", "cmd/verdictfile", "cmd/yamlfile", "meta", "proto/*"},
	"cmd/verdictfile":   {"cluster/signature", "cmd/config", "cmd/yamlfile", "meta", "meta/policy", "proto/*"},
	"cmd/yamlfile":      {"cmd/config", "meta/units"},
	"cmd/retentionfile": {"cmd/config", "cmd/yamlfile", "cluster/schedule", "meta/policy", "meta/retention", "meta/units", "proto/*"},
	"cmd/lifecycle":     {"cmd/config", "cmd/pod", "cmd/retentionfile", "cmd/verb", "cmd/yamlfile", "meta", "meta/policy", "meta/units", "proto/*"},
	"cmd/audit":         {"cmd/config", "cmd/verb", "cluster/audit", "proto/*", "meta/units"},
	"cmd/setup":         {"cmd/config", "cluster", "meta/policy"},
	"cmd/doctor":        {"api/ldap", "cmd/config", "cluster", "cluster/*", "blobs", "blobs/*", "proto/*"},
	"cmd/due":           {"cmd/config", "cluster/backup", "cluster/schedule", "meta", "proto/*"},
	"cmd/pod":           {"proto/*", "cmd/verb"},
	"cmd/remote":        {},
	"cmd/stores":        {"cmd/config", "cmd/verb", "cluster", "cluster/adopted", "cluster/pace", "cluster/transport", "meta", "meta/units", "blobs", "blobs/*", "proto/*"},
	"cmd/caching":       {"cluster", "cluster/transport", "meta", "blobs", "blobs/cache", "proto/*"},
	"cmd/login":         {"api/auth", "cmd/config", "cmd/remote", "cmd/verb", "cmd/yamlfile", "meta/policy"},
	"cmd/*":             {"api", "api/*", "cluster", "cluster/*", "meta", "meta/*", "blobs", "blobs/*", "proto/*"},
	"cmd":               {},
	"deploy/release":    {},
	"chaos":             {"chaos/*"},
	"chaos/*":           {},
}

// sharedLeaf may be imported by every package that is not deterministic.
const sharedLeaf = "blobs/pemfile"

// testFloors is what the tests of a package may import besides: real parts from the floors below (meta.Solo, blobs/mem)
// and the suite that all stores share. Neighbours stay apart in tests too.
var testFloors = map[string][]string{
	"meta":              {"blobs", "blobs/mem"},
	"blobs/*":           {"blobs/blobstest", "blobs/mem"},
	"blobs/ahead":       {"blobs/*"},
	"blobs/remote":      {"blobs/remotetest"},
	"cluster/transport": {"meta", "meta/kv"},
	"cluster/ledger":    {"meta/kv"},
	"cluster/acme":      {"cluster/trust", "meta/kv"},
	"cluster/lifecycle": {"meta/kv"},
	"cluster/adopt":     {"blobs/*", "meta/kv"},
	"cluster/scan":      {"cluster/signtest", "meta/kv"},
	"cluster/notify":    {"cluster/trust", "meta/kv"},
	"cluster/remotes":   {"blobs/remotetest", "cluster/trust", "meta/kv"},
	"cluster/audit":     {"blobs/mem", "meta/kv"},
	"cluster/trust":     {"cluster/trusttest"},
	"cmd/setup":         {"cluster/trusttest"},
	"cmd/mirror":        {"api/*", "blobs/*", "cluster/mirror", "cluster/transfer", "cmd/importer", "cmd/remote", "meta", "meta/*"},
	"cmd/verdict":       {"api/admin", "api/oci", "blobs/*", "cluster/census", "cluster/signature", "meta/*"},
	"cmd/importer":      {"api/admin", "api/oci", "blobs/mem", "blobs/remotetest", "meta/kv", "proto/*"},
	"cluster":           {"cluster/follow", "cluster/trusttest", "blobs", "blobs/*", "meta/policy"},
	"cluster/gc":        {"blobs/*"},
	"cluster/backup":    {"blobs/*"},
	"cluster/signature": {"cluster/signtest"},
	"cluster/examine":   {"cluster/signtest"},
	"cluster/owner":     {"blobs/*"},
	"cluster/transfer":  {"blobs/remotetest"},
	"api/redact":        {"meta/policy"},
	"api/ldap":          {"chaos/slapd"},
	"api/await":         {"meta/kv"},
	"api/anatomy":       {"meta/kv", "meta/policy"},
	"api/push":          {"blobs/*", "meta/kv"},
	"cmd/stores":        {"api/oci", "api/push", "cluster/backup", "cluster/gc", "meta/kv", "meta/policy"},
	"api/oci":           {"blobs/*", "meta/kv"},
	"api/proxy":         {"api/auth", "api/oci", "blobs/*", "meta/kv", "meta/policy"},
	"api/auth":          {"blobs/*", "meta/kv"},
	"api/admin":         {"blobs/*", "meta/kv"},
	"api/console":       {"api/oci", "api/push", "blobs", "blobs/*", "meta/kv"},
	"api":               {"blobs/*", "meta/kv"},
}

// pure lists the packages whose results must be equal on every node. Paths are banned, not identifiers: an import under
// another name is still the same path. A path bans what lies below it too, except what pureExcept names.
var (
	pure       = []string{"meta", "meta/policy", "meta/retention", "meta/units"}
	impure     = []string{"time", "os", "net", "math/rand", "crypto/rand", "log", "syscall", "golang.org/x/sys"}
	pureExcept = []string{"net/netip"}
)

// topLevel is every name that may stand at the root; names with a leading dot may stand beside them.
var topLevel = []string{
	"cmd", "cluster", "proto", "meta", "blobs", "api", "deploy", "chaos",
	"go.mod", "go.sum", "buf.yaml", "Makefile", "README.md",
	"LICENSE", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md",
	"bin", "dist", "tmp", // ignored by git: built tools and binaries
}

// outside finds what a reader of the tree cannot follow: numbers of findings and issues that are kept elsewhere, and pages,
// of which those in the tree are allowed. What it stood for is said in its place.
var (
	outside = regexp.MustCompile(`\bR-[A-Z]+[0-9]+\b|\b[Ii]ssues? #?[0-9]+\b|\b[Tt]he survey\b`)
	page    = regexp.MustCompile(`[\w./:-]*\w\.md\b`)
)

func TestTheTreeKeepsItsFloors(t *testing.T) {
	violations, err := check(os.DirFS(".."))
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range violations {
		t.Error(v)
	}
}

// check reads every Go file of the tree and returns what breaks a rule, sorted by path.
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
		case aside(name):
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		case !nested && !slices.Contains(topLevel, name):
			c.add(name, "is not a top-level name of the design")
		case entry.IsDir() && entry.Name() == "testdata":
			return fs.SkipDir
		case !entry.IsDir() && strings.HasSuffix(name, ".go"):
			return c.file(tree, name)
		case name == "Makefile":
			return c.recipes(tree, name)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("walk tree: %w", err)
	}
	if err := c.references(tree); err != nil {
		return nil, err
	}
	for _, dir := range slices.Sorted(maps.Keys(c.docs)) {
		if !c.docs[dir] {
			c.add(dir, "has no package doc: say what it is, what it promises and what it does not")
		}
	}
	slices.Sort(c.violations)
	return c.violations, nil
}

// aside says whether a name is no part of the tree that is judged.
func aside(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return name != "." && strings.HasPrefix(top, ".") || slices.Contains([]string{"bin", "dist", "tmp"}, top)
}

// references looks that no text of the tree, comments and test data included, refers to what is outside of it.
func (c *checker) references(tree fs.FS) error {
	texts, pages := map[string]string{}, []string{}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case aside(name) && entry.IsDir():
			return fs.SkipDir
		case aside(name) || entry.IsDir() || name == "LICENSE":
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
			texts[name] = string(text)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read texts: %w", err)
	}
	for name, text := range texts {
		found := outside.FindAllString(text, -1)
		for _, p := range page.FindAllString(text, -1) {
			in := func(one string) bool { return strings.HasSuffix(one, "/"+strings.TrimLeft(p, "./")) }
			if !strings.Contains(p, "://") && !slices.ContainsFunc(pages, in) {
				found = append(found, p)
			}
		}
		for _, one := range found {
			c.add(name, "refers to %s, which is not in the tree: say what it says", one)
		}
	}
	return nil
}

// recipes looks that only make quick leaves out what testing.Short does.
func (c *checker) recipes(tree fs.FS, name string) error {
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
			c.add(fmt.Sprintf("%s:%d", name, i+1), "-short leaves tests out, which only make quick may")
		}
	}
	return nil
}

type checker struct {
	violations []string
	docs       map[string]bool // folder of hand-written code → has a package doc
}

func (c *checker) add(where, format string, args ...any) {
	c.violations = append(c.violations, where+": "+fmt.Sprintf(format, args...))
}

func (c *checker) file(tree fs.FS, name string) error {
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

	c.imports(name, dir, file, test)
	if generated {
		return nil
	}
	if depth := strings.Count(strings.Replace(dir, "/internal/", "/", 1), "/") + 1; depth > maxDepth {
		c.add(name, "lies %d folders below the root; at most %d", depth, maxDepth)
	}
	if lines := strings.Count(string(source), "\n"); !test && lines > maxLines {
		c.add(name, "has %d lines; at most %d: which two things is it?", lines, maxLines)
	}
	c.docs[dir] = c.docs[dir] || (file.Doc != nil && len(strings.Fields(file.Doc.Text())) >= 5)
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" {
			c.add(set.Position(f.Pos()).String(), "init() hides work at start; do it where main can see it")
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.IfStmt:
			return !test || !quick(n)
		case *ast.GoStmt:
			if slices.Contains(pure, dir) && !test {
				c.add(set.Position(n.Pos()).String(), "go statement in a package that must be deterministic")
			}
		case *ast.SelectorExpr:
			if test && skips(n) {
				c.add(set.Position(n.Pos()).String(), "a skipped test tests nothing: install what it needs, or fail")
			}
		}
		return true
	})
	return nil
}

// quick tells whether the statement is the one way to leave a test out, which only make quick takes:
//
//	if testing.Short() {
//		t.Skip("why")
//	}
func quick(n *ast.IfStmt) bool {
	if n.Init != nil || n.Else != nil || len(n.Body.List) != 1 || !calls(n.Cond, "Short", 0) {
		return false
	}
	skip, ok := n.Body.List[0].(*ast.ExprStmt)
	return ok && calls(skip.X, "Skip", 1)
}

// calls tells whether the expression is a call of a method or function of testing by this name, with so many arguments.
func calls(x ast.Expr, name string, args int) bool {
	call, ok := x.(*ast.CallExpr)
	if !ok || len(call.Args) != args {
		return false
	}
	f, ok := call.Fun.(*ast.SelectorExpr)
	return ok && f.Sel.Name == name && skips(f)
}

// skips tells whether the selector is a call into testing that leaves a test out.
func skips(n *ast.SelectorExpr) bool {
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

func (c *checker) imports(name, dir string, file *ast.File, test bool) {
	allowed, known := floor(floors, dir)
	if !known {
		c.add(name, "package %s has no line in the table of floors", dir)
	}
	if test {
		more, _ := floor(testFloors, dir)
		allowed = append(slices.Clone(allowed), more...)
	}
	for _, spec := range file.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			c.add(name, "import %s: %v", spec.Path.Value, err)
			continue
		}
		if ours, ok := strings.CutPrefix(imported, module+"/"); ok {
			if ours != dir && !matches(allowed, ours) && (ours != sharedLeaf || slices.Contains(pure, dir)) {
				c.add(name, "%s may not import %s", dir, ours)
			}
			continue
		}
		if slices.Contains(pure, dir) && !test && banned(imported) {
			c.add(name, "%s is deterministic and may not import %s", dir, imported)
		}
	}
}

// floor finds the line of a package: its own, else the one of its folder with a star.
func floor(table map[string][]string, dir string) ([]string, bool) {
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

func matches(patterns []string, pkg string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		prefix, star := strings.CutSuffix(p, "/*")
		if !star {
			return p == pkg
		}
		rest, below := strings.CutPrefix(pkg, prefix+"/")
		rest = strings.TrimPrefix(rest, "internal/")
		// Only generated code lies deeper than one folder below its floor.
		return below && (prefix == "proto" || !strings.Contains(rest, "/"))
	})
}

func banned(imported string) bool {
	if slices.Contains(pureExcept, imported) {
		return false
	}
	return slices.ContainsFunc(impure, func(p string) bool {
		return imported == p || strings.HasPrefix(imported, p+"/")
	})
}

// TestThePlantedViolationIsFound plants one violation at a time in a small tree that is otherwise clean. A checker that
// cannot fail would keep nothing.
func TestThePlantedViolationIsFound(t *testing.T) {
	clean := map[string]string{
		"go.mod":                    "module " + module + "\n",
		"meta/doc.go":               "// Package meta is what is true, by rules.\npackage meta\n",
		"meta/policy/access.go":     "// Package policy judges and keeps no state.\npackage policy\n\nimport \"net/netip\"\n\nvar _ netip.Addr\n",
		"blobs/blobs.go":            "// Package blobs is what is stored, in keys.\npackage blobs\n",
		"blobs/s3/s3.go":            "// Package s3 keeps blobs in a bucket.\npackage s3\n\nimport _ \"" + module + "/blobs\"\n",
		"api/oci/oci.go":            "// Package oci answers what the specification asks.\npackage oci\n\nimport _ \"" + module + "/meta\"\n",
		"proto/pontoon/a/v1/a.go":   "// Code generated by hand. DO NOT EDIT.\n\npackage av1\n\nfunc init() {}\n",
		"cmd/pontoon/main.go":       "// Package main introduces all to each other.\npackage main\n\nimport _ \"" + module + "/api/oci\"\n",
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
		{"chaos", "chaos/a.go", "// Package chaos breaks what it can reach.\npackage chaos\n\nimport _ \"" + module + "/meta\"\n", "chaos may not import meta"},
		{"clock", "meta/a.go", "package meta\n\nimport clock \"time\"\n\nvar _ = clock.Now\n", "may not import time"},
		{"clock in policy", "meta/policy/a.go", "package policy\n\nimport \"time\"\n\nvar _ = time.Now\n", "may not import time"},
		{"network", "meta/a.go", "package meta\n\nimport _ \"net/http\"\n", "may not import net/http"},
		{"logging", "meta/a.go", "package meta\n\nimport _ \"log/slog\"\n", "may not import log/slog"},
		{"chance", "meta/a.go", "package meta\n\nimport _ \"math/rand/v2\"\n", "may not import math/rand/v2"},
		{"goroutine", "meta/a.go", "package meta\n\nfunc f() { go f() }\n", "go statement"},
		{"init", "api/oci/a.go", "package oci\n\nfunc init() {}\n", "init()"},
		{"no doc", "api/a.go", "package api\n", "api: has no package doc"},
		{"too deep", "blobs/s3/parts/a.go", "// Package parts is one folder too deep.\npackage parts\n", "folders below the root"},
		{"unknown package", "blobs.d/x/a.go", "// Package x stands where nothing should stand.\npackage x\n", "no line in the table"},
		{"unknown name", "util/a.txt", "", "util: is not a top-level name"},
		{"too long", "meta/a.go", "package meta\n" + strings.Repeat("\n", maxLines), "lines; at most"},
		{"skip", "meta/a_test.go", "package meta\n\nimport \"testing\"\n\nfunc TestA(t *testing.T) { t.Skip() }\n", "skipped test"},
		{"short", "meta/a_test.go", "package meta\n\nimport \"testing\"\n\nfunc TestA(t *testing.T) {\n\tif !testing.Short() {\n\t\tt.Skip(\"\")\n\t}\n}\n", "skipped test"},
		{"silently short", "meta/a_test.go", "package meta\n\nimport \"testing\"\n\nfunc TestA(t *testing.T) {\n\tif testing.Short() {\n\t\treturn\n\t}\n}\n", "skipped test"},
		{"finding", "api/oci/a.go", "package oci\n\n// Written once (R-" + "A5).\n", "which is not in the tree"},
		{"finding in test data", "meta/testdata/a.txt", "# Written once (R-" + "A5).\n", "which is not in the tree"},
		{"issue", "api/oci/a.go", "package oci\n\n// As issue " + "3 asks.\n", "which is not in the tree"},
		{"page", "api/oci/a.go", "package oci\n\n// As " + "consensus" + ".md 4.1 has it.\n", "which is not in the tree"},
		{"page of another folder", "api/oci/a.go", "package oci\n\n// As research/" + "DESIGN.md has it.\n", "which is not in the tree"},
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
					t.Fatalf("a clean tree is refused: %q", violations)
				}
				return
			}
			if !slices.ContainsFunc(violations, func(v string) bool { return strings.Contains(v, plant.want) }) {
				t.Fatalf("planted %s: want a violation with %q, got %q", plant.file, plant.want, violations)
			}
		})
	}
}
