package cmd_test

import (
	"fmt"
	"go/ast"
	"go/token"
	"strings"
	"unicode/utf8"
)

// maxColumns limits the length of a line of product code. A tab counts as four columns.
const maxColumns = 140

// checkStatements reports statements that hide a step in a header, or that rely on the precedence of && over ||.
func (c *checker) checkStatements(set *token.FileSet, file *ast.File) {
	for n := range ast.Preorder(file) {
		var header ast.Stmt
		switch n := n.(type) {
		case *ast.IfStmt:
			header = n.Init
		case *ast.SwitchStmt:
			header = n.Init
		case *ast.BinaryExpr:
			if n.Op == token.LOR && (isConjunction(n.X) || isConjunction(n.Y)) {
				c.add(set.Position(n.Pos()).String(), "the condition mixes && and ||: name its parts or add parentheses")
			}
		}
		if header != nil && !onlySetsResults(header) {
			c.add(set.Position(n.Pos()).String(), "the header hides a step: move it to its own line")
		}
	}
}

func isConjunction(x ast.Expr) bool {
	binary, ok := x.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

// onlySetsResults reports whether s defines variables, or is an assignment whose last variable is ok or an error.
func onlySetsResults(s ast.Stmt) bool {
	assignment, ok := s.(*ast.AssignStmt)
	if !ok {
		return false
	}
	if assignment.Tok != token.ASSIGN {
		return assignment.Tok == token.DEFINE
	}
	last, ok := assignment.Lhs[len(assignment.Lhs)-1].(*ast.Ident)
	return ok && (last.Name == "ok" || strings.Contains(strings.ToLower(last.Name), "err"))
}

// checkLineLengths reports long lines. It ignores lines inside raw strings, which cannot be broken.
func (c *checker) checkLineLengths(name, source string, set *token.FileSet, file *ast.File) {
	inString := map[int]bool{}
	for n := range ast.Preorder(file) {
		if _, ok := n.(*ast.BasicLit); !ok {
			continue
		}
		first, last := set.Position(n.Pos()).Line, set.Position(n.End()).Line
		for line := first + 1; line <= last; line++ {
			inString[line] = true
		}
	}
	for i, line := range strings.Split(source, "\n") {
		columns := utf8.RuneCountInString(line) + 3*strings.Count(line, "\t")
		if columns > maxColumns && !inString[i+1] {
			c.add(fmt.Sprintf("%s:%d", name, i+1), "has %d columns; at most %d", columns, maxColumns)
		}
	}
}
