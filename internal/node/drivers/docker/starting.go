package docker

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/proc"
	"weave.example/weave/runtime"
)

// A container's earlier address, and the refusal of a copy, depend on which container dockerd is starting. Join reveals that, but too late
// for both. Since Docker 29, dockerd sends the container's name when it requests an address.
//
// Docker 28 does not, and its API blocks on the container meanwhile. But the container's first process exists by then, as runc waiting to
// run the program. If only one such container can be meant, it gets its earlier address. Otherwise it gets a new one, never that of another
// container. A dockerd that starts restarts its containers all at once. Their requests are then refused, and stranded starts them one by
// one. No program has run by then, and no client has seen the error.

// restoreTimeout is how long Docker's API must be silent for Docker to count as still starting.
const restoreTimeout = time.Second

var errStartsAlone = errors.New("weave starts this container in a moment, with its earlier address")

// returns reports whether a container can get the addresses of an endpoint again when it restarts. Others are not kept: they would be
// allocated last, so even a container that restarts alone would lose them.
func (d *Part) returns(c runtime.Container, e ports.Endpoint) bool {
	return e.Driver == ports.Docker && !e.OwnsAddresses && showsStart(d.major.Load(), c.Runtime)
}

// showsStart reports whether a container can be recognized while this version of Docker requests its addresses. Docker reserves both names
// of the runtime for runc.
func showsStart(major int32, ociRuntime string) bool {
	return major >= 29 || major == 28 && (ociRuntime == "runc" || ociRuntime == "io.containerd.runc.v2")
}

// majorOf returns the first number of a version, or 0.
func majorOf(version string) int32 {
	first, _, _ := strings.Cut(version, ".")
	n, _ := strconv.ParseInt(first, 10, 32)
	return int32(n)
}

// HadByStarting implements Wiring.
func (d *Part) HadByStarting(ctx context.Context, container string, subnet netip.Prefix) ([]netip.Prefix, error) {
	if container != "" {
		return d.hadByName(container), nil
	}
	if !d.anyReturns(subnet) {
		return nil, nil
	}
	var meant [][]netip.Prefix
	returning := false // one of them had an address that is free
	for _, id := range startingContainers(proc.Root) {
		had := d.Records.Had(id)
		p := runtime.InSubnet(had, subnet)
		user, used := d.endpointAt(p)
		if len(had) > 0 && !p.IsValid() || used && user.ID == user.Endpoint.ID {
			continue // it is in other networks, or has just got its address
		}
		meant = append(meant, had)
		returning = returning || p.IsValid() && !used
	}
	switch {
	case len(meant) == 1:
		return meant[0], nil
	case returning && d.restoring(ctx):
		return nil, errStartsAlone
	}
	return nil, nil
}

// hadByName returns the earlier addresses of Docker's container with a name.
func (d *Part) hadByName(name string) []netip.Prefix {
	for _, id := range d.Records.OfEngine(config.EngineDocker) {
		if d.Records.NameOf(id) == name {
			return d.Records.Had(id)
		}
	}
	return nil
}

// restoring reports whether dockerd is still restarting its containers, and serves no clients yet. A silence counts for restoreTimeout,
// because the requests for a network's addresses come in turn.
func (d *Part) restoring(ctx context.Context) bool {
	if last := d.silent.Load(); last != nil && time.Since(*last) < restoreTimeout {
		return !d.engine.Connected()
	}
	if d.engine.ConnectNow(ctx, restoreTimeout) {
		return false
	}
	d.silent.Store(new(time.Now()))
	return true
}

// anyReturns reports whether a stopped container of Docker had an address in a subnet.
func (d *Part) anyReturns(subnet netip.Prefix) bool {
	return slices.ContainsFunc(d.Records.OfEngine(config.EngineDocker), func(id string) bool {
		return !d.Ports.Uses(id, ports.Docker) && runtime.InSubnet(d.Records.Had(id), subnet).IsValid()
	})
}

// endpointAt returns the port whose endpoint has an address.
func (d *Part) endpointAt(p netip.Prefix) (ports.Port, bool) {
	for _, port := range d.Ports.Endpoints() {
		if slices.Contains(port.Endpoint.Addresses, p) {
			return port, true
		}
	}
	return ports.Port{}, false
}

// recognize returns the container that is about to get an interface, if it may be a copy of another host's service, or nil. container is its
// name, or "". A copy that is not recognized here runs without names.
func (d *Part) recognize(ctx context.Context, r ports.Request, container string) *runtime.Container {
	if !r.Endpoint.Driver.HasNames() || !d.Contested() || !d.engine.Connected() {
		return nil
	}
	meant := func(c runtime.Container) bool { return c.Name == container }
	if container == "" {
		if d.major.Load() < 28 {
			return nil
		}
		network, _ := d.nets.Load().lookup(r.Endpoint.Network)
		starting := slices.Collect(maps.Values(startingContainers(proc.Root)))
		meant = func(c runtime.Container) bool {
			_, in := endpointIn(c, network.Name)
			return in && slices.Contains(starting, c.ID)
		}
	}
	limited, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	all, _ := d.client.All(limited) // after an error no container is recognized
	all = slices.DeleteFunc(all, func(c runtime.Container) bool { return !meant(c) })
	if len(all) != 1 {
		return nil
	}
	return &all[0]
}

// startingContainers returns the IDs of the containers that runc has created but not started, by the pid of their first process. root is the
// mount point of the proc file system.
func startingContainers(root string) map[int]string {
	found := map[int]string{}
	all, _ := proc.List(root) // without it no container is recognized
	for _, p := range all {
		if p.Name() != "runc:[2:INIT]" || strings.Contains(p.Text("environ"), "_LIBCONTAINER_INITTYPE=setns") {
			continue // setns is for `docker exec` and health checks
		}
		found[p.PID()] = inventory.ContainerOf(string(p))
	}
	return found
}
