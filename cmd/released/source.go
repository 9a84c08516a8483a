package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const (
	module      = "github.com/pontoon-registry/pontoon/"
	mainPackage = module + "cmd/pontoon"
)

// source is the type-checked source tree of a build.
type source struct {
	public map[string]*types.Package // the packages that other modules can import, by path
	files  []file                    // the module's files that are linked into the binary
	info   *types.Info               // of files
}

type file struct {
	*ast.File
	pkg string // relative to the module
}

// listedPackage is one package in the output of go list.
type listedPackage struct {
	Name, ImportPath, Dir, Export string
	GoFiles, Deps                 []string
}

// loadSource reads the module in dir. Types come from the compiler's export data, so it shares the build cache with go build.
func loadSource(ctx context.Context, dir string) (*source, error) {
	listed, err := listPackages(ctx, dir)
	if err != nil {
		return nil, fmt.Errorf("list the packages in %s: %w", dir, err)
	}
	set := token.NewFileSet()
	config := types.Config{Importer: importer.ForCompiler(set, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(listed[path].Export)
	})}
	s := &source{public: map[string]*types.Package{}, info: &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}}
	for path, p := range listed {
		if !strings.HasPrefix(path, module) || len(p.GoFiles) == 0 {
			continue
		}
		if p.Name != "main" && !slices.Contains(strings.Split(path, "/"), "internal") {
			if s.public[path], err = config.Importer.Import(path); err != nil {
				return nil, fmt.Errorf("import %s: %w", p.Dir, err)
			}
		}
		if path != mainPackage && !slices.Contains(listed[mainPackage].Deps, path) {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(set, filepath.Join(p.Dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			files = append(files, f)
			s.files = append(s.files, file{f, strings.TrimPrefix(path, module)})
		}
		if _, err := config.Check(path, set, files, s.info); err != nil {
			return nil, fmt.Errorf("type-check %s: %w", p.Dir, err)
		}
	}
	return s, nil
}

func listPackages(ctx context.Context, dir string) (map[string]listedPackage, error) {
	list := exec.CommandContext(ctx, "go", "list", "-export", "-deps", "-json=Name,ImportPath,Dir,Export,GoFiles,Deps", "./...")
	list.Dir, list.Stderr = dir, os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, err
	}
	listed := map[string]listedPackage{}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listedPackage
		if err := d.Decode(&p); err != nil {
			return nil, err
		}
		listed[p.ImportPath] = p
	}
	return listed, nil
}

// inspect calls visit for each node of the hand-written files. The stack has the node's ancestors, starting with the file.
func (s *source) inspect(visit func(pkg string, n ast.Node, stack []ast.Node)) {
	for _, f := range s.files {
		if ast.IsGenerated(f.File) {
			continue
		}
		ast.PreorderStack(f.File, nil, func(n ast.Node, stack []ast.Node) bool {
			visit(f.pkg, n, stack)
			return true
		})
	}
}

// constant returns the value of a constant string expression.
func (s *source) constant(e ast.Expr) (string, bool) {
	if v := s.info.Types[e].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v), true
	}
	return "", false
}
