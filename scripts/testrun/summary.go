package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// maxRetries is the largest number of failed tests that are run again. More failures are unlikely to be flaky, and would take too long.
const maxRetries = 10

// briefLines is how much of each failure the closing list repeats.
const briefLines = 12

// longest is how many of the longest tests the summary lists.
const longest = 20

// key names a test. Test is empty for the package itself, and Package too for the area.
type key struct{ Area, Package, Test string }

func (k key) String() string { return strings.TrimSpace(k.Area + ": " + k.Package + " " + k.Test) }

// pkg returns the package that k is part of.
func (k key) pkg() key { return key{k.Area, k.Package, ""} }

// parent returns the test or the package directly above k.
func (k key) parent() key {
	k.Test = k.Test[:max(0, strings.LastIndexByte(k.Test, '/'))]
	return k
}

// top returns the top-level test that k is part of.
func (k key) top() key {
	k.Test, _, _ = strings.Cut(k.Test, "/")
	return k
}

func (k key) compare(o key) int {
	return cmp.Or(cmp.Compare(k.Area, o.Area), cmp.Compare(k.Package, o.Package), cmp.Compare(k.Test, o.Test))
}

// result is the outcome of a top-level test with its subtests, or of a package itself.
type result struct {
	passed   int
	failures []string // what each printed
	skips    []string // with their reasons
	flaky    []string // for each test that passed its second run, the failures of the first
	crashed  bool     // its output shows a data race, a panic or a fatal error
	seconds  float64
}

// summary counts passed, failed and skipped tests from their events.
type summary struct {
	out    io.Writer
	strict bool      // a skip is a failure
	ledger io.Writer // gets a sighting for each test that ends

	mu      sync.Mutex               // guards the fields below while events are read
	output  map[key]*strings.Builder // of tests and packages that have not ended
	builds  map[string]*strings.Builder
	parent  map[key]bool // has subtests
	failed  map[key]bool // the test or one of its subtests failed
	results map[key]*result
	times   []string // a line for each area
}

func newSummary(out io.Writer, strict bool) *summary {
	return &summary{
		out: out, strict: strict, ledger: io.Discard,
		output: map[key]*strings.Builder{}, builds: map[string]*strings.Builder{},
		parent: map[key]bool{}, failed: map[key]bool{}, results: map[key]*result{},
	}
}

func (s *summary) add(e event) {
	k := key{e.Area, e.Package, e.Test}
	switch e.Action {
	case "build-output":
		entry(s.builds, e.ImportPath).WriteString(e.Output)
	case "start":
		entry(s.output, k)
	case "run":
		s.parent[k.parent()] = true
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
	r, said := entry(s.results, k.top()), entry(s.output, k).String()
	r.seconds = max(r.seconds, e.Elapsed)
	if k.Test == "" {
		s.endPackage(k, e)
		return
	}
	if err := json.NewEncoder(s.ledger).Encode(sight(e, said)); err != nil {
		s.report(k.pkg(), fmt.Sprintf("FAIL  write the ledger: %v\n", err))
	}
	switch {
	case e.Action == "fail":
		s.fail(k, e)
	case e.Action == "skip" && strings.Contains(said, skip.Elsewhere):
	case e.Action == "pass" && s.parent[k]: // counted as its subtests
	case e.Action == "pass":
		r.passed++
	case s.strict:
		fmt.Fprintf(s.out, "a skipped test is a failure here:\n")
		s.fail(k, e)
	default:
		r.skips = append(r.skips, fmt.Sprintf("%v: %s", k, reason(said)))
	}
}

func (s *summary) fail(k key, e event) {
	below := s.failed[k]
	for above := k; above.Test != ""; above = above.parent() {
		s.failed[above] = true
	}
	s.failed[k.pkg()] = true
	said := entry(s.output, k).String()
	// Package testing blames a test in these words for a race that it has printed elsewhere.
	crashed := len(lab.Crashes(said)) > 0 || strings.Contains(said, "race detected during execution of test")
	if crashed {
		entry(s.results, k.top()).crashed = true
	}
	if below && !crashed { // counted already, but a parent has the daemons' logs
		fmt.Fprint(s.out, indent(said))
		return
	}
	s.report(k, fmt.Sprintf("FAIL  %v (%.2fs)\n%s", k, e.Elapsed, indent(said)))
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
		fmt.Fprintf(s.out, "ok    %v (%.1fs)\n", k, e.Elapsed)
	case e.Action == "fail" && s.failed[k] && complete && len(lab.Crashes(said)) == 0:
		fmt.Fprintf(s.out, "FAIL  %v (%.1fs)\n", k, e.Elapsed)
	case e.Action == "fail":
		s.report(k, fmt.Sprintf("FAIL  %v\n%s%s%s", k, indent(entry(s.builds, e.FailedBuild).String()), indent(said), s.unfinished(k)))
	}
}

// unfinished returns the output of a package's tests that were cut off, for example by a panic or a timeout.
func (s *summary) unfinished(pkg key) (text string) {
	for k, b := range s.output {
		if k.pkg() == pkg && k.Test != "" {
			text += fmt.Sprintf("      unfinished: %s\n%s", k.Test, indent(b.String()))
		}
	}
	return text
}

