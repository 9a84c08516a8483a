package config

import (
	"fmt"
	"go/ast"
	goparser "go/parser"
	"go/token"
	"go/types"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster"
)

// standbySource finds the parts of a Config that the components of a standby read, in the source of package server
// and of storage.Set.
type standbySource struct {
	// unvisited holds the functions, the methods of the registry as "r.NAME", and those of storage.Set as "r.stores.NAME".
	unvisited map[string]*ast.FuncDecl
	// reads holds selectors of fields and methods, such as "Standby.MaxAge" and "ForOCI".
	reads map[string]bool
}

func readsOfStandby(t *testing.T) []string {
	s := standbySource{unvisited: map[string]*ast.FuncDecl{}, reads: map[string]bool{}}
	names, _ := filepath.Glob("../internal/server/*.go") // The pattern is valid.
	names = append(names, "../internal/storage/set.go")
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := goparser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			switch f, ok := d.(*ast.FuncDecl); {
			case !ok:
			case file.Name.Name == "storage" && f.Recv != nil:
				s.unvisited["r.stores."+f.Name.Name] = f
			case file.Name.Name == "storage":
				s.unvisited["storage."+f.Name.Name] = f
			case f.Recv == nil:
				s.unvisited[f.Name.Name] = f
			case types.ExprString(f.Recv.List[0].Type) == "*registry":
				s.unvisited["r."+f.Name.Name] = f
			}
		}
	}
	s.visit("r.components")
	if !s.reads["Replica.Configured"] || !s.reads["Replica.Storage"] {
		t.Fatal("the settings that storage.Set.HasPrimaryStore reads were not found")
	}
	return append(slices.Sorted(maps.Keys(s.reads)), "Log", "StartsAsStandby") // Serve reads these before it builds a node.
}

// visit follows a function, except for the components and branches that only a member has.
func (s standbySource) visit(name string) {
	f := s.unvisited[name]
	if f == nil {
		return
	}
	delete(s.unvisited, name)
	config := "r.cfg."
	for _, p := range f.Type.Params.List {
		if types.ExprString(p.Type) == "*config.Config" {
			config = p.Names[0].Name + "."
		}
	}
	isOfSet := strings.HasPrefix(name, "r.stores.")
	if isOfSet {
		config = "s.cfg."
	}
	skipped := map[ast.Node]bool{}
	ast.Inspect(f.Body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CompositeLit:
			skipped[n] = len(n.Elts) > 0 && types.ExprString(n.Elts[0]) == "onMember"
		case *ast.IfStmt:
			skipped[n.Body] = types.ExprString(n.Cond) == "r.isMember()"
		case *ast.CallExpr:
			s.visit(types.ExprString(n.Fun))
		case *ast.SelectorExpr:
			s.visit(types.ExprString(n))
			if isOfSet && types.ExprString(n.X) == "s" {
				s.visit("r.stores." + n.Sel.Name)
			}
			selector, found := strings.CutPrefix(types.ExprString(n), config)
			if found && !strings.Contains(selector, "(") {
				s.reads[selector], skipped[n] = true, true
			}
		}
		return !skipped[n]
	})
}

// evaluateReads returns the values of the selectors as text. It calls methods with the matching args, or with zero values.
func evaluateReads(c *Config, reads []string, args ...reflect.Value) string {
	var out strings.Builder
	withoutTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	args = append(args, reflect.ValueOf(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{ReplaceAttr: withoutTime}))))
	for _, selector := range reads {
		v := reflect.ValueOf(c).Elem()
		for name := range strings.SplitSeq(selector, ".") {
			if method := v.Addr().MethodByName(name); method.IsValid() {
				v = method
			} else {
				v = v.FieldByName(name)
			}
		}
		if v.Kind() != reflect.Func {
			writeValue(&out, v)
			continue
		}
		var in []reflect.Value
		for want := range v.Type().Ins() {
			candidates := append(slices.Clone(args), reflect.Zero(want))
			in = append(in, candidates[slices.IndexFunc(candidates, func(a reflect.Value) bool { return a.Type() == want })])
		}
		for _, result := range v.Call(in) {
			writeValue(&out, result)
		}
	}
	return out.String()
}

// writeValue writes v without addresses.
func writeValue(out *strings.Builder, v reflect.Value) {
	switch kind := v.Kind(); {
	case !v.IsValid(), kind == reflect.Func, v.Type() == reflect.TypeFor[*slog.Logger]():
	case kind == reflect.Pointer, kind == reflect.Interface:
		writeValue(out, v.Elem())
	case kind == reflect.Struct:
		for i := range v.NumField() {
			writeValue(out, v.Field(i))
		}
	case kind == reflect.Slice:
		for i := range v.Len() {
			writeValue(out, v.Index(i))
		}
	default:
		fmt.Fprintln(out, v)
	}
}

