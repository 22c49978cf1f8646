package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	urfave "github.com/urfave/cli/v2"

	"weave.example/weave/cmd/weave/cli"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/tool/check"
	"weave.example/weave/internal/tool/lab"
)

// testdata/promises.txt lists what users may rely on, one item per line, in the format of the functions below. What only weave's own
// programs use is not among that. New items are added with the release that has them. Package node checks the routes, and netns-tests
// checks the metrics against a running daemon.

func TestPromises(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/promises.txt")
	if err != nil {
		t.Fatal(err)
	}
	offered := slices.Concat(offeredCommands("", cli.Commands()), offeredWords(t))
	for name, output := range jsonOutputs {
		offered = append(offered, offeredFields(name, output)...)
	}
	kinds := map[string]int{}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		kind, _, _ := strings.Cut(line, " ")
		if kind == "route" {
			continue
		}
		if kinds[kind]++; !slices.Contains(offered, line) {
			t.Errorf("%s: users were promised that", line)
		}
	}
	if len(kinds) != 5 {
		t.Errorf("the list has only %v, want commands, flags, fields, labels and variables", kinds)
	}
}

// jsonOutputs holds the types that commands print as JSON, by the word that precedes their fields in the list. The report has none.
// "hosts" stands for `status --all-hosts`, and "host" for a row of `weave hosts`.
var jsonOutputs = map[string]reflect.Type{
	"":         reflect.TypeFor[api.Report](),
	"check":    reflect.TypeFor[check.Finding](),
	"client":   reflect.TypeFor[api.ClientStatus](),
	"flows":    reflect.TypeFor[api.SeenFlow](),
	"host":     reflect.TypeFor[api.ListedHost](),
	"hosts":    reflect.TypeFor[api.HostSummary](),
	"lab":      reflect.TypeFor[lab.Status](),
	"password": reflect.TypeFor[api.Password](),
	"policy":   reflect.TypeFor[api.PolicyStatus](),
	"ps":       reflect.TypeFor[api.HostContainers](),
	"service":  reflect.TypeFor[api.ServiceTarget](),
	"survey":   reflect.TypeFor[api.Survey](),
	"trace":    reflect.TypeFor[api.Trace](),
	"verdict":  reflect.TypeFor[api.PolicyVerdict](),
}

// offeredCommands lists the commands and their subcommands with all names, their flags, and the kind of value of each flag.
func offeredCommands(parent string, verbs []*urfave.Command) []string {
	var out []string
	for _, v := range verbs {
		for _, name := range v.Names() {
			out = append(out, "command "+parent+name)
		}
		out = append(out, offeredCommands(parent+v.Name+" ", v.Subcommands)...)
		for _, f := range v.Flags {
			kind := "value"
			switch f.(type) {
			case *urfave.BoolFlag:
				kind = "switch"
			case *urfave.StringSliceFlag:
				kind = "values"
			}
			for _, name := range f.Names() {
				out = append(out, fmt.Sprintf("flag %s -%s %s", parent+v.Name, name, kind))
			}
		}
	}
	return out
}

// offeredFields lists the fields of a type, by their names in templates and in JSON.
func offeredFields(at string, t reflect.Type) []string {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice:
		return offeredFields(at, t.Elem())
	case reflect.Struct:
	default:
		return []string{"field " + at + " " + t.Kind().String()}
	}
	if t.PkgPath() == "time" || t.PkgPath() == "net/netip" {
		return []string{"field " + at + " " + t.String()}
	}
	var out []string
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.IsExported() && !f.Anonymous {
			continue
		}
		name := at + "." + f.Name
		if f.Anonymous {
			name = at
		}
		if tag, _, _ := strings.Cut(f.Tag.Get("json"), ","); tag != "" {
			name = at + "." + tag + "(" + f.Name + ")"
		}
		out = append(out, offeredFields(name, f.Type)...)
	}
	return out
}

var (
	variablePattern = regexp.MustCompile(`^[A-Z]+(_[A-Z]+)+$`)
	labelPattern    = regexp.MustCompile(`^(works\.)?weave(\.[a-z-]+)*$`)
)

// offeredWords lists the strings in the source code that have the form of an environment variable, or of a label of a container or network.
func offeredWords(t *testing.T) []string {
	var out []string
	for _, dir := range []string{"../../cmd", "../../internal", "../../runtime", "../../stack"} {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			for _, word := range strings.Split(string(text), `"`) {
				switch {
				case variablePattern.MatchString(word):
					out = append(out, "variable "+word)
				case labelPattern.MatchString(word):
					out = append(out, "label "+word)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
