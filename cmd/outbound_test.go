package cmd_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ownConnections lists the path prefixes that may connect without package outbound.
var ownConnections = []string{
	"blobs/outbound/",
	"cluster/transport/",                                                                             // node-to-node connections have their own keep-alive
	"cluster/gossip/ask.go",                                                                          // its connections last at most 2 s
	"api/admin/socket.go", "cmd/internal/cli/client_connect.go", "cmd/internal/importer/registry.go", // the admin socket
	"blobs/blobstest/", "chaos/", "cmd/demo/", "cmd/faults/", "cmd/released/", // tests and the demo, on loopback
}

var (
	// defaultConnection matches the names that connect with the defaults of the standard library.
	defaultConnection = regexp.MustCompile(`^(http2?\.(Transport|Client|Default(Transport|Client)|Get|Head|Post|PostForm)|(net|tls)\.Dial\w*)$`)
	// connectionFields maps a type to the field that makes its literal acceptable.
	connectionFields = map[string]string{"http.Client": "Transport", "tls.Dialer": "NetDialer"}
	// libraryOptions maps a library's constructor to the option that the same declaration must use.
	libraryOptions = map[string]string{
		"awshttp.NewBuildableClient": "outbound.Configure",
		"config.LoadDefaultConfig":   "config.WithHTTPClient",
		"otlptracehttp.New":          "otlptracehttp.WithHTTPClient",
		"otlptracegrpc.New":          "grpc.WithKeepaliveParams",
		"grpc.NewClient":             "grpc.WithKeepaliveParams",
	}
)

func TestAllConnectionsUsePackageOutbound(t *testing.T) {
	tree := os.DirFS("..")
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		exempt := slices.ContainsFunc(ownConnections, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (ignored(name) || entry.Name() == "testdata"):
			return fs.SkipDir
		case exempt || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		for _, found := range findDefaultConnections(t, string(source)) {
			t.Errorf("%s: %s keeps dead connections: use package blobs/outbound", name, found)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestDefaultConnectionsAreFound(t *testing.T) {
	for _, expression := range []string{
		"&http.Transport{}", "new(http.Transport)", "http.DefaultTransport.(*http.Transport).Clone()", "http.Client{Timeout: 1}",
		"http.Client{Transport: &http.Transport{}}", "http.Get(url)", `new(net.Dialer).DialContext(ctx, "tcp", address)`,
		"config.LoadDefaultConfig(ctx)",
	} {
		if found := findDefaultConnections(t, "package p; var _ = "+expression); len(found) != 1 {
			t.Errorf("%s: found %q, want one name", expression, found)
		}
	}
}

// findDefaultConnections returns the names with which a source file connects without package outbound.
func findDefaultConnections(t *testing.T, source string) (found []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, decl := range file.Decls {
		names := usedNames(decl)
		for _, name := range names {
			option, isLibrary := libraryOptions[name]
			if defaultConnection.MatchString(name) || (isLibrary && !slices.Contains(names, option)) {
				found = append(found, name)
			}
		}
	}
	return found
}

// usedNames returns the qualified names in decl. It omits pointer types, acceptable literals and dials of datagram sockets.
func usedNames(decl ast.Decl) (names []string) {
	omitted := map[ast.Node]bool{}
	ast.Inspect(decl, func(node ast.Node) bool {
		if omitted[node] {
			return false
		}
		switch n := node.(type) {
		case *ast.StarExpr:
			_, omitted[n.X] = n.X.(*ast.SelectorExpr)
		case *ast.CallExpr:
			omitted[n.Fun] = len(n.Args) == 3 && slices.Contains([]string{`"udp"`, `"unixgram"`}, types.ExprString(n.Args[1]))
		case *ast.CompositeLit:
			omitted[n.Type] = n.Type != nil && slices.ContainsFunc(n.Elts, func(element ast.Expr) bool {
				field, ok := element.(*ast.KeyValueExpr)
				return ok && types.ExprString(field.Key) == connectionFields[types.ExprString(n.Type)]
			})
		case *ast.SelectorExpr:
			names = append(names, types.ExprString(n))
		}
		return true
	})
	return names
}