// endArea fails the packages of an area whose events ended early. It fails the area if it has no result, or if no failure explains err,
// the error of its program.
func (s *summary) endArea(name string, err error, wall, processor time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.output {
		if k.Area == name && k.Test == "" {
			s.add(event{Area: name, Action: "fail", Package: k.Package})
		}
	}
	switch r, k := s.total(name), (key{Area: name}); {
	case len(r.failures) > 0:
	case err != nil:
		s.report(k, fmt.Sprintf("FAIL  %v %v\n", k, err))
	case r.passed+len(r.skips) == 0:
		s.report(k, fmt.Sprintf("FAIL  %v no test ran\n", k))
	}
	line := fmt.Sprintf("%-9s %5.0f s, %5.0f s of processor time", name, wall.Seconds(), processor.Seconds())
	s.times = append(s.times, line)
	fmt.Fprintln(s.out, "done ", line)
}

func (s *summary) keys() []key { return slices.SortedFunc(maps.Keys(s.results), key.compare) }

// total adds up the results of an area, or all if its name is empty.
func (s *summary) total(name string) (all result) {
	for _, k := range s.keys() {
		if r := s.results[k]; name == "" || name == k.Area {
			all.passed += r.passed
			all.failures = append(all.failures, r.failures...)
			all.skips = append(all.skips, r.skips...)
			all.flaky = append(all.flaky, r.flaky...)
		}
	}
	return all
}

// retry runs each failed top-level test of Go once more, unless it crashed. If it passes, the new result replaces the first.
func (s *summary) retry(run func(second *summary, k key)) {
	failed := slices.DeleteFunc(s.keys(), func(k key) bool {
		return !strings.HasPrefix(k.Test, "Test") || len(s.results[k].failures) == 0 || s.results[k].crashed
	})
	if len(failed) > maxRetries {
		return
	}
	for _, k := range failed {
		fmt.Fprintf(s.out, "\nOnce more, alone: %v\n", k)
		second, first := newSummary(s.out, s.strict), s.results[k]
		second.ledger = s.ledger
		run(second, k)
		// A skip instead of the failure does not count as a pass.
		if r := second.total(""); r.passed > 0 && r.passed >= first.passed && len(r.failures) == 0 && len(r.skips) <= len(first.skips) {
			r.flaky = []string{strings.Join(first.failures, "")}
			s.results[k] = &r
		}
	}
}

// finish prints the lists and the closing line, and reports whether nothing failed.
func (s *summary) finish() bool {
	all := s.total("")
	s.printTimes()
	if len(all.flaky) > 0 {
		fmt.Fprint(s.out, "\nFlaky (failed as shown here, then passed alone):\n", indent(strings.Join(all.flaky, "")))
	}
	if len(all.skips) > 0 {
		fmt.Fprint(s.out, "\nSkipped:\n  ", strings.Join(byReason(all.skips), "\n  "), "\n")
	}
	failed := len(all.failures)
	if failed > 0 {
		fmt.Fprint(s.out, "\nFailed:\n")
	}
	for _, text := range all.failures {
		fmt.Fprint(s.out, indent(brief(text)))
	}
	fmt.Fprintf(s.out, "\n%d flaky\n%d passed, %d failed, %d skipped\n", len(all.flaky), all.passed, failed, len(all.skips))
	return failed == 0
}

func (s *summary) printTimes() {
	tests := slices.DeleteFunc(s.keys(), func(k key) bool { return k.Test == "" })
	slices.SortStableFunc(tests, func(a, b key) int { return cmp.Compare(s.results[b].seconds, s.results[a].seconds) })
	fmt.Fprint(s.out, "\nLongest tests:\n")
	for _, k := range tests[:min(len(tests), longest)] {
		fmt.Fprintf(s.out, "  %4.0f s  %v\n", s.results[k].seconds, k)
	}
	fmt.Fprint(s.out, "\nAreas:\n  ", strings.Join(s.times, "\n  "), "\n")
}

// beforeReason matches the test and the position with which a skip's line begins.
var beforeReason = regexp.MustCompile(`^.*\.go:\d+: `)

// byReason keeps the first skip with each reason, and counts the others.
func byReason(skips []string) []string {
	var first []string
	count := map[string]int{}
	for _, line := range skips {
		why := beforeReason.ReplaceAllString(line, "")
		if count[why] == 0 {
			first = append(first, line)
		}
		count[why]++
	}
	for i, line := range first {
		if n := count[beforeReason.ReplaceAllString(line, "")]; n > 1 {
			first[i] += fmt.Sprintf(" (and %d more)", n-1)
		}
	}
	return first
}

// brief shortens a failure to its first lines, without the daemons' logs, so that the end of a long log still says what failed.
func brief(failure string) string {
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(failure)), func(line string) bool { return strings.Contains(line, " level=") })
	return strings.Join(lines[:min(len(lines), briefLines)], "")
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
