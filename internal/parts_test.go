package internal

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// parseDir parses the files of a package, without its tests.
func parseDir(t *testing.T, fset *token.FileSet, dir string) (files []*ast.File) {
	t.Helper()
	names, _ := filepath.Glob(dir + "/*.go") // the pattern is valid
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		f, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	return files
}

// declared calls do with the name of each field or parameter that points to a type of a package below internal/node, and with that type.
func declared(f *ast.File, within ast.Node, do func(name, typ string)) {
	packages := map[string]string{}
	for _, imp := range f.Imports {
		if _, dir, below := strings.Cut(strings.Trim(imp.Path.Value, `"`), "/internal/node/"); below && imp.Name != nil {
			packages[imp.Name.Name] = dir
		} else if below {
			packages[path.Base(dir)] = dir
		}
	}
	ast.Inspect(within, func(n ast.Node) bool {
		if field, is := n.(*ast.Field); is {
			pointee, pointer := strings.CutPrefix(types.ExprString(field.Type), "*")
			pkg, typ, _ := strings.Cut(pointee, ".")
			for i := 0; pointer && packages[pkg] != "" && i < max(len(field.Names), 1); i++ {
				name := typ // if it is embedded
				if field.Names != nil {
					name = field.Names[i].Name
				}
				do(name, packages[pkg]+"."+typ)
			}
		}
		return true
	})
}

// foreignWrites returns the assignments of a package to the fields of some parts, which it holds in fields or parameters.
func foreignWrites(files []*ast.File, parts map[string]bool) (found []ast.Expr) {
	fields := map[string]bool{}
	for _, f := range files {
		for _, d := range f.Decls {
			if _, is := d.(*ast.GenDecl); is {
				declared(f, d, func(name, typ string) { fields[name] = fields[name] || parts[typ] })
			}
		}
	}
	for _, f := range files {
		for _, d := range f.Decls {
			holds := maps.Clone(fields)
			declared(f, d, func(name, typ string) { holds[name] = holds[name] || parts[typ] })
			ast.Inspect(d, func(n ast.Node) bool {
				if a, is := n.(*ast.AssignStmt); is {
					found = append(found, slices.DeleteFunc(slices.Clone(a.Lhs), func(to ast.Expr) bool {
						chain := strings.Split(types.ExprString(to), ".")
						return !slices.ContainsFunc(chain[:len(chain)-1], func(name string) bool { return holds[name] })
					})...)
				}
				return true
			})
		}
	}
	return found
}

// daemonParts returns the types of the parts that the daemon holds.
func daemonParts(t *testing.T, fset *token.FileSet) map[string]bool {
	parts := map[string]bool{}
	for _, f := range parseDir(t, fset, "node") {
		ast.Inspect(f, func(n ast.Node) bool {
			if spec, is := n.(*ast.TypeSpec); is && spec.Name.Name == "node" {
				declared(f, spec, func(_, typ string) { parts[typ] = true })
			}
			return true
		})
	}
	return parts
}

// No part reaches a part through another, as in e.Ways.Ports.Of(id).
func TestPartsAreNoPaths(t *testing.T) {
	fset := token.NewFileSet()
	parts := daemonParts(t, fset)
	dirs, _ := filepath.Glob("node/*") // the pattern is valid
	files := map[string][]*ast.File{}  // by package
	holds := map[[2]string]string{}    // the package of the part in a package's field or parameter
	for _, dir := range append(dirs, "tool/migrate", "node") {
		pkg := path.Base(dir)
		files[pkg] = parseDir(t, fset, dir)
		for _, f := range files[pkg] {
			declared(f, f, func(name, typ string) {
				if parts[typ] {
					holds[[2]string{pkg, name}], _, _ = strings.Cut(typ, ".")
				}
			})
		}
	}
	detour := func(pkg, expr string) bool {
		chain := strings.Split(expr, ".")
		last := len(chain) - 2 // before the method
		return last > 0 && holds[[2]string{holds[[2]string{pkg, chain[last-1]}], chain[last]}] != ""
	}
	if !detour("containers", "v.Ways.Ports.Of") {
		t.Fatal("a way to the ports through package attach passes")
	}
	for pkg, list := range files {
		for _, f := range list {
			for n := range ast.Preorder(f) {
				if s, is := n.(*ast.SelectorExpr); is && detour(pkg, types.ExprString(s)) {
					t.Errorf("%s: %s goes through another part; pass it as an argument", fset.Position(n.Pos()), types.ExprString(s))
				}
			}
		}
	}
}

// No part assigns the fields of another.
func TestPartsKeepTheirFields(t *testing.T) {
	fset := token.NewFileSet()
	parts := daemonParts(t, fset)
	wrong, _ := parser.ParseFile(fset, "", `package p; import a "m/internal/node/allocator"; type T struct{ A *a.Loop }; func (t T) f() { t.A.Kept = nil }`, 0)
	if len(foreignWrites([]*ast.File{wrong}, parts)) != 1 {
		t.Fatalf("an assignment to the allocator passes; the parts are %v", parts)
	}
	dirs, _ := filepath.Glob("node/*") // the pattern is valid
	for _, dir := range append(dirs, "tool/migrate", "node") {
		if dir == "node" { // it assembles the path of frames before any loop runs, so that a frame needs no lock
			delete(parts, "datapath.Dataplane")
			delete(parts, "paths.SessionLoop")
		}
		for _, to := range foreignWrites(parseDir(t, fset, dir), parts) {
			t.Errorf("%s: %s belongs to another part; pass it when that is opened, or subscribe", fset.Position(to.Pos()), types.ExprString(to))
		}
	}
}

func TestMiddleNamesNoEngine(t *testing.T) {
	engine := regexp.MustCompile(`(?i).*(docker|podman|swarm|netavark).*`)
	for dir := range strings.FieldsSeq("attach containers engines health inuse naming records resolver singles targets withdrawals") {
		names, _ := filepath.Glob("node/" + dir + "/*.go") // the pattern is valid
		for _, name := range names {
			text, err := os.ReadFile(name)
			if line := engine.Find(text); err != nil || line != nil && !strings.HasSuffix(name, "_test.go") {
				t.Errorf("%s: %s: %v; an engine's peculiarity belongs in its part", name, line, err)
			}
		}
		if len(names) == 0 {
			t.Errorf("the package %s has no files", dir)
		}
	}
}
