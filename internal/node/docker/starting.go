package docker

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/containers"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
)

// dockerd requests an address without naming the container, and its API blocks on that container meanwhile. But since Docker 28 the
// container's first process exists by then, as runc waiting to run the program. If only one such container can be meant, it gets its earlier
// address. Otherwise it gets a new one, never that of another container.
//
// A dockerd that starts restarts its containers all at once. Join reveals the container, too late to change the address. It then fails, and
// stranded starts those containers one by one. No program has run by then, and no client has seen the error.

// restoreTimeout is how long Docker's API must be silent for Docker to count as still starting.
const restoreTimeout = time.Second

var errStartsAlone = errors.New("weave starts this container in a moment, with its earlier address")

// Returns implements containers.Quirks.
func (d *Part) Returns(c runtime.Container, e ports.Endpoint) bool {
	return e.Driver == ports.Docker && !e.OwnsAddresses && showsStart(d.major.Load(), c.Runtime)
}

// showsStart reports whether startingContainers finds a container while this version of Docker requests its addresses. Docker reserves
// both names of the runtime for runc.
func showsStart(major int32, ociRuntime string) bool {
	return major >= 28 && (ociRuntime == "runc" || ociRuntime == "io.containerd.runc.v2")
}

// majorOf returns the first number of a version, or 0.
func majorOf(version string) int32 {
	first, _, _ := strings.Cut(version, ".")
	n, _ := strconv.ParseInt(first, 10, 32)
	return int32(n)
}

// HadByStarting returns the earlier addresses of the container for which dockerd requests an address in a subnet, or nil if in doubt.
func (d *Part) HadByStarting(subnet netip.Prefix) []netip.Prefix {
	if !d.anyReturns(subnet) {
		return nil
	}
	var meant [][]netip.Prefix
	for _, id := range startingContainers("/proc") {
		had := d.Containers.Had(id)
		p := runtime.InSubnet(had, subnet)
		if user, used := d.endpointAt(p); len(had) > 0 && !p.IsValid() || used && user.ID == user.Endpoint.ID {
			continue // it is in other networks, or has just got its address
		}
		meant = append(meant, had)
	}
	if len(meant) != 1 {
		return nil
	}
	return meant[0]
}

// anyReturns reports whether a stopped container of Docker had an address in a subnet.
func (d *Part) anyReturns(subnet netip.Prefix) bool {
	return slices.ContainsFunc(d.Containers.RecordedBy(config.EngineDocker), func(id string) bool {
		return !d.Ports.Uses(id, ports.Docker) && runtime.InSubnet(d.Containers.Had(id), subnet).IsValid()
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

// mustStartAlone reports whether the container in a namespace has missed an earlier address that is free, and will be started again if this
// start fails.
func (d *Part) mustStartAlone(ctx context.Context, e ports.Endpoint, t runtime.Target) bool {
	retrying := d.stranded.retrying.Load()
	if e.Driver != ports.Docker || e.OwnsAddresses || t.ID.IsZero() || retrying == nil && d.connected() {
		return false
	}
	id, starting := d.startingIn(t)
	missed := starting && slices.ContainsFunc(e.Addresses, func(got netip.Prefix) bool {
		had := runtime.InSubnet(d.Containers.Had(id), got)
		_, used := d.endpointAt(had)
		return had.IsValid() && !used
	})
	return missed && (retrying != nil && *retrying == id || !d.engine.ConnectNow(ctx, restoreTimeout))
}

// startingIn returns the ID of the container that is starting in a namespace, and reports whether there is one.
func (d *Part) startingIn(t runtime.Target) (id string, found bool) {
	for pid, id := range startingContainers("/proc") {
		if in, err := d.Containers.ResolvePID(pid); err == nil && in.ID == t.ID {
			return id, true
		}
	}
	return "", false
}

// startingContainers returns the IDs of the containers that runc has created but not started, by the pid of their first process. proc is the
// mount point of the proc file system.
func startingContainers(proc string) map[int]string {
	found := map[int]string{}
	entries, _ := os.ReadDir(proc) // without it no container is recognized
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		read := func(name string) []byte {
			text, _ := os.ReadFile(proc + "/" + entry.Name() + "/" + name) // the process may have ended
			return text
		}
		if err != nil || string(read("comm")) != "runc:[2:INIT]\n" || bytes.Contains(read("environ"), []byte("_LIBCONTAINER_INITTYPE=setns")) {
			continue // setns is for `docker exec` and health checks
		}
		found[pid] = containers.ContainerOf(proc + "/" + entry.Name())
	}
	return found
}
