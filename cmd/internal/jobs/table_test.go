package jobs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// serverDirs are the packages that connect the components of a node.
var serverDirs = []string{"../server", "../storage", "../recovery/checks"}

// inspect calls visit for every syntax node in the functions of a package, except its tests.
func inspect(t *testing.T, dir string, visit func(function string, n ast.Node)) {
	t.Helper()
	paths, err := filepath.Glob(dir + "/*.go")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no files in %s: %v", dir, err)
	}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				ast.Inspect(f, func(n ast.Node) bool {
					visit(filepath.Base(path)+" "+f.Name.Name, n)
					return true
				})
			}
		}
	}
}

// jobName returns the name under which n registers a job, or "".
func jobName(n ast.Node) string {
	var name ast.Expr
	switch n := n.(type) {
	case *ast.CallExpr:
		called := strings.ToLower(types.ExprString(n.Fun))
		if len(n.Args) > 1 && (strings.HasSuffix(called, "job") || strings.HasSuffix(called, "jobs.run")) {
			name = n.Args[1]
		}
	case *ast.CompositeLit: // a cluster.Duty
		fields := map[string]ast.Expr{}
		for _, e := range n.Elts {
			if field, ok := e.(*ast.KeyValueExpr); ok {
				fields[types.ExprString(field.Key)] = field.Value
			}
		}
		if fields["Run"] != nil && n.Type != nil && strings.HasSuffix(types.ExprString(n.Type), "Duty") {
			name = fields["Name"]
		}
	}
	literal, ok := name.(*ast.BasicLit)
	if !ok {
		return ""
	}
	text, _ := strconv.Unquote(literal.Value)
	return text
}

func TestTheTableDescribesExactlyTheRegisteredJobs(t *testing.T) {
	registered := map[string]string{collection: "cluster.go Collect"}
	for _, dir := range append([]string{"../../../cluster"}, serverDirs...) {
		inspect(t, dir, func(function string, n ast.Node) {
			addElementTypes(n)
			name := jobName(n)
			if name == "" {
				return
			}
			if other := registered[name]; other != "" && other != function {
				t.Errorf("%s and %s both start a job %q, so one hides the other", function, other, name)
			}
			registered[name] = function
			if filepath.Base(dir) == "cluster" && !MayRun(name, State{}) {
				t.Errorf("the job %q cannot wait during a pause, because package cluster starts it: register it in the server", name)
			}
			if row := table[name]; row.description == "" || row.advice == "" {
				t.Errorf("%s starts the job %q: add its description and advice to table.go", function, name)
			}
		})
	}
	for name := range table {
		if registered[name] == "" {
			t.Errorf("table.go lists %q, but no such job is started", name)
		}
	}
}

// addElementTypes fills in the omitted types of the elements of a slice literal.
func addElementTypes(n ast.Node) {
	list, ok := n.(*ast.CompositeLit)
	if !ok {
		return
	}
	slice, ok := list.Type.(*ast.ArrayType)
	if !ok {
		return
	}
	for _, e := range list.Elts {
		if element, ok := e.(*ast.CompositeLit); ok {
			element.Type = slice.Elt
		}
	}
}

// notJobs has the number of goroutines that are not background jobs, by the function in serverDirs that starts them.
var notJobs = map[string]int{
	"shutdown.go run":          8, // Raft, the admin socket, and the steps of startup and shutdown
	"components.go startJobs":  1, // the registered jobs
	"shutdown.go watch":        1,
	"standby.go serveStandby":  1, // the whole server
	"startup_full_disk.go run": 5, // the listeners of a node that cannot start

	// These run inside a registered job.
	"backup_directory.go call":         1,
	"gc.go registerJob":                1,
	"regions_write.go copyUncommitted": 1,
	"identity.go queryPeerStores":      1,
	"roles.go Restarting":              1,
}

func TestTheServerRegistersEveryJobThatItStarts(t *testing.T) {
	found := map[string]int{}
	count := func(function string, n ast.Node) {
		switch n := n.(type) {
		case *ast.GoStmt:
			found[function]++
		case *ast.CallExpr:
			if strings.HasSuffix(types.ExprString(n.Fun), ".Go") {
				found[function]++
			}
		}
	}
	for _, dir := range serverDirs {
		inspect(t, dir, count)
	}
	for function, n := range found {
		if n > notJobs[function] {
			t.Errorf("%s starts %d unregistered goroutines, want %d: start a job with addNodeJob or addLeaderJob", function, n, notJobs[function])
		}
	}
	for function, n := range notJobs {
		if found[function] < n {
			t.Errorf("notJobs allows %d goroutines in %s, but it starts %d", n, function, found[function])
		}
	}
}
