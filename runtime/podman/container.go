package podman

import (
	"slices"
	"strings"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/enginelist"
)

// inspected holds the fields of libpod's inspect response that weave uses.
// See https://docs.podman.io/en/latest/_static/api.html, InspectContainerData.
type inspected struct {
	ID             string // matches Podman's "Id"
	Name           string
	IsInfra        bool
	Path           string
	Args           []string
	HostsPath      string
	ResolvConfPath string
	State          struct {
		Running, Paused bool
		Pid             int
	}
	Config struct {
		Hostname, Domainname string
		Env                  []string
		Labels               map[string]string
	}
	HostConfig      struct{ NetworkMode string }
	NetworkSettings struct {
		SandboxKey string
		Networks   map[string]struct{ Aliases []string }
	}
}

func (in *inspected) convert(engine string) runtime.Container {
	c := runtime.Container{
		ID: in.ID, Name: in.Name, Engine: engine, Infra: in.IsInfra, HostsPath: in.HostsPath, ResolvPath: in.ResolvConfPath,
		Hostname: in.Config.Hostname, Domain: in.Config.Domainname,
		Env: in.Config.Env, Labels: in.Config.Labels, NetworkMode: in.HostConfig.NetworkMode,
	}
	if in.Path != "" { // the effective entrypoint and command, from the image or the user
		c.Entrypoint = []string{in.Path}
		if len(in.Args) != 1 || in.Args[0] != in.Path { // Podman repeats a command that has no arguments
			c.Entrypoint = append(c.Entrypoint, in.Args...)
		}
	}
	if (in.State.Running || in.State.Paused) && in.State.Pid > 0 {
		c.Running, c.PID = true, in.State.Pid
		if visible(in.NetworkSettings.SandboxKey) {
			c.Sandbox = in.NetworkSettings.SandboxKey
		}
	}
	if c.Shares() { // Podman reports the other container's networks
		return c
	}
	for _, n := range in.NetworkSettings.Networks {
		for _, name := range n.Aliases {
			if enginelist.IsUserAlias(c, name) {
				c.Aliases = append(c.Aliases, name)
			}
		}
	}
	slices.Sort(c.Aliases)
	c.Aliases = slices.Compact(c.Aliases)
	return c
}

// visible reports whether a namespace's path is valid for this process. A user's Podman mounts its namespaces under the user's directory in
// a private mount namespace, so other processes see empty files there.
func visible(sandbox string) bool {
	return strings.HasPrefix(sandbox, "/run/netns/") || strings.HasPrefix(sandbox, "/var/run/netns/")
}
