package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/node/config"
)

func TestReadPolicy(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policy")
	for raw, want := range map[string]string{
		"default deny\r\n": "default deny\n", "\xff\xfed\x00e\x00n\x00y\x00": "deny",
	} {
		if err := os.WriteFile(file, []byte(raw), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readPolicy(t.Context(), file); got != want || err != nil {
			t.Errorf("%q: %q, %v", raw, got, err)
		}
	}
	if err := os.WriteFile(file, []byte("# B\xfcro\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readPolicy(t.Context(), file); err == nil || !strings.Contains(err.Error(), file+": line 1 is not in UTF-8") {
		t.Errorf("another encoding: %v", err)
	}
}

func TestLargePolicyNamesItsLimit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policy")
	for _, size := range []int{config.MaxPolicy, config.MaxPolicy + 1, maxPolicyFile, maxPolicyFile + 1} {
		if err := os.WriteFile(file, []byte(strings.Repeat("#", size)), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := readPolicy(t.Context(), file)
		if tooLarge := size > config.MaxPolicy; tooLarge != (err != nil) || tooLarge && !strings.Contains(err.Error(), "192 KiB") {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
