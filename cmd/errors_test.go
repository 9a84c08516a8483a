package cmd_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// mayMatchErrorText lists the path prefixes that may search or rewrite the text of an error.
var mayMatchErrorText = []string{
	// Errors of libraries and other servers that offer nothing else.
	"api/ldap/conn.go", "blobs/ecr/aws.go", "blobs/remote/negotiate.go", "blobs/s3/redact.go", "cluster/gossip/join.go",
	"cluster/leader_transfer.go", "cluster/member_unreachable.go", "cluster/raftlog/repair.go", "cluster/remotes/certificates.go",
	"cluster/snapshot_install.go", "cluster/snapshot_swap.go", "cmd/config/yaml.go", "meta/kv/corruption.go",
	// Searches that do not depend on our wording: for secrets, for the user's input, or for text that would be printed twice.
	"api/words/jobs.go", "cluster/scan/driver.go", "cmd/internal/accessfile/file.go", "cmd/internal/doctor/store.go",
	// Stored reasons, which are not errors.
	"cluster/audit/gaps.go", "meta/backup_restore_pause.go",
	// Errors of earlier releases.
	"api/admin/audit_scope.go", "api/auth/challenge.go", "api/redact/users.go", "cmd/internal/doctor/status.go", "meta/admission.go",
}

var (
	// serverCode lists the path prefixes whose messages can reach clients of the API.
	serverCode = []string{
		"api/", "blobs/", "cluster/", "meta/",
		"cmd/internal/denials/", "cmd/internal/jobs/", "cmd/internal/recovery/outdated/", "cmd/internal/p2p/fleet/",
		"cmd/internal/p2p/agent/", "cmd/internal/recovery/verification/", "cmd/internal/server/",
		"cmd/internal/recovery/checks/", "cmd/internal/storage/",
	}
	// mayNameFlags lists the server code that builds commands, or names the flags of other programs.
	mayNameFlags = []string{"api/oidc/profiles.go", "api/suggest/", "blobs/blobstest/", "blobs/gcs/inspect.go"}

	errorText   = regexp.MustCompile(`\.(Error|Message|GetMessage|GetReason|GetProblem|GetDetail)\(\)$|\.Message$`)
	textSearch  = regexp.MustCompile(`^strings\.(Contains|Cut\w*|Has\w+|(Last)?Index|Split\w*|Trim(Pre|Suf)fix)$|\.(Replace\w*|MatchString|Find\w*String\w*)$`)
	fullCommand = regexp.MustCompile("`\\w[^`]*`|(pontoon|skopeo) [a-z][^.;,:`]*")
	flagInText  = regexp.MustCompile("(^|[ (`])--[a-z]")
)

func hasAnyPrefix(name string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// checkErrors reports code that treats errors as text.
func (c *checker) checkErrors(name string, set *token.FileSet, file *ast.File) {
	if !hasAnyPrefix(name, mayMatchErrorText) {
		for _, pos := range errorTextMatches(file) {
			c.add(set.Position(pos).String(), "matches the text of an error: use errors.Is, errors.As or package meta/field")
		}
	}
	if hasAnyPrefix(name, serverCode) && !hasAnyPrefix(name, mayNameFlags) {
		for _, pos := range flagsInMessages(file) {
			c.add(set.Position(pos).String(), "the message names a flag: use field.See, or suggest a complete command")
		}
	}
}

// errorTextMatches finds searches in the text of an error, directly or through a variable, and comparisons of it with a literal.
// It accepts the splitting and joining of lines.
func errorTextMatches(file *ast.File) (found []token.Pos) {
	for _, decl := range file.Decls {
		variables := map[string]bool{}
		isText := func(x ast.Expr) bool {
			source := types.ExprString(x)
			_, isOperation := x.(*ast.BinaryExpr)
			return !isOperation && (variables[source] || errorText.MatchString(source))
		}
		for n := range ast.Preorder(decl) {
			switch n := n.(type) {
			case *ast.AssignStmt:
				for i, value := range n.Rhs {
					if isText(value) {
						variables[types.ExprString(n.Lhs[i])] = true
					}
				}
			case *ast.BinaryExpr:
				isPhrase := strings.Contains(literalText(n.Y), " ") // a single word is a code, such as the reason of a mirror's run
				if (n.Op == token.EQL || n.Op == token.NEQ) && isPhrase && isText(n.X) {
					found = append(found, n.Pos())
				}
			case *ast.CallExpr:
				onLines := len(n.Args) > 1 && literalText(n.Args[1]) == "\n"
				if len(n.Args) > 0 && !onLines && textSearch.MatchString(types.ExprString(n.Fun)) && isText(n.Args[0]) {
					found = append(found, n.Pos())
				}
			}
		}
	}
	return found
}

// flagsInMessages finds the strings of several words that have a flag outside a command.
func flagsInMessages(file *ast.File) (found []token.Pos) {
	ast.Inspect(file, func(n ast.Node) bool {
		text := literalText(n)
		if strings.Contains(text, " ") && flagInText.MatchString(fullCommand.ReplaceAllString(text, "")) {
			found = append(found, n.Pos())
		}
		return text == ""
	})
	return found
}

// literalText returns the value of a string literal, or the literal parts of a concatenation.
func literalText(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(n.Value) // empty for a number
		return text
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return literalText(n.X) + literalText(n.Y)
		}
	}
	return ""
}

func TestErrorChecksFindViolations(t *testing.T) {
	for body, want := range map[string]int{
		`strings.TrimPrefix(err.Error(), "name: ")`:             1,
		`text := p.GetMessage(); strings.Contains(text, "x")`:   1,
		`names.Replace(e.Message)`:                              1,
		`_ = err.Error() == "is gone"`:                          1,
		`errors.New("add a node, " + "or use --force")`:         1,
		"errors.New(\"use `--force`\")":                         1,
		"errors.New(\"run `pontoon gc \" + verb + \" --yes`\")": 0,
		`strings.ReplaceAll(err.Error(), "\n", "; ")`:           0,
		`exec.Command("trivy", "--quiet")`:                      0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() { "+body+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(errorTextMatches(file)) + len(flagsInMessages(file)); got != want {
			t.Errorf("%s: got %d findings, want %d", body, got, want)
		}
	}
}
