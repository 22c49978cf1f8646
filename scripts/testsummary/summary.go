package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
)

// maxRetries is the largest number of failed tests that are run again. More failures are unlikely to be flaky, and would take too long.
const maxRetries = 10

// briefLines is how much of each failure the closing list repeats.
const briefLines = 12

// key names a test; Test is empty for the package itself.
type key struct{ Package, Test string }

// top returns the top-level test that k is part of.
func (k key) top() key {
	k.Test, _, _ = strings.Cut(k.Test, "/")
	return k
}

func (k key) compare(o key) int {
	return cmp.Or(cmp.Compare(k.Package, o.Package), cmp.Compare(k.Test, o.Test))
}

// result is the outcome of a top-level test with its subtests, or of a package itself.
type result struct {
	passed   int
	failures []string // what each printed
	skips    []string // with their reasons
	flaky    []string // the failures of the first run, if the second one passed
}

// summary counts passed, failed and skipped tests from their events.
type summary struct {
	out    io.Writer
	strict string

	mu      sync.Mutex               // guards the fields below while events are read
	output  map[key]*strings.Builder // of tests and packages that have not ended
	builds  map[string]*strings.Builder
	parent  map[key]bool // has subtests
	failed  map[key]bool // the test or one of its subtests failed
	results map[key]*result
}

func newSummary(out io.Writer, strict string) *summary {
	return &summary{
		out: out, strict: strict,
		output: map[key]*strings.Builder{}, builds: map[string]*strings.Builder{},
		parent: map[key]bool{}, failed: map[key]bool{}, results: map[key]*result{},
	}
}

func (s *summary) add(e event) {
	k := key{e.Package, e.Test}
	switch e.Action {
	case "build-output":
		entry(s.builds, e.ImportPath).WriteString(e.Output)
	case "start":
		entry(s.output, k)
	case "run":
		if i := strings.LastIndexByte(e.Test, '/'); i >= 0 {
			s.parent[key{e.Package, e.Test[:i]}] = true
		}
	case "output":
		entry(s.output, k).WriteString(e.Output)
	case "pass", "fail", "skip":
		s.end(k, e)
		delete(s.output, k)
	}
}

// entry returns m[k], and allocates it first if it is missing.
func entry[K comparable, V any](m map[K]*V, k K) *V {
	if m[k] == nil {
		m[k] = new(V)
	}
	return m[k]
}

// end counts a test or package that has ended.
func (s *summary) end(k key, e event) {
	switch r := entry(s.results, k.top()); {
	case k.Test == "":
		s.endPackage(k, e)
	case e.Action == "fail":
		s.fail(k, e)
	case s.parent[k]: // counted as its subtests
	case e.Action == "pass":
		r.passed++
	case s.strict != "" && within(k.Package, s.strict):
		fmt.Fprintf(s.out, "a skipped test is a failure here:\n")
		s.fail(k, e)
	default:
		r.skips = append(r.skips, fmt.Sprintf("%s %s: %s", k.Package, k.Test, reason(entry(s.output, k).String())))
	}
}

func (s *summary) fail(k key, e event) {
	below := s.failed[k]
	for name := k.Test; ; {
		s.failed[key{k.Package, name}] = true
		i := strings.LastIndexByte(name, '/')
		if i < 0 {
			break
		}
		name = name[:i]
	}
	s.failed[key{k.Package, ""}] = true
	if !below { // otherwise counted and shown already
		s.report(k, fmt.Sprintf("FAIL  %s %s (%.2fs)\n%s", k.Package, k.Test, e.Elapsed, indent(entry(s.output, k).String())))
	}
}

// report counts and shows a failure.
func (s *summary) report(k key, text string) {
	r := entry(s.results, k.top())
	r.failures = append(r.failures, text)
	fmt.Fprint(s.out, text)
}

