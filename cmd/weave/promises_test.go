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

// testdata/promises.txt lists what users of the releases 29f4466 and 2e03614 got to rely on, a thing a line, as functions here listed it for
// them. What is in it stays; new things are promised when a release has them. Its routes are compared in package api, its
// metrics with a running daemon in netns-tests.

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

// offeredCommands lists commands and their flags, with what these take.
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

// offeredFields lists what reports have, as templates and readers of the JSON name it.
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

// offeredVariables lists the variables of the environment that some code names.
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
