package config

import (
	"path/filepath"
	"strings"
)

// Where Docker looks for network drivers, whose names are those of the sockets.
const (
	DefaultPluginSocket     = "/run/docker/plugins/weave.sock"
	DefaultPluginMeshSocket = "/run/docker/plugins/weavemesh.sock"
)

// SwarmSocket is where the daemon is the driver of a swarm's networks, in its run directory. Docker's managed plugin asks there.
const SwarmSocket = "swarm.sock"

// PluginConfig says at which sockets Docker finds us as a driver of networks. Without any it does not.
type PluginConfig struct {
	Sockets []string
	Drivers []string // their names
	Compose bool     // networks that compose makes through the proxy are ours unless they say otherwise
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

// DockerNote records the Docker that a daemon has made networks in. It is a file beside the state file, which a reset removes first.
type DockerNote struct {
	Endpoint string
	Plugin   PluginConfig
}

// DockerNote is the path of that file, which holds JSON.
func (p Paths) DockerNote() string { return filepath.Join(p.State, "docker.json") }
