package lab

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/runtime/sandbox"
)

const (
	hostsAtOnce = 4
	meshTimeout = time.Minute
	meshPoll    = 50 * time.Millisecond
)

// hostVariables keep a host's daemon in the host's own /run.
var hostVariables = []string{"WEAVE_STATE_DIR=/run/weave-state", "WEAVE_RUN_DIR=/run/weave"}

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
