package main

import (
	"cmp"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file finds metrics and routes in string constants. That covers those that an idle node does not expose; compareNodes
// covers those that are computed.

var (
	metricName   = regexp.MustCompile(`^(pontoon|registry)_[a-z0-9_*]*[a-z0-9]$`)
	routePattern = regexp.MustCompile(`^(?:([A-Z]+) )?(/[\w./{}$-]*)$`) // as in http.ServeMux
	wildcard     = regexp.MustCompile(`\{\w+(\.\.\.)?\}`)
)

func compareMetricNames(released, current *source) result {
	r, now := result{kind: "metric name"}, current.metricNames()
	for name := range released.metricNames() {
		r.add(name, now[name])
	}
	return r
}

// metricNames returns the strings that look like metric names. An asterisk stands for a part that is not constant.
func (s *source) metricNames() map[string]bool {
	names := map[string]bool{}
	s.inspect(func(_ string, n ast.Node, _ []ast.Node) {
		if e, ok := n.(ast.Expr); ok {
			if name := s.concatenation(e); metricName.MatchString(name) {
				names[name] = true
			}
		}
	})
	return names
}

func (s *source) concatenation(e ast.Expr) string {
	if text, ok := s.constant(e); ok {
		return text
	}
	if sum, ok := e.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return s.concatenation(sum.X) + s.concatenation(sum.Y)
	}
	return "*"
}

// route is a registered pattern without the names of its wildcards. The method is empty if the route accepts any.
type route struct{ method, path string }

// compareRoutePatterns checks that each pattern is still registered. served are requests that a current node has handled, which
// show that a route exists although its pattern is no longer a constant.
func compareRoutePatterns(released, current *source, served []request) result {
	r, now := result{kind: "route pattern"}, current.routes()
	for _, s := range served {
		now[route{s.method, s.path}] = true
	}
	for was := range released.routes() {
		// The admin API's procedures were registered without a method, and clients call them with POST.
		procedure := was.method == "" && strings.HasPrefix(was.path, "/pontoon.") && now[route{"POST", was.path}]
		r.add(strings.TrimSpace(was.method+" "+was.path), now[was] || now[route{path: was.path}] || procedure)
	}
	return r
}

// routes returns the patterns in calls such as mux.Handle("GET /path", handler) and console.get("/path", handler).
func (s *source) routes() map[route]bool {
	routes := map[route]bool{}
	s.inspect(func(_ string, n ast.Node, _ []ast.Node) {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) < 2 || !isHandler(s.info.TypeOf(call.Args[1])) {
			return
		}
		pattern, _ := s.constant(call.Args[0])
		if m := routePattern.FindStringSubmatch(pattern); m != nil {
			var implied string
			if f, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(methods, strings.ToUpper(f.Sel.Name)) {
				implied = strings.ToUpper(f.Sel.Name)
			}
			routes[route{cmp.Or(m[1], implied), wildcard.ReplaceAllString(m[2], "{$1}")}] = true
		}
	})
	return routes
}

// isHandler reports whether t is an http.Handler, or a function that returns nothing or an error.
func isHandler(t types.Type) bool {
	if f, ok := t.Underlying().(*types.Signature); ok {
		return f.Results().Len() == 0 || f.Results().At(0).Type().String() == "error"
	}
	return types.NewMethodSet(t).Lookup(nil, "ServeHTTP") != nil
}

// paths returns each constant that could be a URL path or the end of one, with wildcards filled in. The procedures of the
// admin API are among them.
func (s *source) paths() []string {
	paths := map[string]bool{}
	for e := range s.info.Types {
		text, _ := s.constant(e)
		if m := routePattern.FindStringSubmatch(text); m != nil {
			paths[wildcard.ReplaceAllString(strings.TrimSuffix(m[2], "{$}"), "app")] = true
		}
	}
	return slices.Sorted(maps.Keys(paths))
}
