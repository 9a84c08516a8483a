package main

import (
	"fmt"
	"go/types"
	"strings"
)

// compareGoNames checks that each exported name still exists with the same type. An interface must also keep its exact
// method set, because users may implement it. A type may move to another package if it leaves an alias. That rule is the
// reason for not using golang.org/x/exp/apidiff, which reports such a move as incompatible.
func compareGoNames(released, current *source) result {
	r := result{kind: "Go name"}
	now := goNames(current, current)
	for name, was := range goNames(released, current) {
		if is, ok := now[name]; ok && is != was {
			r.add(fmt.Sprintf("%s was %s, is %s", name, was, is), false)
		} else {
			r.add(name, ok)
		}
	}
	return r
}

// goNames returns the type of each exported name in s, such as "meta.State.Apply". Named types are spelled as in current.
func goNames(s, current *source) map[string]string {
	names, p := map[string]string{}, typePrinter{current}
	for path, pkg := range s.public {
		for _, name := range pkg.Scope().Names() {
			o := pkg.Scope().Lookup(name)
			if !o.Exported() {
				continue
			}
			name = strings.TrimPrefix(path, module) + "." + name
			switch o.(type) {
			case *types.Const:
				names[name] = "const " + p.print(o.Type())
			case *types.TypeName:
				p.addType(names, name, o.Type())
			default: // a function may become a variable
				names[name] = p.print(o.Type())
			}
		}
	}
	return names
}

// typePrinter spells types without aliases and parameter names, so that identical types give equal strings.
type typePrinter struct{ current *source }

// addType adds a type with its exported fields and methods.
func (p typePrinter) addType(names map[string]string, name string, t types.Type) {
	switch under := t.Underlying().(type) {
	case *types.Struct:
		names[name] = "struct"
		for _, f := range promotedFields(under, 0) {
			if f.Exported() {
				names[name+"."+f.Name()] = p.print(f.Type())
			}
		}
	default:
		names[name] = p.print(under)
	}
	for receiver, of := range map[string]types.Type{name: t, "(*" + name + ")": types.NewPointer(t)} {
		for m := range types.NewMethodSet(of).Methods() {
			if m.Obj().Exported() {
				names[receiver+"."+m.Obj().Name()] = p.print(m.Type())
			}
		}
	}
}

// maxEmbedding limits the depth of embedded structs, which may be recursive.
const maxEmbedding = 8

// promotedFields returns the fields of a struct and of its embedded structs. A field comes after those that it shadows.
func promotedFields(s *types.Struct, depth int) (fields []*types.Var) {
	for f := range s.Fields() {
		if inner := embeddedStruct(f); inner != nil && depth < maxEmbedding {
			fields = append(promotedFields(inner, depth+1), fields...)
		}
		fields = append(fields, f)
	}
	return fields
}

// embeddedStruct returns the struct that a field embeds, or nil.
func embeddedStruct(f *types.Var) *types.Struct {
	if !f.Embedded() {
		return nil
	}
	t := f.Type().Underlying()
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem().Underlying()
	}
	s, _ := t.(*types.Struct)
	return s
}

func (p typePrinter) print(t types.Type) string {
	var parts []string
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for arg := range t.TypeArgs().Types() {
			parts = append(parts, "["+p.print(arg)+"]")
		}
		return p.named(t.Obj()) + strings.Join(parts, "")
	case *types.Basic:
		return types.Typ[t.Kind()].Name()
	case *types.TypeParam:
		return fmt.Sprintf("T%d", t.Index())
	case *types.Pointer:
		return "*" + p.print(t.Elem())
	case *types.Slice:
		return "[]" + p.print(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), p.print(t.Elem()))
	case *types.Map:
		return "map[" + p.print(t.Key()) + "]" + p.print(t.Elem())
	case *types.Chan:
		prefixes := map[types.ChanDir]string{
			types.SendRecv: "chan ",
			types.SendOnly: "chan<- ",
			types.RecvOnly: "<-chan ",
		}
		return prefixes[t.Dir()] + p.print(t.Elem())
	case *types.Signature:
		for param := range t.TypeParams().TypeParams() {
			parts = append(parts, "["+p.print(param.Constraint())+"]")
		}
		return "func" + strings.Join(parts, "") + p.tuple(t.Params(), t.Variadic()) + p.tuple(t.Results(), false)
	case *types.Struct:
		for f := range t.Fields() {
			parts = append(parts, f.Name()+" "+p.print(f.Type()))
		}
		return "struct{" + strings.Join(parts, "; ") + "}"
	case *types.Interface:
		if !t.IsMethodSet() {
			return t.String()
		}
		for m := range t.Methods() {
			if !m.Exported() { // other packages cannot implement it, so it may gain methods
				return "sealed interface"
			}
			parts = append(parts, m.Name()+" "+p.print(m.Type()))
		}
		return "interface{" + strings.Join(parts, "; ") + "}"
	default:
		return t.String()
	}
}

func (p typePrinter) tuple(t *types.Tuple, variadic bool) string {
	var parts []string
	for v := range t.Variables() {
		parts = append(parts, p.print(v.Type()))
	}
	if variadic {
		parts[len(parts)-1] += "..."
	}
	return "(" + strings.Join(parts, ", ") + ")"
}

// named returns the name of a type in the current tree, following the alias that a moved or renamed type left behind.
func (p typePrinter) named(o *types.TypeName) string {
	if o.Pkg() == nil {
		return o.Name()
	}
	if pkg := p.current.public[o.Pkg().Path()]; pkg != nil {
		if now := pkg.Scope().Lookup(o.Name()); now != nil && now.Exported() {
			if target, ok := types.Unalias(now.Type()).(*types.Named); ok && target.Obj().Pkg() != nil {
				o = target.Obj()
			}
		}
	}
	if !o.Exported() {
		return "(unexported type)"
	}
	return strings.TrimPrefix(o.Pkg().Path(), module) + "." + o.Name()
}
