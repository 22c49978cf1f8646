package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// line makes one event as go test -json writes it.
func line(action, pkg, test, output string) string {
	return `{"Action":"` + action + `","Package":"` + pkg + `","Test":"` + test + `","Output":"` + output + `"}` + "\n"
}

// example is a run of go test with its expected summary.
type example struct {
	strict bool
	exit   error // of the first run
	in     string
	again  string   // the events of a second run
	want   []string // in the output
	last   string
	ok     bool
}

func TestSummary(t *testing.T) {
	const pkg = "weave/x"
	ended := line("output", pkg, "", "FAIL\\n") + line("fail", pkg, "", "")
	one, two := line("run", pkg, "TestA/one", "")+line("pass", pkg, "TestA/one", ""), line("run", pkg, "TestA/two", "")
	fails := one + two + line("output", pkg, "TestA/two", "broken") + line("fail", pkg, "TestA/two", "") + line("fail", pkg, "TestA", "")
	passes := one + two + line("pass", pkg, "TestA/two", "") + line("pass", pkg, "TestA", "") + line("pass", pkg, "", "")
	for name, c := range map[string]example{
		"passes": {
			in:   line("run", pkg, "TestA", "") + line("pass", pkg, "TestA", "") + line("pass", pkg, "", ""),
			last: "1 passed, 0 failed, 0 skipped", ok: true,
		},
		"subtests stand for their parent": {
			in:   fails + ended,
			want: []string{"FAIL  a: weave/x TestA/two", "      broken"},
			last: "1 passed, 1 failed, 0 skipped",
		},
		"failures are repeated at the end, without the daemons' logs": {
			in:   line("output", pkg, "TestA/two", "time=1 level=INFO msg=noise\\n") + fails + ended,
			want: []string{"\nFailed:\n      FAIL  a: weave/x TestA/two (0.00s)\n            broken\n\n0 flaky\n1 passed"},
			last: "1 passed, 1 failed, 0 skipped",
		},
		"the parent of a failed subtest shows its logs": {
			in:   line("output", pkg, "TestA", "end of host1's log\\n") + fails + ended,
			want: []string{"end of host1's log"},
			last: "1 passed, 1 failed, 0 skipped",
		},
		"a skip shows its reason": {
			in:   line("run", pkg, "TestA", "") + line("output", pkg, "TestA", "    a_test.go:5: no tun\\n") + line("skip", pkg, "TestA", ""),
			want: []string{"weave/x TestA: a_test.go:5: no tun"},
			last: "0 passed, 0 failed, 1 skipped", ok: true,
		},
		"skips with one reason share a line": {
			in: line("output", pkg, "TestA", "a_test.go:5: no tun") + line("skip", pkg, "TestA", "") +
				line("output", pkg, "TestB", "b_test.go:9: no tun") + line("skip", pkg, "TestB", ""),
			want: []string{"TestA: a_test.go:5: no tun (and 1 more)\n\n"},
			last: "0 passed, 0 failed, 2 skipped", ok: true,
		},
		"a skip where none is allowed": {
			strict: true,
			in:     line("run", pkg, "TestA", "") + line("skip", pkg, "TestA", "") + line("pass", pkg, "", ""),
			last:   "0 passed, 1 failed, 0 skipped",
		},
		"a package that does not compile": {
			in: `{"ImportPath":"weave/x [weave/x.test]","Action":"build-output","Output":"x.go:1: no\n"}` + "\n" +
				`{"Action":"fail","Package":"weave/x","FailedBuild":"weave/x [weave/x.test]"}` + "\n",
			want: []string{"x.go:1: no"},
			last: "0 passed, 1 failed, 0 skipped",
		},
		"a package that ran out of time": {
			in: line("run", pkg, "TestA", "") + line("output", pkg, "TestA", "waiting\\n") +
				line("output", pkg, "", "panic: test timed out\\n") + line("fail", pkg, "", ""),
			want: []string{"panic: test timed out", "unfinished: TestA", "waiting"},
			last: "0 passed, 1 failed, 0 skipped",
		},
		"events that break off": {
			in:   line("start", pkg, "", "") + line("pass", pkg, "TestA", "") + line("output", pkg, "TestB", "waiting\\n"),
			want: []string{"unfinished: TestB"},
			last: "1 passed, 1 failed, 0 skipped",
		},
		"a flaky test": {
			in: fails + ended, again: passes,
			want: []string{"then passed alone):\n      FAIL  a: weave/x TestA/two (0.00s)\n            broken", "\n1 flaky\n"},
			last: "2 passed, 0 failed, 0 skipped", ok: true,
		},
		"a test that fails twice": {in: fails + ended, again: fails + ended, last: "1 passed, 1 failed, 0 skipped"},
		"a test that is skipped the second time": {
			in: fails + ended, again: strings.Replace(passes, line("pass", pkg, "TestA/two", ""), line("skip", pkg, "TestA/two", ""), 1),
			last: "1 passed, 1 failed, 0 skipped",
		},
		"a panic that kept other tests from running": {
			in: fails + line("output", pkg, "", "FAIL\\tweave/x\\t0.1s\\n") + line("fail", pkg, "", ""), again: passes,
			last: "2 passed, 1 failed, 0 skipped",
		},
		"a race in a daemon gets no second run": {
			in: line("output", pkg, "TestA/two", "weave.log: WARNING: DATA RACE\\n") + fails + ended, again: passes,
			last: "1 passed, 1 failed, 0 skipped",
		},
		"nor does a race in the test": {
			in: line("output", pkg, "TestA/two", "race detected during execution of test\\n") + fails + ended, again: passes,
			last: "1 passed, 1 failed, 0 skipped",
		},
		"nor a panic that the parent of a failed subtest finds": {
			in: line("output", pkg, "TestA", "weave.log: panic: planted\\n") + fails + ended, again: passes,
			want: []string{"panic: planted"},
			last: "1 passed, 2 failed, 0 skipped",
		},
		"a fatal error outside the tests": {
			in: line("output", pkg, "", "fatal error: planted\\n") + fails + ended, again: passes,
			last: "2 passed, 1 failed, 0 skipped",
		},
		"a test of another area is not counted": {
			strict: true,
			in:     line("output", pkg, "TestB", "b_test.go:5: runs in another area: docker\\n") + line("skip", pkg, "TestB", "") + passes,
			last:   "2 passed, 0 failed, 0 skipped", ok: true,
		},
		"a skip after subtests have passed": {
			in:   one + line("skip", pkg, "TestA", "") + line("pass", pkg, "", ""),
			last: "1 passed, 0 failed, 1 skipped", ok: true,
		},
		"a program that fails without a failed test": {
			in: passes, exit: errors.New("exit status 3"),
			want: []string{"FAIL  a: exit status 3"},
			last: "2 passed, 1 failed, 0 skipped",
		},
		"nothing": {last: "0 passed, 1 failed, 0 skipped"},
	} {
		t.Run(name, c.check)
	}
}

