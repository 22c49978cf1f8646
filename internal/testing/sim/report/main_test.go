package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Writing the manual's page replaces the one table under "Size", and leaves the other sections alone.
func TestWritePage(t *testing.T) {
	old, err := os.ReadFile("../../../../docs/reference/benchmarks.md")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "benchmarks.md")
	if err := os.WriteFile(path, old, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := run("10", 1, path); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	sections := strings.Split(string(page), "\n## ")
	changed := slices.DeleteFunc(sections, func(s string) bool { return strings.Contains(string(old), s) })
	if len(changed) != 1 || !strings.HasPrefix(changed[0], "Size\n") {
		t.Fatalf("changed the sections %q; want only Size", changed)
	}
	const row = "| peers | 10 |\n"
	if strings.Count(changed[0], "\n|---|") != 1 || !strings.Contains(changed[0], row) {
		t.Errorf("want one table, with the row %q; got\n%s", row, changed[0])
	}
}
