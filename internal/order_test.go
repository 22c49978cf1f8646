package internal

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

// A method lists the fields and methods of the daemon that one of its methods uses, and the fields that it sets.
type method struct{ uses, sets []string }

// daemonMethods returns the methods of the daemon by name.
func daemonMethods(t *testing.T) map[string]*method {
	all := map[string]*method{}
	for _, f := range parseDir(t, token.NewFileSet(), "node") {
		for _, d := range f.Decls {
			if fn, is := d.(*ast.FuncDecl); is && fn.Recv != nil && types.ExprString(fn.Recv.List[0].Type) == "*node" {
				all[fn.Name.Name] = methodOf(fn)
			}
		}
	}
	return all
}

func methodOf(fn *ast.FuncDecl) *method {
	m := new(method)
	note := func(list *[]string, e ast.Expr) {
		if s, is := e.(*ast.SelectorExpr); is && types.ExprString(s.X) == "n" {
			*list = append(*list, s.Sel.Name)
		}
	}
	ast.Inspect(fn, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for _, to := range n.Lhs {
				note(&m.sets, to)
			}
		case *ast.SelectorExpr:
			note(&m.uses, n)
		}
		return true
	})
	return m
}

// reach adds all that a method uses, directly or through others, to a set.
func reach(all map[string]*method, name string, set map[string]bool) {
	if set[name] {
		return
	}
	set[name] = true
	if m := all[name]; m != nil {
		for _, used := range m.uses {
			reach(all, used, set)
		}
	}
}

// A part uses only the parts that are opened before it, also in its closures.
func TestPartsUseEarlierParts(t *testing.T) {
	cycles := map[string]bool{
		// The path of frames is a circle: the mesh runs over the data plane, and steers it.
		"openData uses bridge": true, "openData uses tap": true, "openData uses rootless": true, "openData uses mesh": true,
		"openUserHost uses mesh": true,
		// The mesh admits this host to a network only after comparing the state of all later parts, and reports on that.
		"openControl uses ipam": true, "openControl uses withdrawals": true, "openControl uses entry": true,
	}
	all := daemonMethods(t)
	order := slices.DeleteFunc(slices.Clone(all["networkParts"].uses), func(name string) bool { return all[name] == nil })
	opened := map[string]int{} // by field
	for i, open := range slices.Backward(order) {
		for _, field := range all[open].sets {
			opened[field] = i
		}
	}
	for i, open := range order {
		used := map[string]bool{}
		reach(all, open, used)
		for field := range used {
			switch use := open + " uses " + field; {
			case cycles[use]:
				delete(cycles, use)
			case opened[field] > i:
				t.Errorf("%s, which %s opens later; change their order, or let the later part subscribe", use, order[opened[field]])
			}
		}
	}
	if len(cycles) > 0 {
		t.Errorf("these exceptions are not needed: %v", cycles)
	}
}
