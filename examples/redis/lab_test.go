// This file gives each test its own lab. Copy it beside your tests.

package example

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
)

// A lab is a running lab, with a part of its status.
type lab struct {
	t     *testing.T
	Name  string
	Nodes []struct {
		Name  string
		Ports []struct {
			Port     int
			Protocol string
			HostPort int `json:"host_port"`
		}
	}
}

// startLab starts the lab of a topology file in a directory, so that the nodes see the files there. The lab ends with the test.
func startLab(t *testing.T, topology, dir string) *lab {
	t.Helper()
	path, errPath := filepath.Abs(topology)
	// --json prints a line when the lab is ready. cat ends the lab when its input closes, even if the test is killed.
	cmd := exec.Command("weave", "lab", "--file", path, "--json", "--", "cat")
	cmd.Dir, cmd.Stderr = dir, t.Output()
	input, errIn := cmd.StdinPipe()
	output, errOut := cmd.StdoutPipe()
	if err := errors.Join(errPath, errIn, errOut, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		input.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("the lab has failed: %v", err)
		}
	})
	l := &lab{t: t}
	if err := json.NewDecoder(output).Decode(l); err != nil {
		t.Fatalf("the lab did not start: %v", err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.do("logs"))
		}
	})
	return l
}

// do runs a command of weave lab, and returns its output.
func (l *lab) do(args ...string) string {
	l.t.Helper()
	cmd := exec.Command("weave", append([]string{"lab", "--name", l.Name}, args...)...)
	cmd.Stderr = l.t.Output()
	out, err := cmd.Output()
	if err != nil {
		l.t.Fatalf("%v: %v", cmd, err)
	}
	return string(out)
}

// address returns the address of this machine that leads to a node's TCP port.
func (l *lab) address(node string, port int) string {
	l.t.Helper()
	for _, n := range l.Nodes {
		for _, p := range n.Ports {
			if n.Name == node && p.Port == port && p.Protocol == "tcp" {
				return fmt.Sprintf("127.0.0.1:%d", p.HostPort)
			}
		}
	}
	l.t.Fatalf("%s does not publish TCP port %d", node, port)
	return ""
}