// changeSetting gives the field behind a key another value. It returns false if the key has no field.
func changeSetting(k key) bool {
	at := reflect.Indirect(reflect.ValueOf(k.into)).FieldByName("at")
	if !at.IsValid() {
		return false
	}
	v := reflect.NewAt(at.Type().Elem(), at.UnsafePointer()).Elem()
	switch kind := v.Kind(); {
	case kind == reflect.Bool:
		v.SetBool(!v.Bool())
	case kind == reflect.String:
		v.SetString(v.String() + "x")
	case v.CanInt():
		v.SetInt(v.Int() + 1)
	case kind == reflect.Slice:
		v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
	default:
		v.Set(reflect.ValueOf(map[string][]string{"x": {"x"}}))
	}
	return true
}

// Each setting is changed in turn, which must change a value that a component of a standby reads.
func TestEverySettingIsUsedOnAStandbyOrListed(t *testing.T) {
	// These keys have no field of their own: they select a section, or hold the entries of Auth.OIDC.
	withoutField := []string{"version", "auth.none", "auth.oidc", "auth", "storage.marker"}
	dir, reads := t.TempDir(), readsOfStandby(t)
	secret := filepath.Join(dir, "secret")
	if err := WriteSecret(secret); err != nil {
		t.Fatal(err)
	}
	body := fmt.Sprintf("version: 0.1\nstandby: {enabled: true}\ncluster: {datadir: %s, secretfile: %s}\nhttp: {addr: ':5000'}\n"+
		"auth: {htpasswd: {path: /users}}\nstorage: {filesystem: {rootdirectory: /replica}, marker: {filesystem: {rootdirectory: /m}}}\n",
		dir, secret)
	base := mustParse(t, body)
	secrets, err := base.Secrets(slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	trust, err := cluster.NewTrust(secrets, "public", nil)
	if err != nil {
		t.Fatal(err)
	}
	evaluate := func(l *Loaded) string { return evaluateReads(l.Config, reads, reflect.ValueOf(trust)) }
	before := evaluate(base)
	if evaluate(mustParse(t, body)) != before {
		t.Fatal("the same configuration gives different values")
	}
	var listed []string
	for _, group := range unusedOnStandby {
		listed = append(listed, group.paths...)
	}
	for i, k := range base.keys.keys {
		isListed := slices.ContainsFunc(listed, func(path string) bool { return strings.HasPrefix(k.path+".", path+".") })
		if k.class != supported || isListed || slices.Contains(withoutField, k.path) {
			continue
		}
		changed := mustParse(t, body)
		if !changeSetting(changed.keys.keys[i]) || evaluate(changed) == before {
			t.Errorf("%s has no effect on a standby: use it in a component that a standby has, or add it to unusedOnStandby", k.path)
		}
	}
	for _, path := range listed {
		if base.keys.byPath[path] == nil && !base.keys.sections[path] {
			t.Errorf("unusedOnStandby lists %s, which is not a setting", path)
		}
	}
}

func TestAStandbyGetsNoticesAndStartsAfterAnInterruptedFailover(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir) // The path of the admin socket must be short.
	unfinished, err := cluster.OpenRestoration("data")
	if err != nil {
		t.Fatal(err)
	}
	if err := unfinished.Close(); err != nil {
		t.Fatal(err)
	}
	for _, enabled := range []bool{true, false} {
		l := mustParse(t, fmt.Sprintf("version: 0.1\nstandby: {enabled: %v}\nanomaly: {enabled: true}\ncluster: {datadir: data}\n"+
			"storage: {filesystem: {rootdirectory: %s}}\n", enabled, filepath.Join(dir, "replica")), "REGISTRY_CACHE_SIZE=1GiB")
		err := l.Examine(t.Context(), Host{EUID: os.Geteuid()}, Starting)
		if strings.Contains(fmt.Sprint(err), "backup restore") == enabled {
			t.Errorf("standby.enabled is %v, and the result is %v", enabled, err)
		}
		notices := strings.Join(l.Notices, "\n")
		for section, want := range map[string]bool{"anomaly": enabled, "cache": enabled, "audit": false} {
			if strings.Contains(notices, section+": no effect on a standby") != want {
				t.Errorf("standby.enabled is %v, and the notices are wrong for %s:\n%s", enabled, section, notices)
			}
		}
	}
}
