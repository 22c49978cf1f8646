package lab

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// commands has what may follow "test:" or "ready:" in line 2, with the command and its warnings, or the start of the error.
var commands = map[string]string{
	" ! ping -c1 n1":           "! ping -c1 n1",
	" ! true # cut":            "! true",
	" &check ! null":           "! null",
	` "! true"`:                "! true",
	" !!str 010":               "010",
	" [test, !, -e, x]":        `["test" "!" "-e" "x"]`,
	" !ping n1":                "f: line 2: YAML takes !ping for a tag",
	" ! [ -e x ]":              "f: line 2: YAML takes ! for a tag",
	` ! "$CHECK"`:              "f: line 2: YAML takes ! for a tag",
	" ! |\n true":              "f: line 2: YAML takes ! for a tag",
	" [ -e x ]":                `f: line 2: a list is one program with its arguments, so "-e x" is the name of a program`,
	" [ -e x ] && true":        "f: line 2: did not find expected key\nCheck the indentation. If a script",
	" ! grep ' # x' file":      "f: line 2: YAML takes # for a comment",
	` echo "it's" # a comment`: `echo "it's"`,

	" [./one, ./two]":         `f: line 2: a list is one program with its arguments, so "./two" is only an argument of ./one`,
	" [./a.sh, ./b.sh]":       "f: line 2: a list is one program",
	" [./one, exit 1]":        "f: line 2: a list is one program",
	" [./one, ! true]":        "f: line 2: a list is one program",
	" [CMD, true]":            "f: line 2: CMD belongs to Compose",
	" [true, false]":          "f: line 2: a list is one program",
	"\n - ./one\n - false":    "f: line 3: a list is one program",
	"\n - echo a\n - echo b":  "f: line 3: a list is one program",
	"\n - sh\n - ./one":       `["sh" "./one"]; warns of line 3`,
	"\n - ./one\n - --fast":   `["./one" "--fast"]`,
	" [./one, cut]":           `["./one" "cut"]`,
	" [./one, /bin/sh]":       `["./one" "/bin/sh"]`,
	" [sh, ./one]":            `["sh" "./one"]`,
	" [sh, -c, exit 1]":       `["sh" "-c" "exit 1"]`,
	" [./with space, a word]": `["./with space" "a word"]`,

	"\n true\n false":           "f: line 4: YAML joins this line to the one before, so false does not start",
	" ./one\n ./two # last":     "f: line 3: YAML joins this line",
	" 'true\n exit 1'":          "f: line 3: YAML joins this line",
	" >\n # why\n false":        "f: line 4: YAML joins this line",
	" >\n ./one \\\n --fast":    `f: line 3: YAML joins these lines, so \ escapes a space`,
	" >-\n timeout 1\n ./one":   "timeout 1 ./one; warns of line 4",
	" ./one\n --fast\n n1:80":   "./one --fast n1:80",
	" true &&\n true;\n false":  "true && true; false",
	"\n true\n A=1 false":       "true A=1 false; warns of line 4",
	"\n true\n\n false":         "true\nfalse",
	" |-\n true a\n false # no": "true a\nfalse # no",

	" |-\n true\n ! true\n echo":             "true\n! true\necho; warns of line 4",
	" ! a 2>&1 && ! b; echo":                 "! a 2>&1 && ! b; echo; warns of line 2",
	" ! a && exit 1; echo":                   "! a && exit 1; echo",
	" |-\n find \\\n ! -name x\n echo":       "find \\\n! -name x\necho",
	" |-\n cat <<E\n ! x\n E\n ! y\n z":      "cat <<E\n! x\nE\n! y\nz; warns of line 6",
	" ! true; echo":                          "! true; echo; warns of line 2",
	" for n in a b; do ! true; done":         "for n in a b; do ! true; done; warns of line 2",
	" |-\n ! true \\\n || exit 1\n echo":     "! true \\\n|| exit 1\necho",
	" |-\n f() {\n ! true\n }\n ! f\n # end": "f() {\n! true\n}\n! f\n# end",

	" a && ! b; echo":                "a && ! b; echo; warns of line 2",
	" ! a && echo cut; b":            "! a && echo cut; b; warns of line 2",
	" ! a || ! b; echo":              "! a || ! b; echo; warns of line 2",
	" ! (a || b); echo":              "! (a || b); echo; warns of line 2",
	" ! sh -c 'a || b'; echo":        "! sh -c 'a || b'; echo; warns of line 2",
	" |-\n ! a # || b\n echo":        "! a # || b\necho; warns of line 3",
	" f() { ! a; b; }; f":            "f() { ! a; b; }; f; warns of line 2",
	" if a; then :; else ! b; fi; c": "if a; then :; else ! b; fi; c; warns of line 2",
	" case a in a) ! b;; esac; c":    "case a in a) ! b;; esac; c; warns of line 2",
	" while ! a; do ! b; done":       "while ! a; do ! b; done; warns of line 2",
	" if ! a; then ! b; fi":          "if ! a; then ! b; fi",
	" |-\n ! >f\n b":                 "! >f\nb; warns of line 3",
	" ! a; b && echo $?":             "! a; b && echo $?; warns of line 2",
	" (! a); echo":                   "(! a); echo",
	" ! a; test $? = 0":              "! a; test $? = 0",
	" echo '; ! a; b'":               "echo '; ! a; b'",

	" |-\n true\n on-crash: fail":      "f: line 4: on-crash is indented so far",
	" >-\n true\n timeout: 1s":         "f: line 4: timeout is indented so far",
	" |-\n cat <<E\n ports: 1\n E":     "cat <<E\nports: 1\nE",
	" |-\n #!/usr/bin/env python3\n 1": "f: line 2: the line with #! names no shell",
}

