package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/node/config"
)

func TestLargePolicyNamesItsLimit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policy")
	for _, size := range []int{config.MaxPolicy, config.MaxPolicy + 1, maxPolicyFile, maxPolicyFile + 1} {
		if err := os.WriteFile(file, []byte(strings.Repeat("#", size)), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := readPolicy(file)
		if tooLarge := size > config.MaxPolicy; tooLarge != (err != nil) || tooLarge && !strings.Contains(err.Error(), "192 KiB") {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
