package main

import (
	"io"
	"strings"
	"testing"
)

// line makes one event as go test -json writes it.
func line(action, pkg, test, output string) string {
	return `{"Action":"` + action + `","Package":"` + pkg + `","Test":"` + test + `","Output":"` + output + `"}` + "\n"
}

// example is a run of go test with its expected summary.
type example struct {
	strict string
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
			want: []string{"FAIL  weave/x TestA/two", "      broken"},
			last: "1 passed, 1 failed, 0 skipped",
		},
		"failures are repeated at the end, without the daemons' logs": {
			in:   line("output", pkg, "TestA/two", "time=1 level=INFO msg=noise\\n") + fails + ended,
			want: []string{"\nFailed:\n      FAIL  weave/x TestA/two (0.00s)\n            broken\n\n1 passed"},
			last: "1 passed, 1 failed, 0 skipped",
		},
		"a skip shows its reason": {
			in:   line("run", pkg, "TestA", "") + line("output", pkg, "TestA", "    a_test.go:5: no tun\\n") + line("skip", pkg, "TestA", ""),
			want: []string{"weave/x TestA: a_test.go:5: no tun"},
			last: "0 passed, 0 failed, 1 skipped", ok: true,
		},
		"a skip where none is allowed": {
			strict: "weave/other,weave/x",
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
			want: []string{"then passed alone):\n      FAIL  weave/x TestA/two (0.00s)\n            broken"},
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
		"nothing": {last: "0 passed, 1 failed, 0 skipped"},
	} {
		t.Run(name, c.check)
	}
}

func (c example) check(t *testing.T) {
	var out strings.Builder
	s := newSummary(&out, c.strict)
	s.read(strings.NewReader(c.in))
	s.retry(func(k key) io.Reader {
		if k.Test != "TestA" {
			t.Errorf("%v runs again", k)
		}
		return strings.NewReader(c.again)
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