func (s *summary) endPackage(k key, e event) {
	said := entry(s.output, k).String()
	complete := slices.Contains(strings.Split(said, "\n"), "FAIL") // package testing prints this line after the last test
	switch {
	case e.Action == "pass":
		fmt.Fprintf(s.out, "ok    %s (%.1fs)\n", k.Package, e.Elapsed)
	case e.Action == "fail" && s.failed[k] && complete:
		fmt.Fprintf(s.out, "FAIL  %s (%.1fs)\n", k.Package, e.Elapsed)
	case e.Action == "fail":
		s.report(k, "FAIL  "+k.Package+"\n"+indent(entry(s.builds, e.FailedBuild).String())+indent(said)+s.unfinished(k.Package))
	}
}

// unfinished returns the output of a package's tests that were cut off, for example by a panic or a timeout.
func (s *summary) unfinished(pkg string) (text string) {
	for k, b := range s.output {
		if k.Package == pkg && k.Test != "" {
			text += fmt.Sprintf("      unfinished: %s\n%s", k.Test, indent(b.String()))
		}
	}
	return text
}

// total fails the packages whose events ended early, and adds up all results.
func (s *summary) total() (all result) {
	for k := range s.output {
		if k.Test == "" {
			s.add(event{Action: "fail", Package: k.Package})
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(s.results), key.compare) {
		r := s.results[k]
		all = result{all.passed + r.passed, append(all.failures, r.failures...), append(all.skips, r.skips...), append(all.flaky, r.flaky...)}
	}
	return all
}

// retry runs each failed top-level test once more. If it passes, the new result replaces the first.
func (s *summary) retry(run func(key) (events io.Reader)) {
	failed := slices.DeleteFunc(slices.SortedFunc(maps.Keys(s.results), key.compare), func(k key) bool {
		return k.Test == "" || len(s.results[k].failures) == 0
	})
	if len(failed) > maxRetries {
		return
	}
	for _, k := range failed {
		fmt.Fprintf(s.out, "\nOnce more, alone: %s %s\n", k.Package, k.Test)
		second, first := newSummary(s.out, s.strict), s.results[k]
		second.read(run(k))
		// A skip instead of the failure does not count as a pass.
		if r := second.total(); r.passed > first.passed && len(r.failures) == 0 && len(r.skips) <= len(first.skips) {
			r.flaky = first.failures
			s.results[k] = &r
		}
	}
}

// finish prints the lists and the closing line, and reports whether nothing failed.
func (s *summary) finish() bool {
	all := s.total()
	if len(all.flaky) > 0 {
		fmt.Fprint(s.out, "\nFlaky (failed as shown here, then passed alone):\n", indent(strings.Join(all.flaky, "")))
	}
	if len(all.skips) > 0 {
		fmt.Fprint(s.out, "\nSkipped:\n  ", strings.Join(all.skips, "\n  "), "\n")
	}
	failed := len(all.failures)
	if failed > 0 {
		fmt.Fprint(s.out, "\nFailed:\n")
	}
	for _, text := range all.failures {
		fmt.Fprint(s.out, indent(brief(text)))
	}
	if all.passed+failed+len(all.skips) == 0 {
		fmt.Fprintln(s.out, "no test ran")
		failed++
	}
	fmt.Fprintf(s.out, "\n%d passed, %d failed, %d skipped\n", all.passed, failed, len(all.skips))
	return failed == 0
}

// brief shortens a failure to its first lines, without the daemons' logs, so that the end of a long log still says what failed.
func brief(failure string) string {
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(failure)), func(line string) bool { return strings.Contains(line, " level=") })
	return strings.Join(lines[:min(len(lines), briefLines)], "")
}

// within reports whether pkg is one of the roots, separated by commas, or below it.
func within(pkg, roots string) bool {
	for root := range strings.SplitSeq(roots, ",") {
		if pkg == root || strings.HasPrefix(pkg, root+"/") {
			return true
		}
	}
	return false
}

// reason extracts the skip message from a test's output.
func reason(output string) string {
	var said []string
	for line := range strings.Lines(output) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "===") && !strings.HasPrefix(line, "---") {
			said = append(said, line)
		}
	}
	if len(said) == 0 {
		return "no reason given"
	}
	return strings.Join(said, " ")
}

func indent(s string) string {
	var b strings.Builder
	for line := range strings.Lines(s) {
		if !strings.HasPrefix(line, "=== ") {
			b.WriteString("      " + strings.TrimRight(line, "\n") + "\n")
		}
	}
	return b.String()
}
