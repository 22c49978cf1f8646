package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/sandbox"
)

const (
	hostsAtOnce = 4
	meshTimeout = time.Minute
	meshPoll    = 50 * time.Millisecond
)

// hostVariables keep a host's daemon in the host's own /run.
var hostVariables = []string{"WEAVE_STATE_DIR=/run/weave-state", "WEAVE_RUN_DIR=/run/weave"}

// mountRun gives the calling thread an empty /run, for a daemon's state and sockets and for named namespaces. It also hides the machine's
// container engines. The directories of /run that hold the working directory or programs stay, as /run/user and NixOS need.
func mountRun() error {
	dir, _ := os.Getwd() // place.do reports an error
	kept := map[string]*os.File{}
	for _, path := range append(filepath.SplitList(os.Getenv("PATH")), dir, filepath.Dir(sandbox.Executable())) {
		rest, below := strings.CutPrefix(path, "/run/")
		name, _, _ := strings.Cut(rest, "/")
		if !below || name == "" || strings.HasPrefix(name, "weave") || kept[name] != nil {
			continue
		}
		if f, err := os.OpenFile("/run/"+name, unix.O_PATH|unix.O_DIRECTORY, 0); err == nil {
			defer f.Close()
			kept[name] = f
		}
	}
	if err := unix.Mount("tmpfs", "/run", "tmpfs", 0, "mode=755"); err != nil {
		return err
	}
	for name, f := range kept {
		if err := os.Mkdir("/run/"+name, 0o755); err != nil {
			return err
		}
		if err := unix.Mount(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), "/run/"+name, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return err
		}
	}
	return nil
}

// launchHosts launches weave on all hosts, and waits until each knows all the others. Every host dials the first public one.
func (s *server) launchHosts() error {
	hosts := slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return !n.Host })
	if len(hosts) == 0 {
		return nil
	}
	first := s.nodes[indexOf(s.Nodes, s.publicHosts()[0])]
	launch := func(n *node, peers ...string) error {
		_, err := s.weave(n, append([]string{"launch", "--runtime=none", fmt.Sprintf("--ipalloc-init=consensus=%d", len(hosts))}, peers...)...)
		return err
	}
	if err := launch(first); err != nil {
		return err
	}
	var launches errgroup.Group
	launches.SetLimit(hostsAtOnce)
	for _, n := range hosts {
		if n != first {
			launches.Go(func() error { return launch(n, first.Name) })
		}
	}
	if err := launches.Wait(); err != nil {
		return err
	}
	for _, n := range hosts {
		for start := time.Now(); ; time.Sleep(meshPoll) {
			known, err := s.weave(n, "report", "-f", "{{len .Router.Peers}}")
			if err != nil {
				return err
			}
			if known == fmt.Sprint(len(hosts)) {
				break
			}
			if time.Since(start) > meshTimeout {
				return fmt.Errorf("%s knows only %s of %d hosts after %v: try fewer hosts", n.Name, known, len(hosts), meshTimeout)
			}
		}
	}
	return nil
}

// weave runs a command of this program on a host, and returns its output.
func (s *server) weave(n *node, args ...string) (string, error) {
	place := s.place(n)
	cmd := exec.Command(sandbox.Executable(), args...)
	var stdout, stderr strings.Builder
	cmd.Env, cmd.Stdout, cmd.Stderr = place.environment(), &stdout, &stderr
	if err := place.do(cmd.Run); err != nil {
		return "", fmt.Errorf("weave %s on %s: %w\n%s", args[0], n.Name, err, stderr.String())
	}
	return strings.TrimSpace(stdout.String()), nil
}
