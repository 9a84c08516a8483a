package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// releasedTree is a small module. Each file starts with a line "-- path".
const releasedTree = `
-- go.mod
module github.com/pontoon-registry/pontoon
go 1.26
-- cmd/pontoon/main.go
package main

import _ "github.com/pontoon-registry/pontoon/api"

type mux struct{}

func (mux) HandleFunc(string, func()) {}
func (mux) get(string, func())        {}
func (mux) post(string, func())       {}
func show(any)                        {}

type common struct {
	Digest string 'json:"digest"'
}

type row struct {
	common
	Name string 'json:"name,omitempty"'
	Size int
}

type otherRow struct {
	Name   string 'json:"name"'
	Digest string 'json:"digest"'
	Size   int
}

func main() {
	var m mux
	m.HandleFunc("GET /readyz", main)
	m.get("/ui/"+"projects/{project}", main)
	m.post("/ui/projects/{project}", main)
	show("/ui/projects/{project}")
	show("pontoon_pushes_total")
	for _, kind := range []string{"public"} {
		show("pontoon_" + kind + "_expiry_seconds")
	}
	show(map[string]string{"secret": "s"})
	show(struct {
		Ready bool 'json:"ready"'
	}{})
}
-- api/api.go
package api

const NewestVersion = 9

var ErrGone error

type Base struct{ ID int }

type Tag struct {
	Base
	Name   string
	hidden int
}

func (t Tag) Parse(text string) error { return nil }

type Store interface{ Get(key string) error }

type Set[T comparable] struct{ Items []T }

func Keys[T any](s Set[string], more ...T) []T { return nil }

func Open(name string, s Store) (*Tag, error) { return nil, nil }
-- api/internal/codec/codec.go
package codec

func Decode() {}
-- chaos/check/check.go
package check

func Verify() {}
`

func loadTree(t *testing.T, tree string) *source {
	t.Helper()
	dir := t.TempDir()
	for _, f := range strings.Split(strings.ReplaceAll(tree, "'", "`"), "\n-- ")[1:] {
		name, text, _ := strings.Cut(f, "\n")
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o644))
	}
	s, err := loadSource(t.Context(), dir)
	must(t, err)
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expectMissing checks that one of the missing names contains want, or that nothing is missing if want is empty.
func expectMissing(t *testing.T, want string, results ...result) {
	t.Helper()
	var out strings.Builder
	broken := 0
	for _, r := range results {
		broken += r.print(&out, "release", "")
	}
	if (broken == 0) != (want == "") || want != "" && !strings.Contains(out.String(), "MISSING "+want) {
		t.Errorf("want missing %q, got:\n%s", want, &out)
	}
}

func TestChangesInTheSourceAreDetected(t *testing.T) {
	released := loadTree(t, releasedTree)
	for _, c := range []struct {
		name, missing string
		replace       []string
	}{
		{"no change", "", nil},
		{"compatible changes", "", []string{
			"= 9", "= 10", "hidden int", "More bool", "text string", "s string", "func Open(", "var Open = open\nfunc open(",
			"Decode", "decode", "api/api.go", "api/tag.go", "{project}", "{name}", "type row ", "type renamedRow ",
			`map[string]string{"secret": "s"}`, `struct{ S string 'json:"secret"' }{}`,
		}},
		{"type moved with an alias", "", []string{
			"package api\n", "package api\nimport \"" + module + "api/internal/codec\"\n",
			"type Store interface{ Get(key string) error }", "type Store = codec.Getter",
			"func Decode() {}", "type Getter interface{ Get(string) error }",
		}},
		{"package", "Go name: chaos/check.Verify", []string{"chaos/check/", "chaos/internal/check/"}},
		{"constant", "Go name: api.NewestVersion", []string{"NewestVersion", "Newest"}},
		{"variable", "Go name: api.ErrGone", []string{"ErrGone", "ErrLost"}},
		{"field", "Go name: api.Tag.Name", []string{"Name   string\n\thidden", "hidden"}},
		{"promoted field", "Go name: api.Tag.ID", []string{"\tBase\n", "\tBase Base\n"}},
		{"method", "Go name: (*api.Tag).Parse", []string{"Parse", "Read"}},
		{"pointer receiver", "Go name: api.Tag.Parse", []string{"(t Tag)", "(t *Tag)"}},
		{"signature", "Go name: api.Open was", []string{"name string, s Store", "s Store"}},
		{"new interface method", "Go name: api.Store was", []string{"error }\n\ntype Set", "error; Put() }\n\ntype Set"}},
		{"field of a generic type", "Go name: api.Set.Items", []string{"Items", "Values"}},
		{"constraint", "Go name: api.Keys was", []string{"[T any]", "[T comparable]"}},
		{"JSON field that another type has too", "JSON field: name in cmd/pontoon.row", []string{"name,omitempty", "title"}},
		{"JSON field of a renamed type", "JSON field: name in cmd/pontoon.row", []string{"name,omitempty", "-", "type row ", "type line "}},
		{"embedded JSON field", "JSON field: digest in cmd/pontoon.row", []string{"\tcommon\n", ""}},
		{"JSON field without a tag", "JSON field: Size in cmd/pontoon.row", []string{"Size int", "Bytes int"}},
		{"JSON field of an anonymous struct", "JSON field: ready in cmd/pontoon.main", []string{`"ready"`, `"ok"`}},
		{"JSON field of a map", "JSON field: secret in cmd/pontoon.main", []string{`"secret"`, `"password"`}},
		{"route", "route pattern: GET /readyz", []string{"/readyz", "/ready"}},
		{"method of a route", "route pattern: POST /ui/projects/{}", []string{"m.post(", "m.get("}},
		{"metric", "metric name: pontoon_pushes_total", []string{"pushes", "writes"}},
		{"computed metric", "metric name: pontoon_*_expiry_seconds", []string{"_expiry_", "_end_"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			current := loadTree(t, strings.NewReplacer(c.replace...).Replace(releasedTree))
			expectMissing(t, c.missing, compareSources(released, current, nil)...)
		})
	}
}

func TestAnExceptionCoversExactlyOneName(t *testing.T) {
	r := result{kind: "JSON field", missing: []string{"id in scan.report", "id in scan.rep"}}
	var out strings.Builder
	if broken := r.print(&out, "release", "# a reason\nJSON field: id in scan.report\n"); broken != 1 || strings.Contains(out.String(), "report") {
		t.Errorf("got %d missing names, want 1:\n%s", broken, &out)
	}
}

func TestACloneWithoutTheReleasesFails(t *testing.T) {
	root, err := filepath.Abs("../..")
	must(t, err)
	clone := t.TempDir()
	must(t, exec.Command("git", "init", "--quiet", clone).Run())
	must(t, os.Symlink(filepath.Join(root, ".ci"), filepath.Join(clone, ".ci")))
	for _, args := range [][]string{{".ci/releases"}, {".ci/breaking"}, {"make", "-f", filepath.Join(root, "Makefile"), "previous"}} {
		cmd := exec.Command("env", args...)
		cmd.Dir = clone
		cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "MAKE") || strings.HasPrefix(v, "GIT_") })
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "git fetch origin 6340677") {
			t.Errorf("%v: got %v, want a failure that says how to fetch the commit:\n%s", args, err, out)
		}
	}
}
