package containers

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/enginenets"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/netlink"
)

const (
	// virtualInterval is how long a task that ends may go on getting connections.
	virtualInterval = 500 * time.Millisecond
	// newcomerPoll is how often a container is looked for that dockerd is making, newcomerAsk how often the services of its network are at
	// first.
	newcomerPoll = 10 * time.Millisecond
	newcomerAsk  = 50 * time.Millisecond
	// virtualPatience bounds one answer of Docker's.
	virtualPatience = 2 * time.Second
)

// virtual has containers in a swarm's networks reach services by their virtual addresses. A swarm gives each service one, and its name leads
// there, but libnetwork balances connections in networks of its own driver only (moby/moby, daemon/network.go: createNetwork makes an
// endpoint for that only if the driver is "overlay"). So each container's namespace leads them to the tasks by itself.
type virtual struct {
	swarm  *enginenets.Swarm
	engine *docker.Engine
	ports  *ports.Ports
	host   *netlink.Host
	log    *slog.Logger

	networks map[string][]runtime.VirtualService // by id
	led      map[string][]runtime.VirtualService // by the file of the namespace
	asked    time.Time
	joined   time.Time // the last container
}

// run follows containers and services until ctx ends. What is led stays so while no daemon runs.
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

// step looks once, and says when to look again.
func (v *virtual) step(ctx context.Context) time.Duration {
	sandboxes := map[string][]string{} // networks by the file of the namespace
	for _, p := range v.ports.All() {
		if e := p.Endpoint; e.Driver == ports.Swarm {
			sandboxes[e.Sandbox] = append(sandboxes[e.Sandbox], e.Network)
		}
	}
	for path := range v.led {
		if _, there := sandboxes[path]; !there {
			delete(v.led, path)
		}
	}
	if len(sandboxes) == 0 {
		clear(v.networks)
		return time.Hour // Joined comes before
	}
	// The network of a newcomer may be new here: the swarm tells its services in the next seconds.
	age := time.Since(v.joined)
	pause := min(max(age/20, newcomerAsk), virtualInterval)
	if time.Since(v.asked) >= pause*3/4 { // the pause has grown since it was chosen
		v.ask(ctx, sandboxes)
		v.asked = time.Now()
	}
	for path, networks := range sandboxes {
		var want []runtime.VirtualService
		for _, id := range networks {
			want = append(want, v.networks[id]...)
		}
		if slices.EqualFunc(v.led[path], want, sameService) {
			continue
		}
		t, err := v.host.Resolve(path)
		if err == nil {
			err = v.host.LeadVirtual(t, want)
		}
		switch {
		case err == nil:
			v.led[path] = want
		case errors.Is(err, netlink.ErrNoTarget): // which dockerd is about to make
			if age < sandboxTime {
				pause = newcomerPoll
			}
		default:
			v.log.Warn("a container does not reach services by their virtual addresses", "namespace", path, "err", err)
		}
	}
	return pause
}

func sameService(a, b runtime.VirtualService) bool {
	return a.Address == b.Address && slices.Equal(a.Targets, b.Targets)
}

// ask learns the services of all networks here.
func (v *virtual) ask(ctx context.Context, sandboxes map[string][]string) {
	within := map[string]runtime.Target{} // a container of each network
	for path, networks := range sandboxes {
		t, err := v.host.Resolve(path)
		for _, id := range networks {
			if _, has := within[id]; err == nil && !has {
				within[id] = t
			}
		}
	}
	for id, t := range within {
		limited, cancel := context.WithTimeout(ctx, virtualPatience)
		addresses, err := v.engine.VirtualAddresses(limited, id)
		cancel()
		if err != nil { // what was led stays
			v.log.Debug("a network's services are not known", "network", id, "err", err)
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

// tasks lists those of a service that take connections: they are healthy, and nobody has told them to end. Only Docker's name server says
// so, to containers of the network.
func (v *virtual) tasks(ctx context.Context, t runtime.Target, service string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, virtualPatience)
	defer cancel()
	asks := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
		err = v.host.WithinTarget(t, func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, netip.AddrPortFrom(runtime.Embedded(), 53).String())
			return err
		})
		return conn, err
	}}
	all, err := asks.LookupNetIP(ctx, "ip4", "tasks."+service+".")
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return nil, nil
	}
	for i, a := range all {
		all[i] = a.Unmap()
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return all, err
}
