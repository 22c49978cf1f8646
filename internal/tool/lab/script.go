package lab

import (
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"
	"mvdan.cc/sh/v3/syntax"
)

// This file finds the mistakes that only show in a script's syntax tree.

// maxScript is the kernel's limit for one argument, so a longer script cannot run. It also bounds the parser's recursion.
const maxScript = 128 << 10

// A script is the value of a section, as the shell reads it.
type script struct {
	section
	tree *syntax.File
}

// script parses the value. The tree is empty after a syntax error, which the shell will report itself.
func (s section) script() script {
	if len(s.value.text) <= maxScript {
		if tree, err := syntax.NewParser().Parse(strings.NewReader(s.value.text), ""); err == nil {
			return script{s, tree}
		}
	}
	return script{s, &syntax.File{}}
}

// errorAt returns an error in the line of a node. Only a script after | has the lines of the file.
func (s script) errorAt(n syntax.Node, reason string) error {
	if s.value.style == yaml.LiteralStyle {
		return lineError{s.value.line + int(n.Pos().Line()), reason}
	}
	return lineError{s.value.line, reason}
}

// readsCode reports whether a statement uses $? before its first command has replaced that.
func readsCode(stmt *syntax.Stmt) bool {
	calls := 0
	for n := range syntax.Preorder(stmt) {
		switch n := n.(type) {
		case *syntax.CallExpr:
			if calls++; calls > 1 {
				return false
			}
		case *syntax.ParamExp:
			if n.Param != nil && n.Param.Value == "?" {
				return true
			}
		}
	}
	return false
}

// program returns the first word of a simple command, or "".
func program(n syntax.Node) string {
	if call, ok := n.(*syntax.CallExpr); ok && len(call.Args) > 0 {
		return call.Args[0].Lit()
	}
	return ""
}

// composeEscape matches $$NAME, for which Compose passes $NAME to the shell.
var composeEscape = regexp.MustCompile(`\B\$\$[{A-Z]`)

// checkWords returns an error if the script has swallowed a key of the file, or names an interpreter that would not run it.
func (s script) checkWords() error {
	if composeEscape.MatchString(s.value.text) {
		s.warn(lineError{s.value.line, "$$ is the shell's process ID: unlike in a Compose file, write one $ before a variable"})
	}
	if strings.HasPrefix(s.value.text, "#!") && !shebang.MatchString(s.value.text) {
		return lineError{s.value.line, "the line with #! names no shell, so sh would run this script: move it to a file of its own"}
	}
	for n := range syntax.Preorder(s.tree) {
		if word := program(n); isKey(word) {
			return s.errorAt(n, s.swallowed(word))
		}
	}
	return nil
}

// warnOfNegations warns of each negated command whose result a list discards: sh -e does not stop for those. used reports whether the
// result of the list's last command has an effect.
func (s script) warnOfNegations(list []*syntax.Stmt, used bool) {
	for i, stmt := range list {
		if i == len(list)-1 {
			s.warnOfNegation(stmt, used)
		} else {
			s.warnOfNegation(stmt, readsCode(list[i+1]))
		}
	}
}

func (s script) warnOfNegation(stmt *syntax.Stmt, used bool) {
	if stmt.Negated && !used {
		s.warn(s.errorAt(stmt, `the script goes on even if the negated command fails, because sh -e ignores those: add "|| exit 1"`))
		return
	}
	switch c := stmt.Cmd.(type) {
	case *syntax.BinaryCmd:
		onlyReported := c.Op == syntax.AndStmt && program(c.Y.Cmd) == "echo"
		s.warnOfNegation(c.X, used || !onlyReported)
		s.warnOfNegation(c.Y, used)
	case *syntax.Block:
		s.warnOfNegations(c.Stmts, used)
	case *syntax.IfClause:
		for ; c != nil; c = c.Else {
			s.warnOfNegations(c.Then, used)
		}
	case *syntax.CaseClause:
		for _, item := range c.Items {
			s.warnOfNegations(item.Stmts, used)
		}
	case *syntax.ForClause:
		s.warnOfNegations(c.Do, false)
	case *syntax.WhileClause:
		s.warnOfNegations(c.Do, false)
	case *syntax.Subshell: // sh -e stops for its result, as for a function's
		s.warnOfNegations(c.Stmts, true)
	case *syntax.FuncDecl:
		s.warnOfNegation(c.Body, true)
	}
}