func (c example) check(t *testing.T) {
	var out strings.Builder
	s := newSummary(&out, c.strict)
	feed := func(s *summary, events string, exit error) {
		_, _ = io.WriteString(&eventWriter{s: s, area: "a"}, events)
		s.endArea("a", exit, 0, 0)
	}
	feed(s, c.in, c.exit)
	s.retry(func(second *summary, k key) {
		if k.Test != "TestA" {
			t.Errorf("%v runs again", k)
		}
		feed(second, c.again, nil)
	})
	if ok := s.finish(); ok != c.ok {
		t.Errorf("ok = %v", ok)
	}
	lines := strings.Split(strings.TrimRight(out.String(), "\n"), "\n")
	if got := lines[len(lines)-1]; got != c.last {
		t.Errorf("last line %q, want %q", got, c.last)
	}
	for _, w := range c.want {
		if !strings.Contains(out.String(), w) {
			t.Errorf("%q is missing in:\n%s", w, out.String())
		}
	}
}

// Every area runs, and a failed test runs again in its own area. Areas that a signal keeps from running count as failed.
func TestRunAll(t *testing.T) {
	program := filepath.Join(t.TempDir(), "suite")
	const script = `#!/bin/sh
action=pass
[ "$*" != b ] || action=fail
echo '{"Action":"'$action'","Package":"p","Test":"TestA"}'
[ "$*" = "b p TestA" ] || [ $# = 1 ]
`
	if err := os.WriteFile(program, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for ctx, want := range map[context.Context]string{
		t.Context(): "1 flaky\n3 passed, 0 failed, 0 skipped\n",
		ended:       "0 flaky\n0 passed, 3 failed, 0 skipped\n",
	} {
		var out strings.Builder
		s := newSummary(&out, true)
		s.runAll(ctx, program, 2, []string{"a b", "c"})
		if s.finish(); !strings.HasSuffix(out.String(), want) {
			t.Errorf("want the end %q in:\n%s", want, &out)
		}
	}
}