// A command runs as it is written, or is refused with its line.
func TestCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"one", "two", "with space"} {
		if err := os.WriteFile(name, []byte("#!/bin/sh\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for written, want := range commands {
		for key, text := range map[string]string{
			"test":  "nodes: 1\ntest:" + written + "\nseed: 1",
			"ready": "x-node: &node\n ready:" + strings.ReplaceAll(written, "\n", "\n ") + "\n command: x\nnodes: {a: *node}",
		} {
			topology, err := ParseTopology("f", text)
			if err != nil {
				if !strings.HasPrefix(err.Error(), want) {
					t.Errorf("%q: got %v, want %q", text, err, want)
				}
				continue
			}
			c := topology.Test
			if key == "ready" {
				c = topology.setups[0].Ready
			}
			got := c.Script
			if c.Args != nil {
				got = fmt.Sprintf("%q", c.Args)
			}
			for _, why := range topology.Warnings {
				got += "; warns of" + strings.Split(why, ":")[1]
			}
			if got != want {
				t.Errorf("%q: got %q, want %q", text, got, want)
			}
		}
	}
}

// A node's program may be a wrapper that takes another.
func TestDoubtfulProgramsStillRun(t *testing.T) {
	topology, err := ParseTopology("f", "nodes:\n a: {command: [./wait.sh, ./server.sh]}\n b:\n  command: nice\n   sleep 1")
	if err != nil || len(topology.Warnings) != 1 || !strings.HasPrefix(topology.Warnings[0], "f: line 5: YAML joins") {
		t.Errorf("got %v and the warnings %q", err, topology.Warnings)
	}
}

func TestShebang(t *testing.T) {
	for first, want := range map[string]string{
		"true":                            "/bin/sh -ec",
		"#!/bin/sh -":                     "/bin/sh -ec",
		"#! /bin/dash -u":                 "/bin/dash -u -ec",
		"#!/usr/bin/env bash":             "/usr/bin/env bash -ec",
		"#!/usr/bin/env -S bash -o posix": "/usr/bin/env -S bash -o posix -ec",
		"#!/usr/bin/fish":                 "/bin/sh -ec",
	} {
		if got := strings.Join(Command{Script: first + "\n/bin/zsh"}.shell(), " "); got != want {
			t.Errorf("%s: got %q, want %q", first, got, want)
		}
	}
}
