package render

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"text/template"
	"text/template/parse"
)

const (
	// maxNesting limits how deeply blocks and template calls nest, counted together. The limit of text/template counts only calls, and
	// allows more of them than a goroutine's stack can hold.
	maxNesting = 2000
	// maxResults limits the bytes that all calls of functions and methods return. A method such as time.Time.Format can double its
	// argument, and variables can keep any number of results.
	maxResults = maxOutput
)

var (
	errTemplateDepth  = errors.New("template: templates call each other without end")
	errTemplateMemory = errors.New("template needs too much memory")
)

// executeGuarded executes t, and stops when ctx ends or t exceeds maxNesting or maxResults. Package template has no such limits, so
// executeGuarded changes t: it inserts a check at the start of every template and of every loop body, and after calls.
func executeGuarded(ctx context.Context, t *template.Template, w io.Writer, data any) error {
	var (
		depth, results int
		stopped        error
	)
	checks := template.FuncMap{
		"guard": func(levels int) (string, error) {
			stopped = context.Cause(ctx)
			if depth += levels; depth > maxNesting {
				stopped = errTemplateDepth
			}
			return "", stopped
		},
		"measure": func(v reflect.Value) (reflect.Value, error) {
			if v.Kind() == reflect.String || v.Kind() == reflect.Slice {
				results += v.Len()
			}
			if results > maxResults {
				stopped = errTemplateMemory
			}
			return v, stopped
		},
	}
	action := func(text string) *parse.ActionNode {
		return template.Must(template.New("").Funcs(checks).Parse("{{" + text + "}}")).Root.Nodes[0].(*parse.ActionNode)
	}
	guard := func(levels int) []parse.Node { return []parse.Node{action(fmt.Sprint("guard ", levels))} }
	in := inserter{guard: guard(0)[0], measure: action("measure").Pipe.Cmds[0]}
	for _, one := range t.Templates() {
		levels := in.list(one.Root)
		one.Root.Nodes = slices.Concat(guard(levels), one.Root.Nodes, guard(-levels))
	}
	err := t.Funcs(checks).Execute(w, data) // t was parsed without the checks, so its own text cannot call them
	if stopped != nil {
		return stopped // without the position, which is that of the inserted check
	}
	return err
}

// An inserter adds checks to a parsed template.
type inserter struct {
	guard   parse.Node         // begins every loop body
	measure *parse.CommandNode // follows every call that allocates
}

// list adds the checks to list. It returns how deeply the blocks nest, counting list itself.
func (in inserter) list(list *parse.ListNode) (levels int) {
	if list == nil {
		return 0
	}
	for _, node := range list.Nodes {
		switch node := node.(type) {
		case *parse.ActionNode:
			in.operand(node.Pipe)
		case *parse.TemplateNode:
			if node.Pipe != nil {
				in.operand(node.Pipe)
			}
		case *parse.IfNode:
			levels = max(levels, in.block(&node.BranchNode))
		case *parse.WithNode:
			levels = max(levels, in.block(&node.BranchNode))
		case *parse.RangeNode:
			levels = max(levels, in.block(&node.BranchNode))
			node.List.Nodes = slices.Insert(node.List.Nodes, 0, in.guard)
		}
	}
	return levels + 1
}

func (in inserter) block(b *parse.BranchNode) (levels int) {
	in.operand(b.Pipe)
	return max(in.list(b.List), in.list(b.ElseList))
}

// operand adds measure after every command in node that allocates.
func (in inserter) operand(node parse.Node) {
	switch node := node.(type) {
	case *parse.ChainNode:
		in.operand(node.Node)
	case *parse.PipeNode:
		var commands []*parse.CommandNode
		for i, c := range node.Cmds {
			for _, arg := range c.Args {
				in.operand(arg)
			}
			commands = append(commands, c)
			if allocates(c, i > 0) {
				commands = append(commands, in.measure)
			}
		}
		node.Cmds = commands
	}
}

// allocates reports whether c calls one of templateFuncs, or a method with arguments. The other functions return their arguments' parts,
// numbers or booleans.
func allocates(c *parse.CommandNode, piped bool) bool {
	if name, ok := c.Args[0].(*parse.IdentifierNode); ok {
		return templateFuncs[name.Ident] != nil
	}
	return piped || len(c.Args) > 1
}
