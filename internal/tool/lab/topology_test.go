package lab

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"weave.example/weave/stack/faults"
)

var topologies = map[string]string{
	exampleTopology:      "[{a false } {b false } {c false } {db false } {h1 true } {h2 true cone}]",
	"nodes: [y, no, on]": "[{y false } {no false } {on false }]", // booleans in YAML 1.1
	`{"nodes": 2, "nat": {"n1,n2": "symmetric"}}`: "[{n1 false symmetric} {n2 false symmetric}]",
	"---\nnodes: 1\t# – one\nfaults:\n---\n":      "[{n1 false }]",
	"nodes: &all [a]\nnat: {<<: {a: cone}}":       "[{a false cone}]",
	"nodes: [n8..n10, db01.test..db02.test]":      "[{n8 false } {n9 false } {n10 false } {db01.test false } {db02.test false }]",
	"nodes:\n  a, b: {command: x}\n  c:":          "[{a false } {b false } {c false }]",

	"nodes: {b: , a: }":      "[{a false } {b false }]", // released labs have these addresses
	"x-a: 1\nnodes: {x-b: }": "[{x-b false }]",

	"nodes: 1\non-crash: true":     "f: line 2: on-crash should be fail or warn",
	"nodes: 1\non-crash:":          "f: line 2: on-crash has no value",
	"nodes:\n a: {on-crash: fail}": "f: line 2: unknown key on-crash: it applies to the whole lab",
	"nodes: 1\nx-a: &a [*a]":       "f: line 2: *a stands within &a",
	"nodes: 1\nseed: *a":           "f: line 2: unknown anchor",
	"nodes: 1\nnat: {<<: a}":       "f: line 2: << should be followed by keys",
	"nodes: 1\ntest: \x1b[0m":      "f: line 2: control characters",
	"nodes: 1\ntest: 'a\n\n\n":     "f: line 2: found unexpected end",
	"nodes:\n - n1..n250\n - z":    "f: line 3: nodes: a lab has 1 to 250 nodes and hosts, and z is one more",
	"nodes:\n a: {env: [P=a,b]}":   "f: line 2: env should be a value for each variable",
	"nodes:\n a: {env: {P: a,b}}":  "f: line 2: env should be a value for each variable",
	"nodes:\n a: {env: {P: !x y}}": "f: line 2: YAML takes !x for a tag",

	"nodes: [n3..n1]":                                 `f: line 1: nodes: invalid name "n3..n1"`,
	"nodes: [a..b]":                                   `f: line 1: nodes: invalid name "a..b"`,
	"nodes: [a.]":                                     `f: line 1: nodes: invalid name "a."`,
	"nodes:\n  a:\n  command: sleep 1":                "f: line 3: unknown key command: it applies to a node, so indent it",
	"nodes:\n  a: sleep 1":                            `f: line 2: a should be followed by indented keys such as command or image, not "sleep 1"`,
	"nodes:\n  a:\n    comand: x":                     "f: line 3: unknown key comand: did you mean command?",
	"nodes:\n  a:\n    command:":                      "f: line 3: command has no value",
	"nodes:\n  a:\n    command: []":                   "f: line 3: command should be a line for the shell",
	"nodes:\n  a:\n    command: {x: y}":               "f: line 3: command should be a line for the shell",
	"nodes:\n  a:\n    ready: x":                      "f: line 2: ready waits for the node's program",
	"nodes:\n  a: {command: x, timeout: 1s}":          "f: line 2: timeout limits the wait for ready",
	"nodes:\n  a: {command: x, ready: x, timeout: 5}": `f: line 2: timeout should be a time such as 90s, not "5"`,
	"nodes:\n  a: {env: A=1}":                         "f: line 2: env should be a value for each variable",
	"nodes:\n  a: {private: maybe}":                   "f: line 2: private should be true or false",
	"nodes:\n  a: {image: x, private: false}":         "f: line 2: a node with an image has its own files",
	"nodes:\n  a: {image: --all}":                     "f: line 2: image should be the name of an image",
	"hosts:\n  a: {image: x}":                         "f: line 2: hosts: a host runs this machine's weave",
	"nodes:\n  a,b:\n  a: {command: x}":               "f: line 2: nodes: two nodes are named a",

	"nodes: 200\nhosts: 51":     "a lab has 1 to 250 nodes and hosts, not 251",
	"":                          "a lab has 1 to 250 nodes and hosts, not 0",
	"hosts: 1\nnat: {h1: cone}": "all hosts are behind NAT",

	"services: {}":                                   "f: line 1: unknown key services: a topology is no Compose file: list the nodes under nodes",
	"node: 3":                                        "f: line 1: unknown key node: did you mean nodes?",
	"nodes:3":                                        "f: line 1: a line should have a key, a colon, a space and a value",
	"nodes: 1\nseed: 1\nnodes: 2":                    "f: line 3: nodes stands in line 1 already",
	"nodes: 1\n---\nhosts: 2":                        "f: line 3: a second document",
	"nodes: 2.5":                                     `f: line 1: nodes should be a number up to 250, or a list of names such as [a, b, c], not "2.5"`,
	"\nhosts: 251":                                   "f: line 2: hosts should be a number up to 250",
	"nodes: 1\nseed: 7.5":                            `f: line 2: seed should be a whole number from 0, not "7.5"`,
	"nodes: 1\nfaults: [{cut: n1}]":                  "f: line 2: faults should be a list of lines",
	"nodes: 1\nfaults:\n  -\n":                       "f: line 2: item 1 of faults is empty",
	"nodes: 1\nnat: [n1]":                            "f: line 2: nat should be a kind for each node",
	"nodes: 2\nnat: {n1, n2: cone}":                  "f: line 2: nat should be a kind for each node",
	"nodes: 1\nfaults:\n\t- cut n1":                  "f: line 3: a tab indents this line",
	"nodes: 1\nfaults:\n  - cut n1\n\t- heal":        "f: line 4: a tab indents this line",
	"nodes: 1\nfaults:\n  – cut n1":                  "f: line 3: faults should be a list of lines such as \"- cut a b\", not \"– cut n1\"\n– is an en dash",
	"nodes:\n  - a\n  – b":                           "f: line 3: could not find expected ':'\n– is an en dash",
	"nodes:\u00a03":                                  "f: line 1: a line should have a key, a colon, a space and a value\nthere is a non-breaking space",
	"nodes:\n  - a\n  - “b”":                         "f: line 3: nodes: invalid name \"“b”\" for a node: use up to 63 lower-case letters, digits, dashes and dots, and start with a letter\n“ is a curly",
	`nodes: ["a\n1.2.3.4 b"]`:                        "f: line 1: nodes: invalid name",
	"nodes: [../a]":                                  "f: line 1: nodes: invalid name",
	"nodes: [tester]":                                "f: line 1: nodes: the name tester is reserved",
	"nodes: [h1]\nhosts: 1":                          "f: line 1: nodes: two nodes are named h1",
	"hosts: 2\nnat: {h1: full}":                      `f: line 2: nat: unknown kind of NAT "full"`,
	"nodes: 2\nnat:\n  n1,n2: cone\n  n2: symmetric": "f: line 4: nat: n2 is given both cone and symmetric NAT",
}

