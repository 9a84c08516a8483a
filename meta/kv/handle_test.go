package kv

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"testing"
)

func TestNoTypeOrMethodSignatureNamesPebble(t *testing.T) {
	names, err := filepath.Glob("*.go")
	ok(t, err)
	set := token.NewFileSet()
	check := func(n ast.Node) bool {
		id, isIdent := n.(*ast.Ident)
		if isIdent && (id.Name == "pebble" || id.Name == "sstable") {
			t.Errorf("%s: this type slows the compilation of every importer: use a handle, or a function", set.Position(id.Pos()))
		}
		return true
	}
	for _, name := range names {
		file, err := parser.ParseFile(set, name, nil, parser.SkipObjectResolution)
		ok(t, err)
		for n := range ast.Preorder(file) {
			switch n := n.(type) {
			case *ast.TypeSpec:
				ast.Inspect(n.Type, check)
			case *ast.FuncDecl:
				if n.Recv != nil {
					ast.Inspect(n.Type, check)
				}
			}
		}
	}
}
