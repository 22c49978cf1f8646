package tun

import (
	"fmt"
	"os"

	"weave.example/weave/internal/util/thread"
)

// inNamespace runs fn on a thread in the network namespace at path, or in the caller's if path is empty.
func inNamespace(path string, fn func() error) error {
	if path == "" {
		return fn()
	}
	target, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open network namespace: %w", err)
	}
	defer target.Close()
	return thread.InNetwork(target, fn)
}
