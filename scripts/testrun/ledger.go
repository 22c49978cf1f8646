package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"weave.example/weave/internal/testing/skip"
)

// A sighting is a line of the ledger. It records that an area ran a test, or left it to another area.
type sighting struct {
	Package  string
	Test     string
	Ran      bool
	Original string `json:",omitempty"` // the test of the same package that this one repeats
}

// sight returns the sighting of a test that has ended with an event, after it printed output.
func sight(e event, output string) sighting {
	_, rest, _ := strings.Cut(output, skip.Repeats)
	original, _, _ := strings.Cut(rest, "\n")
	return sighting{Package: e.Package, Test: e.Test, Ran: e.Action != "skip", Original: strings.TrimSpace(original)}
}

// audit checks that each test in a ledger ran, or repeats one that did. It lists the repeats and the faults, and reports whether there
// was no fault.
func audit(out io.Writer, ledger io.Reader) bool {
	tests := map[key]*sighting{}
	for lines := json.NewDecoder(ledger); lines.More(); {
		var s sighting
		if err := lines.Decode(&s); err != nil {
			fmt.Fprintln(out, "FAIL  read the ledger:", err)
			return false
		}
		sum := entry(tests, key{Package: s.Package, Test: s.Test})
		sum.Ran = sum.Ran || s.Ran
		if s.Original != "" {
			sum.Original = s.Original
		}
	}
	if len(tests) == 0 {
		fmt.Fprintln(out, "FAIL  the ledger is empty")
		return false
	}
	ok := true
	for _, k := range slices.SortedFunc(maps.Keys(tests), key.compare) {
		test := tests[k]
		original := tests[key{Package: k.Package, Test: test.Original}]
		switch {
		case test.Ran:
		case test.Original == "":
			fmt.Fprintf(out, "FAIL  %s %s did not run: give it an area of the gate, or name its original with area.Repeats\n", k.Package, k.Test)
			ok = false
		case original == nil || !original.Ran:
			fmt.Fprintf(out, "FAIL  %s %s repeats %s, which did not run: name a test of the gate\n", k.Package, k.Test, test.Original)
			ok = false
		default:
			fmt.Fprintf(out, "ok    %s repeats %s\n", k.Test, test.Original)
		}
	}
	return ok
}
