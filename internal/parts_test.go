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
			packages[imp.Name.Name] = path.Base(dir)
		} else if below {
			packages[path.Base(dir)] = path.Base(dir)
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

// daemonDirs returns the directories of the packages that hold parts.
func daemonDirs() []string {
	folders, _ := filepath.Glob("node/*") // the patterns are valid
	below, _ := filepath.Glob("node/*/*")
	return slices.Concat(folders, below, []string{"tool/migrate", "node"})
}

// daemonParts returns the types of the parts that the folders hold.
func daemonParts(t *testing.T, fset *token.FileSet) map[string]bool {
	parts := map[string]bool{}
	for _, folder := range folders {
		for _, f := range parseDir(t, fset, "node/"+folder) {
			for n := range ast.Preorder(f) {
				spec, is := n.(*ast.TypeSpec)
				if !is || spec.Name.Name != "Parts" {
					continue
				}
				declared(f, spec, func(_, typ string) { parts[typ] = !strings.HasSuffix(typ, ".Parts") })
				for _, field := range spec.Type.(*ast.StructType).Fields.List {
					parts[folder+"."+strings.TrimPrefix(types.ExprString(field.Type), "*")] = true
				}
			}
		}
	}
	delete(parts, "part.Daemon")
	return parts
}

// No part reaches a part through another, as in e.Ways.Ports.Of(id).
func TestPartsAreNoPaths(t *testing.T) {
	fset := token.NewFileSet()
	parts := daemonParts(t, fset)
	files := map[string][]*ast.File{} // by package
	holds := map[[2]string]string{}   // the package of the part in a package's field or parameter
	for _, dir := range daemonDirs() {
		pkg := path.Base(dir)
		files[pkg] = parseDir(t, fset, dir)
		for _, f := range files[pkg] {
			if path.Base(fset.Position(f.Pos()).Filename) == "open.go" { // a folder's Parts are there to be reached
				continue
			}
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
	if !detour("drivers", "v.Ways.Ports.Of") {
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
	wrong, _ := parser.ParseFile(fset, "", `package p; import a "m/internal/node/addresses"; type T struct{ A *a.Allocator }; func (t T) f() { t.A.Kept = nil }`, 0)
	if len(foreignWrites([]*ast.File{wrong}, parts)) != 1 {
		t.Fatalf("an assignment to the allocator passes; the parts are %v", parts)
	}
	for _, folder := range folders {
		parts[folder+".Parts"] = true
	}
	// The path of frames is assembled before any loop runs, so that a frame needs no lock.
	assembles := regexp.MustCompile(`/(dataplane|cluster)/\w*open\.go:.* ps\.(plane\.)?(Data|Sessions)\.`)
	for _, dir := range daemonDirs() {
		for _, to := range foreignWrites(parseDir(t, fset, dir), parts) {
			if assembles.MatchString(fset.Position(to.Pos()).String() + " " + types.ExprString(to)) {
				continue
			}
			t.Errorf("%s: %s belongs to another part; pass it when that is opened, or subscribe", fset.Position(to.Pos()), types.ExprString(to))
		}
	}
}

func TestMiddleNamesNoEngine(t *testing.T) {
	engine := regexp.MustCompile(`(?i).*(docker|podman|swarm|netavark).*`)
	exempt := regexp.MustCompile(`_test\.go$|names/listen\.go$`) // the server also answers at an engine's address
	const middle = "attach/* inventory/* names/* addresses/inspect drivers/attach drivers/conditions drivers/driver drivers/events " +
		"drivers/import drivers/join drivers/list drivers/members drivers/verbs"
	for files := range strings.FieldsSeq(middle) {
		names, _ := filepath.Glob("node/" + files + ".go") // the pattern is valid
		for _, name := range names {
			text, err := os.ReadFile(name)
			if line := engine.Find(text); err != nil || line != nil && !exempt.MatchString(name) {
				t.Errorf("%s: %s: %v; an engine's peculiarity belongs in its part", name, line, err)
			}
		}
		if len(names) == 0 {
			t.Errorf("%s matches no file", files)
		}
	}
}
