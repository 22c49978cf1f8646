package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	// commonNetwork is the name of the network that all hosts have.
	commonNetwork = "weave"
	// launchLabel marks a network that launch created in Podman.
	launchLabel = "works.weave.made-by-launch"

	podmanTimeout = 30 * time.Second // for one command; a user's first one creates the storage
)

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
		} else if words := bytes.TrimSpace(lastLines(failed.Stderr, 1)); len(words) > 0 {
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
	podmanWithHooks   = podmanVersion{4, 0} // the oldest that weave supports
	podmanWithDrivers = podmanVersion{4, 5} // the oldest that runs network plugins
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

// A podmanNetwork is a network as `podman network ls` describes it.
type podmanNetwork struct {
	Name, Driver string
	Labels       map[string]string
	Subnets      []struct{ Subnet string }
}

func (n podmanNetwork) usesWeave() bool { return slices.Contains(podmanDrivers, n.Driver) }

func (n podmanNetwork) madeByLaunch() bool {
	return n.Name == commonNetwork && n.usesWeave() && n.Labels[launchLabel] != ""
}

// unfit returns why n cannot serve as the network weave with the given subnet, or nil.
func (n podmanNetwork) unfit(subnet string) error {
	const remedy = "Remove it with 'podman network rm " + commonNetwork + "', and launch weave again"
	switch {
	case !n.usesWeave():
		return fmt.Errorf("a network of that name has the driver %s. %s", n.Driver, remedy)
	case len(n.Subnets) == 0 || n.Subnets[0].Subnet != subnet:
		return fmt.Errorf("a network of that name has another subnet than %s. %s", subnet, remedy)
	}
	return nil
}

func podmanNetworks(ctx context.Context) (all []podmanNetwork, err error) {
	out, err := runPodman(ctx, "network", "ls", "--format", "json")
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(out, &all); err != nil {
		return nil, fmt.Errorf("podman network ls: %w", err)
	}
	return all, nil
}

// createCommonNetwork creates the network weave in Podman, unless it exists. It replaces the network of an earlier launch that had another
// subnet. The daemon must be running.
func createCommonNetwork(ctx context.Context, subnet string) error {
	all, err := podmanNetworks(ctx)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(all, func(n podmanNetwork) bool { return n.Name == commonNetwork }); i >= 0 {
		if err := all[i].unfit(subnet); err == nil || !all[i].madeByLaunch() || removeCommonNetwork(ctx) != nil {
			return err
		}
	}
	// --ignore, because a machine that shares Podman's storage may have been quicker.
	_, err = runPodman(ctx, "network", "create", "--ignore", "--driver", podmanDrivers[0], "--label", launchLabel+"=true", commonNetwork)
	return err
}

// removeCommonNetwork fails if the network has containers, even stopped ones.
func removeCommonNetwork(ctx context.Context) error {
	_, err := runPodman(ctx, "network", "rm", commonNetwork)
	return err
}

// removeLaunchNetwork removes the network that launch created in Podman, unless it has containers. It returns the names of the remaining
// networks that need weave's driver.
func removeLaunchNetwork(ctx context.Context) (kept []string, err error) {
	if v, err := installedPodman(ctx); errors.Is(err, exec.ErrNotFound) || err == nil && v.before(podmanWithDrivers) {
		return nil, nil
	}
	all, err := podmanNetworks(ctx)
	for _, n := range all {
		if n.usesWeave() && (!n.madeByLaunch() || removeCommonNetwork(ctx) != nil) {
			kept = append(kept, n.Name)
		}
	}
	return kept, err
}
