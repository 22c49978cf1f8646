package config

import (
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"strings"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/proxy"
)

const (
	// ProxySocket is the name of the proxy's socket in the run directory.
	ProxySocket = "weave.sock"
	// ShimPath is what the program is called as the wait shim.
	ShimPath = runtime.ShimPath
	// ProxyPort is where the proxy listens by default if the engine is reached by TCP, at the engine's own address.
	ProxyPort = "12375"
)

// ProxyConfig says how the proxy runs. Without endpoints it does not.
type ProxyConfig struct {
	Endpoints           proxy.Endpoints
	Implied             bool // nobody asked for these endpoints: the socket does as well
	NoDefaultAllocation bool
	RewriteInspect      bool
}

// ResolveEndpoints checks the endpoints that the user listed, or chooses the defaults for the given Docker endpoint. It removes all
// endpoints if the proxy is off or there is no Docker.
func (c *ProxyConfig) ResolveEndpoints(on bool, runDir, docker string) error {
	if !on || docker == "" {
		c.Endpoints = proxy.Endpoints{}
		return nil
	}
	for _, text := range c.Endpoints.List {
		if _, _, err := proxy.ParseEndpoint(text); err != nil {
			return fmt.Errorf("-H: %w", err)
		}
	}
	c.Endpoints.Socket = filepath.Join(runDir, ProxySocket)
	if path, unix := strings.CutPrefix(docker, "unix://"); unix {
		c.Endpoints.Like = path
	}
	if len(c.Endpoints.List) == 0 {
		c.Implied, c.Endpoints.List = true, besideEngine(docker, c.Endpoints.Socket)
	}
	return nil
}

// besideEngine is where the proxy listens unless told: on its socket, or where an engine that is reached by TCP listens. So
// it is open to nobody who cannot reach the engine itself.
func besideEngine(engine, socket string) []string {
	const loopback = "127.0.0.1"
	u, err := url.Parse(engine)
	if err != nil || u.Scheme == "unix" {
		return []string{"unix://" + socket}
	}
	at := func(host string) string { return "tcp://" + net.JoinHostPort(host, ProxyPort) }
	ip := net.ParseIP(u.Hostname())
	switch {
	case u.Hostname() == "" || ip != nil && ip.IsUnspecified():
		return []string{at(loopback)} // to clients that is this host, which says nothing of who else reaches the engine
	case ip == nil || ip.IsLoopback():
		return []string{at(u.Hostname())}
	}
	return []string{at(u.Hostname()), at(loopback)}
}

// Open lists the endpoints at which others than this host's users can be root here.
func (c ProxyConfig) Open() []string { return c.Endpoints.Open() }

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
