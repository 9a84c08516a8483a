package e2e

import (
	"bytes"
	"debug/buildinfo"
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestAReleaseHasNoFaults verifies that the binary under test contains no fault injection code. Go keeps function names
// even in stripped binaries. As a control, the same search must find them in a binary built with the faults tag.
func TestAReleaseHasNoFaults(t *testing.T) {
	t.Parallel()
	names := faultNames(t)
	released, broken := inBinary(t, harness.Binary(t), names), inBinary(t, harness.FaultsBinary(t), names)
	if len(released) > 0 {
		t.Errorf("the release has %d of %d names of fault code: %v", len(released), len(names), released)
	}
	if len(broken) < len(names)*3/4 { // some functions are always inlined
		t.Errorf("found only %d of %d names in the binary with the tag: the search does not work", len(broken), len(names))
	}
	if tags := tagsOf(t, harness.Binary(t)); tags != "" {
		t.Errorf("the release was built with the tags %q", tags)
	}
	if tags := tagsOf(t, harness.FaultsBinary(t)); tags != "faults" {
		t.Errorf("the fault binary was built with the tags %q", tags)
	}
}

// faultNames returns the function and environment variable names that identify fault injection code in a binary.
func faultNames(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob(harness.RepoPath("cmd/faults/*.go"))
	if err != nil || len(files) < 3 {
		t.Fatalf("files of fault code: %v, %v", files, err)
	}
	names, plain := []string{"PONTOON_FAULTS", "PONTOON_FAULTS_SET"}, map[string]bool{}
	for _, file := range files {
		if filepath.Base(file) == "doc.go" {
			continue // it has no code, and so no build constraint
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		first, _, _ := strings.Cut(string(source), "\n")
		tagged, err := constraint.Parse(first)
		if err != nil {
			t.Fatalf("%s: the first line is not a build constraint: %v", file, err)
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, source, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range parsed.Decls {
			f, ok := d.(*ast.FuncDecl)
			switch {
			case !ok:
			case tagged.Eval(func(string) bool { return false }): // compiled into a release
				plain[symbol(f)] = true
			default:
				names = append(names, symbol(f))
			}
		}
	}
	kept := names[:0]
	for _, name := range names {
		if !plain[name] {
			kept = append(kept, name)
		}
	}
	return kept
}

// faultsPath is the symbol prefix of the package that holds all fault injection code.
const faultsPath = "github.com/pontoon-registry/pontoon/cmd/faults."

// symbol returns the linker's name for a function of that package.
func symbol(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return faultsPath + f.Name.Name
	}
	switch of := f.Recv.List[0].Type.(type) {
	case *ast.StarExpr:
		if name, ok := of.X.(*ast.Ident); ok {
			return faultsPath + "(*" + name.Name + ")." + f.Name.Name
		}
	case *ast.Ident:
		return faultsPath + of.Name + "." + f.Name.Name
	}
	return faultsPath + f.Name.Name
}

// inBinary returns the names that occur in a binary.
func inBinary(t *testing.T, binary string, names []string) (found []string) {
	t.Helper()
	content, err := os.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		for rest := content; ; { // a name may be a prefix of another
			at := bytes.Index(rest, []byte(name))
			if at < 0 {
				break
			}
			rest = rest[at+len(name):]
			if len(rest) == 0 || !isIdentifierByte(rest[0]) {
				found = append(found, name)
				break
			}
		}
	}
	return found
}

func isIdentifierByte(c byte) bool {
	return c == '_' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
}

func tagsOf(t *testing.T, binary string) string {
	t.Helper()
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range info.Settings {
		if s.Key == "-tags" {
			return s.Value
		}
	}
	return ""
}
