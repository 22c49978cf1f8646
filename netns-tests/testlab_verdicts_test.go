package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A lab passes only what its file's author would pass.
func TestLabVerdicts(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "ping", "pkill", "bash")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	o.write("passes", "#!/bin/sh\n")
	o.write("fails", "#!/bin/sh\nexit 1\n")
	const (
		strict    = "on-crash: fail\n"
		server    = "nodes: {a: {command: 'touch /run/up; exec sleep 100', ready: test -e /run/up}}\n"
		untilExit = "until weave lab status | grep -q exited; do sleep 0.1; done"
	)
	for _, c := range []struct {
		name, file string
		code       int
		says       string
	}{
		{"no partition", "nodes: 1\ntest: ! ping -c1 n1", 1, ""},
		{"a partition", "nodes: 1\nfaults: [cut n1 tester]\ntest: ! ping -c1 -W0.1 n1", 0, ""},
		{"not ready", "nodes: {a: {command: sleep 100, ready: ! true, timeout: 300ms}}\ntest: ./passes", 1, `a is not ready after 300ms: "! true"`},
		{"two scripts", "nodes: 1\ntest:\n  - ./passes\n  - ./fails", 1, "lab.yaml: line 3: a list is one program"},
		{"two lines", "nodes: 1\ntest:\n  ./passes\n  ./fails", 1, "lab.yaml: line 4: YAML joins"},
		{"an ignored negation", "nodes: 1\ntest: |\n  ! ./passes\n  ./passes", 0, "WARNING: lab.yaml: line 3: the script goes on"},
		{"a crash", "nodes: {a: {command: exit 3}}\ntest: " + untilExit, 0, `add the line "on-crash: fail"`},
		{"a crash that fails", strict + "nodes: {a: {command: exit 3}}\ntest: " + untilExit, 1, "the lab has failed: a exited with code 3"},
		{"a crash while it gets ready", strict + "nodes: {a: {command: exit 3, ready: 'true'}}\ntest: " + untilExit, 1, "a exited with code 3"},
		{"a crash at the last moment", strict + server + "test: until pkill -KILL -xf 'sleep 100'; do :; done", 1, "a exited with code 137"},
		{
			"a crash in recovery", strict + "nodes: {a: {command: 'mkdir /run/once; touch /run/up; sleep 100', ready: rm /run/up}}\n" +
				"test: weave lab restart a --no-wait; " + untilExit, 1, "the lab has failed: a exited with code 1",
		},
		{
			"a crash in a reload", strict + `nodes: {a: {command: 'trap "exit 3" HUP; echo >/run/up; while :; do sleep 1 || :; done', ready: test -e /run/up}}` +
				"\ntest: weave lab kill a --signal HUP; " + untilExit, 1, "the lab has failed: a exited with code 3",
		},
		{"bash", "nodes: 1\ntest: |\n  #!/usr/bin/env bash\n  if [[ 1 != 2 ]]; then (exit 5); fi\n  true", 5, ""},
		{"options of a shell", "nodes: 1\ntest: |\n  #!/usr/bin/env -S bash -o pipefail\n  (exit 5) | cat\n  true", 5, ""},
		{"faults", strict + server + "test: weave lab restart a --signal TERM; weave lab kill a", 0, ""},
		{"a stopped test", "nodes: 1\ntest: trap 'exit 0' TERM; weave lab stop & wait", 143, "stopped before its command had ended"},
	} {
		o.write("lab.yaml", c.file)
		if r := o.try("weave lab --file lab.yaml"); r.RC != c.code || !strings.Contains(r.Stderr, c.says) || c.says == "" && r.Stderr != "" {
			t.Errorf("%s: want code %d and %q: %v", c.name, c.code, c.says, r)
		}
	}
}

// A lab that fails prints the end of each log. --logs keeps them without the data, and --dir says when it reuses that.
func TestLabAfterFailure(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	o.write("lab.yaml", `nodes:
  a,b:
    command: seq 100; echo run >>$WEAVE_LAB_DATA/runs; echo $WEAVE_LAB_NODE $(cat $WEAVE_LAB_DATA/runs); touch /run/up; sleep 100
    ready: test -e /run/up`)
	r := o.try("weave lab --file lab.yaml -- false")
	bad(t, r, "The log of a ends with:\n  87\n")
	bad(t, r, "  a run\nThe log of b ends with:\n")
	bad(t, r, "  b run\nweave lab: --logs DIR keeps the whole logs and the timeline\nweave lab: the test exited with code 1\n")
	const passes = "weave lab --file lab.yaml $keep -- true 2>&1; "
	o.prints("keep='--logs logs'; "+passes+passes+"ls logs; tail -1 logs/a.log", "a.log\nb.log\ntimeline.txt\na run")
	o.prints("keep='--dir out --logs logs'; "+passes+passes+"ls out; tail -1 logs/a.log",
		"weave lab: reusing the data of a,b from an earlier lab. To start afresh, remove out/data, or use --logs instead of --dir\ndata\na run run")

	o.write("lab.yaml", `nodes:
  a: {command: echo the cause; touch said; sleep 100}
  b: {command: until test -e said; do sleep 0.1; done; echo the effect; exit 1, ready: "false"}`)
	r = o.try("weave lab --file lab.yaml -- true")
	if bad(t, r, "The log of a ends with:\n  the cause"); strings.Count(r.Stderr, "the effect") != 1 {
		t.Error(r)
	}
}

// logs --follow prints lines until stop ends the lab. stop returns the verdict once the lab's name and ports are free.
func TestLabFollowAndStop(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	asRootAndUser(t, 1, func(t *testing.T, o operator, _ *lab.Lab) {
		o.write("lab.yaml", `on-crash: fail
nodes: {a: {command: 'echo first; read code <go; echo second; printf last; exit $code', ports: ["8080:80"]}}`)
		o.does("mkfifo go")
		for code, input := range []string{"0", "3"} {
			l := o.start("exec weave lab --file lab.yaml --name l --json")
			l.line()
			follower := o.start("exec weave lab logs -f a")
			expect := func(want string) {
				if got := follower.line(); !strings.HasSuffix(got, " a "+want) {
					t.Errorf("got %q, want %s", got, want)
				}
			}
			expect("first")
			o.does("echo " + input + " >go")
			expect("second")
			expect("last")
			if r := o.try("weave lab stop; code=$?; weave lab --name l --publish 8080:n1:80 -- echo free; exit $code"); r.RC != code || r.Stdout != "free\n" {
				t.Error(r)
			}
			if r := l.wait(); r.RC != code || good(t, follower.wait()) != "" {
				t.Error(r)
			}
		}
		bad(t, o.try("weave lab stop"), "no lab is running")

		o.write("lab.yaml", `nodes: {a: {command: sleep 100, ready: "false"}}`)
		for _, start := range []string{"--file lab.yaml", `-- sh -c 'trap "" TERM HUP; sleep 100'`} {
			l := o.start("exec weave lab " + start)
			o.until("weave lab status")
			o.does("weave lab stop")
			if r := l.wait(); r.RC != 143 {
				t.Error(r)
			}
		}
	})
}