func configOf(text string) (Config, error) {
	topology, err := ParseTopology("f", text)
	if err != nil {
		return Config{}, err
	}
	cfg, err := topology.Config()
	if cfg.Name = "lab"; err != nil {
		return cfg, err
	}
	return cfg, cfg.Check()
}

func TestTopology(t *testing.T) {
	for text, want := range topologies {
		cfg, err := configOf(text)
		got := fmt.Sprint(cfg.Nodes)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestHabitsOfCompose(t *testing.T) {
	t.Setenv("MINE", "x=y")
	cfg, err := configOf(`x-env: &env {A: 1, B: no}
x-node: &node {command: one, private: False, x-note: [any]}
nodes:
  a:
    <<: *node
    env:
      - A=1=2
      - EMPTY=
      - MINE
      - NOT_SET_ANYWHERE
  b:
    command: two
    <<: [{private: Yes}, *node]
    env:
      <<: *env
      A: 010
      MINE:`)
	want := map[string]Setup{
		"a": {Command: Command{Script: "one"}, Env: []string{"A=1=2", "EMPTY=", "MINE=x=y"}, Timeout: defaultTimeout},
		"b": {Command: Command{Script: "two"}, Env: []string{"B=no", "A=010", "MINE=x=y"}, Timeout: defaultTimeout, Private: true},
	}
	if diff := cmp.Diff(want, cfg.Setups); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

func TestWarnings(t *testing.T) {
	for text, want := range map[string]string{
		"nodes: {a: {env: {A: '${HOME}', B: '${WEAVE_LAB}'}}}": "f: line 1: a variable stays unexpanded in A",
		"nodes: {a: {env: [A=pa$S, 'PATH=/opt:$PATH']}}":       "f: line 1: a variable stays unexpanded in PATH",
		"nodes:\n a:\n  env:\n   A: b\n   ready: exit 1":       "f: line 5: ready is indented so far that it is a part of env",
		"nodes:\n a:\n  command: |\n   x\n   on-crash: fail":   "f: line 5: on-crash is indented so far that it is a part of command",
		"nodes: {a: {command: echo $$HOME}}":                   "f: line 1: $$ is the shell's process ID",
		"nodes: {a: {env: [NOT_SET_ANYWHERE]}}":                "f: line 1: NOT_SET_ANYWHERE has no value",
		"nodes: 1\ntest:":                                      "f: line 2: test has no value",
	} {
		if got, err := ParseTopology("f", text); err != nil || len(got.Warnings) != 1 || !strings.HasPrefix(got.Warnings[0], want) {
			t.Errorf("%q: got %v and the warnings %q", text, err, got.Warnings)
		}
	}
}

// A file of sixteen times the length takes far less than the 256 times of quadratic growth.
func TestTimeIsLinear(t *testing.T) {
	spent := func() time.Duration {
		var now unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now) // the clock exists
		return time.Duration(now.Nano())
	}
	for head, line := range map[string]string{
		"nodes:":                    " - n%d",
		"hosts:":                    " n%d: {command: x}",
		"nodes:\n n1:\n  env:":      "   V%d: x",
		"nodes: 2\nfaults:":         " - cut n1 --port %d",
		"nodes: 1\ntest: >\n true;": " echo %d;",
	} {
		took := func(lines int) time.Duration {
			text := []byte(head)
			for i := range lines {
				text = fmt.Appendf(text, "\n"+line, i)
			}
			start := spent()
			cfg, _ := configOf(string(text)) // a refusal must be quick too
			place{Variables: cfg.Setups["n1"].Env}.environment()
			if len(cfg.Nodes) == 2 { // the command line parses faults
				for port := range lines {
					cfg.Actions = append(cfg.Actions, Action{Fault: &Fault{Cut: new(true), Match: faults.Match{Port: uint16(port)}}})
				}
				if _, err := cfg.CheckActions(); err != nil {
					t.Error(err)
				}
			}
			return spent() - start
		}
		if short, long := took(2000), took(32000); long > 100*short {
			t.Errorf("%q: the short file took %v and the long one %v", head, short, long)
		}
	}
}

func TestAliasesAreBounded(t *testing.T) {
	text := "x-0: &a0 " + strings.Repeat("x", 1000)
	for i := range 64 {
		text += fmt.Sprintf("\nx-%d: &a%[1]d [*a%[2]d, *a%[2]d]", i+1, i)
	}
	if _, err := configOf(text); err == nil || !strings.Contains(err.Error(), "aliases expand the file") {
		t.Errorf("got %v", err)
	}
}

// A topology that is accepted gives each node its own address, and a name that is safe in /etc/hosts and as a file name.
func FuzzTopology(f *testing.F) {
	for text := range topologies {
		f.Add(text)
	}
	for text := range commands {
		f.Add("nodes: 1\ntest:" + text)
	}
	for text := range published {
		f.Add("nodes: " + text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		cfg, err := configOf(text)
		if err != nil {
			return
		}
		seen := map[addresses]bool{}
		for port, n := range cfg.all() {
			at := addressesOf(port, n)
			if seen[at] || strings.ContainsAny(n.Name, " \t\n#/,") || n.Name[0] == '.' {
				t.Errorf("node %q has %v", n.Name, at)
			}
			seen[at] = true
		}
	})
}
