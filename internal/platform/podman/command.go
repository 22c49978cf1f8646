package podman

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/util/fileutil"
)

const podmanTimeout = 30 * time.Second // for one command; a user's first one creates the storage

// runPodman runs a command of the local Podman, which needs no service, and returns its standard output.
func runPodman(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, podmanTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "podman", args...)
	cmd.Dir, cmd.WaitDelay = "/", time.Second
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { // these select a Podman on another machine
		return strings.HasPrefix(v, "CONTAINER_HOST=") || strings.HasPrefix(v, "CONTAINER_CONNECTION=")
	})
	out, err := cmd.Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		if ctx.Err() != nil {
			err = ctx.Err()
		} else if words := bytes.TrimSpace(fileutil.LastLines(failed.Stderr, 1)); len(words) > 0 {
			err = errors.New(strings.TrimPrefix(string(words), "Error: "))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("podman %s: %w", strings.Join(args[:min(len(args), 2)], " "), err)
	}
	return out, nil
}

// A podmanVersion is the major and minor version of Podman.
type podmanVersion [2]int

var (
	podmanWithHooks         = podmanVersion{4, 0} // the oldest that weave supports
	podmanWithDrivers       = podmanVersion{4, 5} // the oldest that runs network plugins
	podmanWithRootlessConf  = podmanVersion{5, 7} // the oldest that reads containers.rootless.conf
	podmanWithSortedDropIns = podmanVersion{6, 0} // the oldest that follows containers-config(5)
)

func (v podmanVersion) String() string { return fmt.Sprintf("%d.%d", v[0], v[1]) }

func (v podmanVersion) before(w podmanVersion) bool { return slices.Compare(v[:], w[:]) < 0 }

// installedPodman returns the version of the podman command. The error wraps exec.ErrNotFound if Podman is not installed.
func installedPodman(ctx context.Context) (v podmanVersion, err error) {
	out, err := runPodman(ctx, "--version")
	if err != nil {
		return v, err
	}
	var name string
	if _, err := fmt.Sscanf(string(out), "%s version %d.%d", &name, &v[0], &v[1]); err != nil {
		return v, fmt.Errorf("podman --version prints %q, which names no version", bytes.TrimSpace(out))
	}
	return v, nil
}
