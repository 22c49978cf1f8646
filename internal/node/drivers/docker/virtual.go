package docker

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	dockerd "weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/netlink"
)

const (
	// virtualInterval is the longest time between polls. A task that is stopping may get new connections for this long.
	virtualInterval = 500 * time.Millisecond
	// sandboxRetry is the poll interval while dockerd is creating a container's namespace. minVirtualInterval is the interval at which
	// services are queried right after a container has joined.
	sandboxRetry       = 10 * time.Millisecond
	minVirtualInterval = 50 * time.Millisecond
	// virtualTimeout bounds one query to Docker.
	virtualTimeout = 2 * time.Second
)

// virtual lets containers in a swarm's networks reach services by their virtual addresses. A service's name resolves to its virtual
// address, but libnetwork balances connections only in networks of its own driver (moby/moby, daemon/network.go: createNetwork creates the
// balancer's endpoint only for "overlay"). So weave adds rules to each container's namespace that forward to the tasks.
type virtual struct {
	swarm  *Swarm
	engine *dockerd.Engine
	ports  *ports.Ports
	host   *netlink.Host
	log    *slog.Logger
	nameOf func(ports.Port) string // its container

	networks map[string][]runtime.VirtualService // by network ID
	applied  map[string][]runtime.VirtualService // rules in force, by namespace path
	failed   map[string]string                   // the container of each failure, by namespace path
	asked    time.Time
	joined   time.Time // when the latest container joined
}

// run follows containers and services until ctx ends. The rules stay in place while no daemon runs.
func (v *virtual) run(ctx context.Context) error {
	look := time.NewTimer(0)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-v.swarm.Joined:
			v.joined = time.Now()
		case <-look.C:
		}
		look.Reset(v.step(ctx))
	}
}

// step updates the rules once and returns the time until the next update.
func (v *virtual) step(ctx context.Context) time.Duration {
	sandboxes := map[string][]string{} // network IDs by namespace path
	members := map[string]ports.Port{} // likewise, one of the ports
	for _, p := range v.ports.All() {
		if e := p.Endpoint; e.Driver == ports.Swarm {
			sandboxes[e.Sandbox] = append(sandboxes[e.Sandbox], e.Network)
			members[e.Sandbox] = p
		}
	}
	for path := range v.failed {
		if sandboxes[path] == nil {
			v.note(path, ports.Port{}, nil)
		}
	}
	maps.DeleteFunc(v.applied, func(path string, _ []runtime.VirtualService) bool { return sandboxes[path] == nil })
	if len(sandboxes) == 0 {
		clear(v.networks)
		return time.Hour // Joined wakes run earlier
	}
	delete(sandboxes, "") // of ports that await Join, or whose Join a Relay has answered
	// A new container's network may be new on this host. The swarm then reports its services within the next seconds.
	age := time.Since(v.joined)
	pause := min(max(age/20, minVirtualInterval), virtualInterval)
	if time.Since(v.asked) >= pause*3/4 { // the pause has grown since it was chosen
		v.query(ctx, sandboxes)
		v.asked = time.Now()
	}
	for path, networks := range sandboxes {
		var want []runtime.VirtualService
		for _, id := range networks {
			want = append(want, v.networks[id]...)
		}
		if slices.EqualFunc(v.applied[path], want, sameService) {
			v.note(path, members[path], nil)
			continue
		}
		t, err := v.host.Resolve(path)
		if err == nil {
			err = v.host.SetVirtualServices(t, want)
		}
		switch {
		case err == nil:
			v.applied[path] = want
		case errors.Is(err, netlink.ErrNoTarget): // dockerd is about to create the namespace
			if age < sandboxTimeout {
				pause = sandboxRetry
			}
			err = nil
		}
		v.note(path, members[path], err)
	}
	return pause
}

// note records the result of writing the rules of the namespace with the port p.
func (v *virtual) note(path string, p ports.Port, err error) {
	name, failed := v.failed[path]
	switch {
	case err == nil && !failed:
		return
	case err == nil:
		delete(v.failed, path)
	case !failed:
		name = v.nameOf(p)
		v.failed[path] = name
	}
	failure.Note(v.log, err, "cannot forward a container's virtual addresses, so it does not reach services by them", "container", name)
}

func sameService(a, b runtime.VirtualService) bool {
	return a.Address == b.Address && slices.Equal(a.Targets, b.Targets)
}

// query refreshes the services of all networks that have a container on this host.
func (v *virtual) query(ctx context.Context, sandboxes map[string][]string) {
	within := map[string]runtime.Target{} // one container of each network
	for path, networks := range sandboxes {
		t, err := v.host.Resolve(path)
		for _, id := range networks {
			if _, has := within[id]; err == nil && !has {
				within[id] = t
			}
		}
	}
	for id, t := range within {
		limited, cancel := context.WithTimeout(ctx, virtualTimeout)
		addresses, err := v.engine.VirtualAddresses(limited, id)
		cancel()
		if err != nil { // keep the current rules
			v.log.Debug("cannot list a network's services; keeping the current rules", "network", id, "err", err)
			continue
		}
		had := v.networks[id]
		var now []runtime.VirtualService
		for name, a := range addresses {
			targets, err := v.tasks(ctx, t, name)
			if i := slices.IndexFunc(had, func(s runtime.VirtualService) bool { return s.Address == a }); err != nil && i >= 0 {
				targets = had[i].Targets
			}
			now = append(now, runtime.VirtualService{Address: a, Targets: targets})
		}
		slices.SortFunc(now, func(a, b runtime.VirtualService) int { return a.Address.Compare(b.Address) })
		v.networks[id] = now
	}
}

// tasks returns the addresses of a service's tasks that accept connections, which are those that are healthy and not stopping. Only
// Docker's name server provides this list, and only to containers of the network.
func (v *virtual) tasks(ctx context.Context, t runtime.Target, service string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, virtualTimeout)
	defer cancel()
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
		err = v.host.WithinTarget(t, func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, "127.0.0.11:53")
			return err
		})
		return conn, err
	}}
	all, err := resolver.LookupNetIP(ctx, "ip4", "tasks."+service+".")
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return nil, nil
	}
	for i, a := range all {
		all[i] = a.Unmap()
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return all, err
}
