package config

import (
	"errors"
	"fmt"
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

// PluginFlags are the flags of launch about Docker's networks, as typed.
type PluginFlags struct {
	On           bool
	Socket, Mesh string // "" = none
	Compose      bool
	Proxied      bool // there is a proxy, which Compose needs
}

// PluginConfig says at which sockets Docker finds us as a driver of networks. Without any it does not.
type PluginConfig struct {
	Sockets []string
	Drivers []string // their names
	Compose bool     // networks that compose makes through the proxy are ours unless they say otherwise
}

// ParsePluginFlags checks the flags.
func ParsePluginFlags(f PluginFlags, engines EngineConfig, rootless bool) (PluginConfig, error) {
	var c PluginConfig
	for _, s := range []struct{ flag, path string }{{"plugin-mesh-socket", f.Mesh}, {"plugin-socket", f.Socket}} {
		if s.path == "" {
			continue
		}
		name, ok := strings.CutSuffix(filepath.Base(s.path), ".sock")
		if !filepath.IsAbs(s.path) || !ok || name == "" {
			return c, fmt.Errorf("invalid --%s %q, should be an absolute path that ends in .sock, or nothing", s.flag, s.path)
		}
		c.Sockets = append(c.Sockets, s.path)
		c.Drivers = append(c.Drivers, name)
	}
	served := f.On && engines.Docker != "" && !rootless && len(c.Sockets) > 0
	switch {
	case f.Compose && !served:
		return c, errors.New("--compose needs Docker's networks, which weave serves when it runs as root, with Docker and without --plugin=false")
	case f.Compose && !f.Proxied:
		return c, errors.New("--compose needs the proxy, which sees the networks that compose makes: leave out --proxy=false")
	case !served:
		return PluginConfig{}, nil
	}
	c.Compose = f.Compose
	return c, nil
}

// DockerNote records the Docker that a daemon has made networks in. It is a file beside the state file, which a reset removes first.
type DockerNote struct {
	Endpoint string
	Plugin   PluginConfig
}

// DockerNote is the path of that file, which holds JSON.
func (p Paths) DockerNote() string { return filepath.Join(p.State, "docker.json") }
