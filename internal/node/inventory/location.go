package inventory

import (
	"fmt"
	"os"
	"regexp"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
)

// A Location is a container or namespace that a user or an engine has named.
type Location struct {
	Target    runtime.Target     // zero for a container that is not running
	Owner     string             // owner ID of its addresses
	NameOwner string             // owner ID of its names
	Container *runtime.Container // nil for a plain namespace
	Network   string             // that the user's word names, or ""
}

// NotRunning returns an error if p is a container that is not running.
func (p Location) NotRunning() error {
	if p.Container == nil || p.Container.Running {
		return nil
	}
	return api.Invalid(fmt.Sprintf("container %s not running", p.Container.ID))
}

// Unconfined warns that a command acts elsewhere than in the network that the user's word names, if it names one.
func (p Location) Unconfined(does string) []string {
	if p.Network == "" {
		return nil
	}
	return []string{fmt.Sprintf(".%s only selects the container; this command %s", p.Network, does)}
}

var containerID = regexp.MustCompile(`[0-9a-f]{64}`)

// ContainerOf returns the ID of the container of the process with a directory in the proc file system, or "".
func ContainerOf(dir string) string {
	text, _ := os.ReadFile(dir + "/cgroup") // the process may have ended
	if ids := containerID.FindAll(text, -1); len(ids) > 0 {
		return string(ids[len(ids)-1])
	}
	return ""
}
