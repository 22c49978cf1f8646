package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/template"
	"text/template/parse"
)

// maxNesting limits how deeply blocks and template calls nest, counted together. The limit of text/template counts only calls, and
// allows more of them than a goroutine's stack can hold.
const maxNesting = 2000

var errTemplateDepth = errors.New("template: templates call each other without end")

// executeGuarded executes t, and stops when ctx ends or the nesting exceeds maxNesting. Package template cannot be cancelled, so
// executeGuarded changes t: it inserts a check at the start of every template and of every loop body.
func executeGuarded(ctx context.Context, t *template.Template, w io.Writer, data any) error {
	var (
		depth   int
		stopped error
	)
	guard := template.FuncMap{"guard": func(levels int) (string, error) {
		stopped = context.Cause(ctx)
		if depth += levels; depth > maxNesting {
			stopped = errTemplateDepth
		}
		return "", stopped
	}}
	call := func(levels int) parse.Node {
		return template.Must(template.New("").Funcs(guard).Parse(fmt.Sprintf("{{guard %d}}", levels))).Root.Nodes[0]
	}
	check := call(0)
	for _, one := range t.Templates() {
		levels := guardLoops(one.Root, check)
		one.Root.Nodes = slices.Concat([]parse.Node{call(levels)}, one.Root.Nodes, []parse.Node{call(-levels)})
	}
	err := t.Funcs(guard).Execute(w, data) // t was parsed without guard, so its own text cannot call it
	if stopped != nil {
		return stopped // without the position, which is that of the inserted check
	}
	return err
}

// guardLoops inserts check at the start of every loop body in list. It returns how deeply the blocks nest, counting list itself.
func guardLoops(list *parse.ListNode, check parse.Node) (levels int) {
	if list == nil {
		return 0
	}
	for _, node := range list.Nodes {
		var block *parse.BranchNode
		switch node := node.(type) {
		case *parse.IfNode:
			block = &node.BranchNode
		case *parse.WithNode:
			block = &node.BranchNode
		case *parse.RangeNode:
			block = &node.BranchNode
			block.List.Nodes = slices.Insert(block.List.Nodes, 0, check)
		default:
			continue
		}
		levels = max(levels, guardLoops(block.List, check), guardLoops(block.ElseList, check))
	}
	return levels + 1
}
