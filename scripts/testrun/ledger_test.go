package main

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/skip"
)

func TestAudit(t *testing.T) {
	ran := func(test string) string { return line("pass", "p", test, "") }
	left := func(test string) string {
		return line("output", "p", test, "a_test.go:6: "+skip.Elsewhere+` further\n`) + line("skip", "p", test, "")
	}
	repeat := func(test, original string) string {
		return line("output", "p", test, "a_test.go:5: "+skip.Repeats+" "+original+`\n`) + left(test)
	}
	const orphan = "TestB repeats TestA, which did not run"
	for _, c := range []struct {
		name, events, want string
		ok                 bool
	}{
		{"another area runs the test", left("TestA") + ran("TestA") + left("TestA"), "", true},
		{"no area runs the test", left("TestA") + ran("TestB"), "TestA did not run", false},
		{"no area runs a subtest", left("TestA/x") + ran("TestA"), "TestA/x did not run", false},
		{"the original runs", repeat("TestB", "TestA/x") + ran("TestA/x"), "ok    TestB repeats TestA/x\n", true},
		{"the original is gone", repeat("TestB", "TestA"), orphan, false},
		{"the original is skipped", repeat("TestB", "TestA") + line("skip", "p", "TestA", ""), orphan, false},
		{"the original is a repeat", repeat("TestB", "TestA") + repeat("TestA", "TestC") + ran("TestC"), orphan, false},
		{"the original is in another package", repeat("TestB", "TestA") + line("pass", "q", "TestA", ""), orphan, false},
		{"nothing ran", "", "the ledger is empty", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var ledger, out bytes.Buffer
			s := newSummary(io.Discard, false)
			s.ledger = &ledger
			if _, err := io.WriteString(&eventWriter{s: s, area: "a"}, c.events); err != nil {
				t.Fatal(err)
			}
			if ok := audit(&out, &ledger); ok != c.ok || !strings.Contains(out.String(), c.want) {
				t.Errorf("audit = %v with %q, want %v with %q", ok, &out, c.ok, c.want)
			}
		})
	}
}
