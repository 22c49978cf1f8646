package lab

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/runtime/sandbox"
)

const (
	hostsAtOnce = 4
	meshTimeout = time.Minute
	meshPoll    = 50 * time.Millisecond
)

// hostVariables keep a host's daemon in the host's own /run. They make no password, because nothing outside the lab reaches the hosts.
var hostVariables = []string{"WEAVE_STATE_DIR=/run/weave-state", "WEAVE_RUN_DIR=/run/weave", "WEAVE_OPEN=1"}

// launchHosts launches weave on all hosts, and waits until each knows all the others.
func (s *server) launchHosts() error {
	hosts := s.hosts()
	if len(hosts) == 0 {
		return nil
	}
	first := s.node(s.publicHosts()[0])
	if err := s.launch(first); err != nil {
		return err
	}
	var launches errgroup.Group
	launches.SetLimit(hostsAtOnce)
	for _, n := range hosts {
		if n != first {
			launches.Go(func() error { return s.launch(n) })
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

func (s *server) hosts() []*node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return !n.Host })
}

// launch launches weave on a host. Every host dials the first public one.
func (s *server) launch(n *node) error {
	args := []string{"launch", "--runtime=none", fmt.Sprintf("--ipalloc-init=consensus=%d", len(s.hosts()))}
	if first := s.publicHosts()[0]; n.Name != first {
		args = append(args, first)
	}
	_, err := s.weave(n, args...)
	return err
}

// weave runs a command of this program on a host, and returns its output.
func (s *server) weave(n *node, args ...string) (string, error) {
	out, code, err := s.output(context.Background(), n, append([]string{sandbox.Executable()}, args...))
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d\n%s", code, out)
	}
	if err != nil {
		return "", fmt.Errorf("weave %s on %s: %w", args[0], n.Name, err)
	}
	return out, nil
}
