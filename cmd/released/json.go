package main

import (
	"cmp"
	"go/ast"
	"go/types"
	"reflect"
	"slices"
	"strings"
)

// jsonObject is a hand-written JSON object: a struct with json tags, or a map literal with constant keys. The messages of the
// admin API are not included, because compareGoNames and .ci/breaking cover them.
type jsonObject struct {
	owner  string // the package and the top-level declaration that contains it
	isType bool   // whether that declaration is a type
	fields []string
}

// compareJSON checks that each released object still has its fields. If the object's type was renamed or moved, or if it is
// declared in a function, any object that is new or changed since the release may replace it.
func compareJSON(released, current *source) result {
	r := result{kind: "JSON field"}
	before, now := released.jsonObjects(), current.jsonObjects()
	changed := slices.DeleteFunc(slices.Clone(now), func(o jsonObject) bool {
		return slices.ContainsFunc(before, func(b jsonObject) bool { return b.owner == o.owner && slices.Equal(b.fields, o.fields) })
	})
	for _, was := range before {
		candidates := slices.DeleteFunc(slices.Clone(now), func(o jsonObject) bool { return o.owner != was.owner })
		if !was.isType || len(candidates) == 0 {
			candidates = append(candidates, changed...)
		}
		missing := was.fields
		for _, c := range candidates {
			lacks := slices.DeleteFunc(slices.Clone(was.fields), func(f string) bool { return slices.Contains(c.fields, f) })
			if len(lacks) == 0 || (c.owner == was.owner && len(lacks) < len(missing)) {
				missing = lacks
			}
		}
		for _, f := range was.fields {
			r.add(f+" in "+was.owner, !slices.Contains(missing, f))
		}
	}
	return r
}

func (s *source) jsonObjects() (objects []jsonObject) {
	s.inspect(func(pkg string, n ast.Node, stack []ast.Node) {
		var fields []string
		switch n := n.(type) {
		case *ast.StructType:
			if t, ok := s.info.TypeOf(n).(*types.Struct); ok {
				if all, tagged := structFields(t, 0); tagged {
					fields = all
				}
			}
		case *ast.CompositeLit:
			fields = s.mapKeys(n, stack[len(stack)-1])
		case *ast.AssignStmt: // object["field"] = value
			if index, ok := n.Lhs[0].(*ast.IndexExpr); ok && isMapOfAny(s.info.TypeOf(index.X)) {
				if key, ok := s.constant(index.Index); ok {
					fields = []string{key}
				}
			}
		}
		if len(fields) > 0 {
			name, isType := declaration(stack)
			objects = append(objects, jsonObject{pkg + "." + name, isType, slices.Sorted(slices.Values(fields))})
		}
	})
	return objects
}

// structFields returns the names that encoding/json gives to the fields of a struct, and whether any field has a json tag.
func structFields(s *types.Struct, depth int) (fields []string, tagged bool) {
	for i := range s.NumFields() {
		tag, ok := reflect.StructTag(s.Tag(i)).Lookup("json")
		name, _, _ := strings.Cut(tag, ",")
		tagged = tagged || ok
		if inner := embeddedStruct(s.Field(i)); inner != nil && name == "" && depth < maxEmbedding {
			promoted, _ := structFields(inner, depth+1)
			fields = append(fields, promoted...)
		} else if s.Field(i).Exported() && tag != "-" {
			fields = append(fields, cmp.Or(name, s.Field(i).Name()))
		}
	}
	return fields, tagged
}

// mapKeys returns the constant keys of a map literal that may be encoded as JSON: a map of interface values, or a map of
// strings that is an argument or part of another literal. Other map literals are lookup tables.
func (s *source) mapKeys(literal *ast.CompositeLit, parent ast.Node) (keys []string) {
	t := s.info.TypeOf(literal)
	encodable := isMapOfAny(t)
	switch parent.(type) {
	case *ast.CallExpr, *ast.CompositeLit, *ast.KeyValueExpr:
		encodable = encodable || types.Identical(t, types.NewMap(types.Typ[types.String], types.Typ[types.String]))
	}
	if !encodable {
		return nil
	}
	for _, element := range literal.Elts {
		if key, ok := s.constant(element.(*ast.KeyValueExpr).Key); ok {
			keys = append(keys, key)
		}
	}
	return keys
}

func isMapOfAny(t types.Type) bool {
	return types.Identical(t.Underlying(), types.NewMap(types.Typ[types.String], types.Universe.Lookup("any").Type()))
}

// declaration returns the name of the outermost declaration in a stack of nodes.
func declaration(stack []ast.Node) (name string, isType bool) {
	for _, n := range stack {
		switch n := n.(type) {
		case *ast.FuncDecl:
			return n.Name.Name, false
		case *ast.TypeSpec:
			return n.Name.Name, true
		case *ast.ValueSpec:
			return n.Names[0].Name, false
		}
	}
	return "", false
}
