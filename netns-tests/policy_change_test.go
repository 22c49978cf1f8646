package netnstests

import (
	"os"
	"path/filepath"
	"testing"
)

// policyFile returns the path of a new file with a policy.
func policyFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "policy")
	must(t, os.WriteFile(file, []byte(text), 0o644))
	return file
}
