package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
)

// testdata/promises.txt lists the interface of the releases 29f4466 and 2e03614, one item per line, in the format of the functions below.
// No line may be removed; new items are added with the release that has them. Package api checks the routes, and netns-tests checks the
// metrics against a running daemon.

func TestPromises(t *testing.T) {
	text, err := os.ReadFile("testdata/promises.txt")
	if err != nil {
		t.Fatal(err)
	}
	offered := slices.Concat(offeredCommands((&invocation{}).verbs()), offeredFields("", reflect.TypeFor[api.Report]()), offeredVariables(t))
	kinds := map[string]int{}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		kind, _, _ := strings.Cut(line, " ")
		if !slices.Contains([]string{"command", "flag", "field", "variable"}, kind) {
			continue
		}
		if kinds[kind]++; !slices.Contains(offered, line) {
			t.Errorf("%s: users were promised that", line)
		}
	}
	if len(kinds) != 4 {
		t.Errorf("the list has only %v", kinds)
	}
}

// offeredCommands lists the commands, their flags, and the kind of value of each flag.
func offeredCommands(verbs []*cli.Command) []string {
	var out []string
	for _, v := range verbs {
		out = append(out, "command "+v.Name)
		for _, sub := range v.Subcommands {
			out = append(out, "command "+v.Name+" "+sub.Name)
		}
		for _, f := range v.Flags {
			kind := "value"
			switch f.(type) {
			case *cli.BoolFlag:
				kind = "switch"
			case *cli.StringSliceFlag:
				kind = "values"
			}
			for _, name := range f.Names() {
				out = append(out, fmt.Sprintf("flag %s -%s %s", v.Name, name, kind))
			}
		}
	}
	return out
}

// offeredFields lists the fields of a report, by their names in templates and in JSON.
func offeredFields(at string, t reflect.Type) []string {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice:
		return offeredFields(at, t.Elem())
	case reflect.Struct:
	default:
		return []string{"field " + at + " " + t.Kind().String()}
	}
	if t.PkgPath() == "time" {
		return []string{"field " + at + " " + t.String()}
	}
	var out []string
	for i := range t.NumField() {
		f := t.Field(i)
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

// offeredVariables lists the environment variables that the source code mentions.
func offeredVariables(t *testing.T) []string {
	var out []string
	for _, dir := range []string{"../../cmd", "../../internal", "../../runtime"} {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			for _, word := range strings.Split(string(text), `"`) {
				for _, prefix := range []string{"WEAVE_", "DOCKER_", "ORIG_DOCKER", "PROXY_HOST", "XDG_"} {
					if strings.HasPrefix(word, prefix) && strings.Trim(word, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_") == "" {
						out = append(out, "variable "+word)
					}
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
