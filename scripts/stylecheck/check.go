package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// Each message names a fault and its remedy.
const (
	assignmentInCondition = "assignment in a condition: move it to a statement of its own"
	actionInCondition     = "call or channel operation in front of a condition: move it to a statement of its own"
	severalAssignments    = "several assignments in one statement: write one per line"
)

// A fault is a statement that breaks a rule.
type fault struct {
	line    int
	message string
}

// check returns the faults in the source of a Go file. A generated file has none.
func check(name string, src []byte) ([]fault, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, src, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	if ast.IsGenerated(file) {
		return nil, nil
	}
	var faults []fault
	ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
		var message string
		switch n := n.(type) {
		case *ast.IfStmt:
			message = checkHeader(n.Init, n.Cond)
		case *ast.SwitchStmt:
			message = checkHeader(n.Init, switchTests(n)...)
		case *ast.TypeSwitchStmt:
			message = checkHeader(n.Init)
		case *ast.AssignStmt:
			_, inForClause := stack[len(stack)-1].(*ast.ForStmt)
			if len(n.Rhs) > 1 && !inForClause && !needsParallel(n) {
				message = severalAssignments
			}
		}
		if message != "" {
			faults = append(faults, fault{fset.Position(n.Pos()).Line, message})
		}
		return true
	})
	return faults, nil
}

// checkHeader returns the message for the statement that precedes the tests of an if or a switch,
// or "" if that statement is allowed.
func checkHeader(init ast.Stmt, tests ...ast.Expr) string {
	switch init := init.(type) {
	case nil:
		return ""
	case *ast.AssignStmt:
		if init.Tok == token.DEFINE || testsOutcome(init, tests) {
			return ""
		}
		return assignmentInCondition
	case *ast.IncDecStmt:
		return assignmentInCondition
	default:
		return actionInCondition
	}
}

// switchTests returns the tag of s, or the expressions of its cases if it has no tag.
func switchTests(s *ast.SwitchStmt) []ast.Expr {
	if s.Tag != nil {
		return []ast.Expr{s.Tag}
	}
	var tests []ast.Expr
	for _, clause := range s.Body.List {
		tests = append(tests, clause.(*ast.CaseClause).List...)
	}
	return tests
}

// testsOutcome reports whether a assigns the results of one operation, and tests read its outcome.
// The outcome is the last of several results, or a single result that is named like an error.
func testsOutcome(a *ast.AssignStmt, tests []ast.Expr) bool {
	if a.Tok != token.ASSIGN || len(a.Rhs) > 1 {
		return false
	}
	last := a.Lhs[len(a.Lhs)-1]
	isError := strings.HasSuffix(strings.ToLower(types.ExprString(last)), "err")
	return (len(a.Lhs) > 1 || isError) && mentions(tests, last)
}

// needsParallel reports whether a later part of a reads what an earlier part assigns,
// so that the same assignments in sequence would have another effect.
func needsParallel(a *ast.AssignStmt) bool {
	if len(a.Lhs) != len(a.Rhs) { // the compiler reports that
		return false
	}
	for i, target := range a.Lhs {
		if types.ExprString(target) != "_" && mentions(slices.Concat(a.Lhs[i+1:], a.Rhs[i+1:]), target) {
			return true
		}
	}
	return false
}

// mentions reports whether one of exprs contains target. It compares their text, and knows no aliases.
func mentions(exprs []ast.Expr, target ast.Expr) bool {
	text := types.ExprString(target)
	fields := map[ast.Expr]bool{} // the x of p.x is not the variable x
	for _, root := range exprs {
		for n := range ast.Preorder(root) {
			if selector, ok := n.(*ast.SelectorExpr); ok {
				fields[selector.Sel] = true
			}
			if e, ok := n.(ast.Expr); ok && !fields[e] && types.ExprString(e) == text {
				return true
			}
		}
	}
	return false
}
