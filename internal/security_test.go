package internal

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/skip"
)

var (
	testName   = regexp.MustCompile(`(?m)^func (Test\w+)`)
	heldBy     = regexp.MustCompile(`<!-- (Test\w+(?:, Test\w+)*) -->$`)
	unheldPart = "## What weave does not protect from" // the claims end at this heading
)

// Each claim of docs/reference/security.md ends with a comment that names the tests for it.
func TestSecurityClaimsAreTested(t *testing.T) {
	skip.UnderRace(t)
	page, err := os.ReadFile("../docs/reference/security.md")
	if err != nil {
		t.Fatal(err)
	}
	text, _, found := strings.Cut(string(page), unheldPart)
	if !found {
		t.Errorf("%q is missing", unheldPart)
	}
	there := testsOfTheTree(t)
	for _, claim := range strings.Split(text, "\n- ")[1:] {
		claim, _, _ = strings.Cut(claim, "\n\n")
		names := heldBy.FindStringSubmatch(strings.TrimSpace(claim))
		if names == nil {
			t.Errorf("no test is named for %q", claim)
			continue
		}
		for _, name := range strings.Split(names[1], ", ") {
			if !there[name] {
				t.Errorf("%s does not exist, but is named for %q", name, claim)
			}
		}
	}
}

func testsOfTheTree(t *testing.T) map[string]bool {
	t.Helper()
	out := map[string]bool{}
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		code, err := os.ReadFile(path)
		for _, found := range testName.FindAllStringSubmatch(string(code), -1) {
			out[found[1]] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
