package docker

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/enginelist"
)

// convert converts Docker's inspect response. Docker omits parts of it for containers that it could not set up.
func convert(engine string, in container.InspectResponse) runtime.Container {
	c := runtime.Container{
		ID: in.ID, Name: strings.TrimPrefix(in.Name, "/"), Engine: engine,
		HostsPath: in.HostsPath, ResolvPath: in.ResolvConfPath,
	}
	if in.Path != "" { // the effective entrypoint and command, from the image or the user
		c.Entrypoint = append([]string{in.Path}, in.Args...)
	}
	if s := in.State; s != nil && s.Running && !s.Restarting && s.Pid > 0 {
		c.Running, c.PID = true, s.Pid
	}
	if conf := in.Config; conf != nil {
		c.Hostname, c.Domain, c.Env, c.Labels = conf.Hostname, conf.Domainname, conf.Env, conf.Labels
	}
	if host := in.HostConfig; host != nil {
		c.NetworkMode = string(host.NetworkMode)
	}
	if n := in.NetworkSettings; n != nil {
		if c.Running {
			c.Sandbox = n.SandboxKey
		}
		c.Endpoints = endpoints(c, n.Networks)
	}
	for _, e := range c.Endpoints {
		c.Aliases = append(c.Aliases, e.Aliases...)
	}
	slices.Sort(c.Aliases)
	c.Aliases = slices.Compact(c.Aliases)
	return c
}

// endpoints converts a container's endpoints, sorted by network name.
func endpoints(c runtime.Container, networks map[string]*network.EndpointSettings) []runtime.Endpoint {
	var all []runtime.Endpoint
	for _, name := range slices.Sorted(maps.Keys(networks)) {
		n := networks[name]
		if n == nil {
			continue
		}
		e := runtime.Endpoint{ID: n.EndpointID, Network: name, Aliases: aliases(c, n)}
		for _, p := range []netip.Prefix{netip.PrefixFrom(n.IPAddress, n.IPPrefixLen), netip.PrefixFrom(n.GlobalIPv6Address, n.GlobalIPv6PrefixLen)} {
			if p.IsValid() {
				e.Addresses = append(e.Addresses, p)
			}
		}
		all = append(all, e)
	}
	return all
}

// aliases returns the names that the user gave a container on a network. Which of the two lists has them depends on the engine's version.
func aliases(c runtime.Container, n *network.EndpointSettings) []string {
	var names []string
	for _, name := range slices.Concat(n.Aliases, n.DNSNames) {
		if enginelist.IsUserAlias(c, name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
