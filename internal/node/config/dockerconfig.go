package config

import (
	"fmt"
	"path/filepath"
	"strings"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/proxy"
)

const (
	// ProxySocket is the name of the proxy's socket in the run directory.
	ProxySocket = "weave.sock"
	// ShimPath is the path under which the program acts as the wait shim in a container.
	ShimPath = runtime.ShimPath
	// ProxyPort is the proxy's customary TCP port. It listens there only if -H says so.
	ProxyPort = "12375"
)

// ProxyConfig configures the Docker API proxy. Without endpoints the proxy is off.
type ProxyConfig struct {
	Endpoints           proxy.Endpoints
	Implied             bool // the user listed no endpoints
	NoDefaultAllocation bool
	RewriteInspect      bool
}

// ResolveEndpoints checks the endpoints that the user listed, or else chooses the proxy's socket. It removes all
// endpoints if the proxy is off or there is no Docker.
func (c *ProxyConfig) ResolveEndpoints(on bool, runDir, docker string) error {
	if !on || docker == "" {
		c.Endpoints = proxy.Endpoints{}
		return nil
	}
	for _, text := range c.Endpoints.List {
		if _, _, err := proxy.ParseEndpoint(text); err != nil {
			return CausedBy(fmt.Errorf("-H: %w", err), "H")
		}
	}
	c.Endpoints.Socket = filepath.Join(runDir, ProxySocket)
	if path, unix := strings.CutPrefix(docker, "unix://"); unix {
		c.Endpoints.Like = path
	}
	if len(c.Endpoints.List) == 0 {
		c.Implied = true
		c.Endpoints.List = []string{"unix://" + c.Endpoints.Socket}
	}
	return nil
}

// Open returns the endpoints through which remote clients could gain root on this host.
func (c ProxyConfig) Open() []string { return c.Endpoints.Open() }

// Default sockets of the network drivers, in the directory where Docker looks for plugins.
const (
	DefaultPluginSocket     = "/run/docker/plugins/weave.sock"
	DefaultPluginMeshSocket = "/run/docker/plugins/weavemesh.sock"
)

// SwarmSocket is the socket in the run directory at which the daemon serves a swarm's networks to Docker's managed plugin.
const SwarmSocket = "swarm.sock"

// PluginConfig configures the network drivers for Docker. Without sockets they are off.
type PluginConfig struct {
	Sockets []string
	Drivers []string // the driver's name for each socket
	Compose bool     // networks that Compose creates through the proxy use weave unless they name a driver
}

// AddSockets adds a driver for each path that is not empty. Docker names a driver after its socket.
func (c *PluginConfig) AddSockets(paths ...string) {
	for _, path := range paths {
		if path != "" {
			c.Sockets = append(c.Sockets, path)
			c.Drivers = append(c.Drivers, strings.TrimSuffix(filepath.Base(path), ".sock"))
		}
	}
}

// DockerNote records the Docker in which a daemon has created networks. It is a separate file, because a reset removes the state file
// first.
type DockerNote struct {
	Endpoint string
	Plugin   PluginConfig
}

// DockerNote returns the path of the JSON file that holds a DockerNote.
func (p Paths) DockerNote() string { return filepath.Join(p.State, "docker.json") }
