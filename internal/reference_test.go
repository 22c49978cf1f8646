package internal

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The reference lists every variable and metric in the code, the routes for users, and nothing that the code lacks.
func TestReferenceIsComplete(t *testing.T) {
	// These variables are internal: weave passes them to its own processes and to the shim.
	private := []string{
		"WEAVE_INSTANCE", "WEAVE_LAUNCH_ROLE", "WEAVE_LAUNCH_CONFIG", "WEAVE_LAUNCH_UNMARKED", "WEAVE_EXEC", "WEAVE_PLUGIN_FD", "WEAVE_SANDBOX",
		"WEAVE_NETAVARK_CALL",
	}
	for _, kind := range []struct {
		what, dir, page string
		code, listed    *regexp.Regexp
	}{
		{"route", "api", "http.md", regexp.MustCompile(`"([A-Z]{3,6} /[a-z][^"]*[^"/])"`), regexp.MustCompile("`([A-Z]+ /[^`]*)`")},
		{"variable", "..", "host.md", regexp.MustCompile(`"\$?(WEAVE_[A-Z_]+)=?1?"`), regexp.MustCompile("`(WEAVE_[A-Z_]+)`")},
		{"metric", "node", "metrics.md", regexp.MustCompile(`"(weave_[a-z_]+)"`), regexp.MustCompile("(?m)^\\| `(weave_[a-z_]+)`")},
	} {
		text, err := os.ReadFile("../docs/reference/" + kind.page)
		if err != nil {
			t.Fatal(err)
		}
		have, listed := inCode(t, kind.dir, kind.code), map[string]bool{}
		for _, m := range kind.listed.FindAllStringSubmatch(string(text), -1) {
			listed[m[1]] = true
			if !have[m[1]] {
				t.Errorf("the %s %s is listed, and not in the code", kind.what, m[1])
			}
		}
		for name := range have {
			if kind.what != "route" && !listed[name] && !slices.Contains(private, name) {
				t.Errorf("the %s %s is not listed in %s", kind.what, name, kind.page)
			}
		}
	}
}

// inCode returns the pattern's first submatches in the Go files below dir. It skips tests and developer tools.
func inCode(t *testing.T, dir string, pattern *regexp.Regexp) map[string]bool {
	t.Helper()
	out := map[string]bool{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && slices.Contains([]string{"netns-tests", "bench", "scripts", "enginetest", "skip", ".git"}, d.Name()) {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		code, err := os.ReadFile(path)
		for _, m := range pattern.FindAllStringSubmatch(string(code), -1) {
			out[m[1]] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
