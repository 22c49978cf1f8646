package wiring

import (
	"context"
	"net/netip"
	"os"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/node/wiring/rootless"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	overlay "weave.example/weave/stack/host"
	"weave.example/weave/tun"
)

// Parts are the parts that create and keep interfaces.
type Parts struct {
	*part.Daemon
	plane   *dataplane.Parts
	cluster *cluster.Parts

	Keeper    *keeper.Keeper
	closeTaps func()             // closes the inherited TAPs that no port has taken
	Default   ports.Wiring       // wires containers to the default network
	Rootless  *rootless.Wiring   // nil with root
	Presence  *rootless.Presence // the host's TCP/IP stack; nil with root
	Ports     *ports.Ports
	Stack     Stack
}

// Open opens the containers' interfaces and the host's own. closeTaps is the result of k.Inherit(keeper.Tap).
func Open(ctx context.Context, d *part.Daemon, plane *dataplane.Parts, c *cluster.Parts, k *keeper.Keeper, closeTaps func()) (*Parts, error) {
	ps := &Parts{Daemon: d, plane: plane, cluster: c, Keeper: k, closeTaps: closeTaps}
	root := !d.Cfg.Rootless
	if root {
		ps.Default = plane.Bridge
	}
	return ps, d.Open(ctx,
		part.If(!root, "set up the host's interfaces", ps.openUserHost),
		part.Always("load containers' interfaces", ps.openPorts),
		part.Always("load the host's addresses", ps.openHostStack),
		part.If(root, "guard the bridge", ps.openGuard),
		part.If(root && !d.Cfg.SharesBridge, "watch the host's firewall", ps.openPassage),
		part.Always("keep containers' files", ps.openKeeper),
	)
}

// openUserHost creates the wiring and the TCP/IP stack of a daemon without root.
func (ps *Parts) openUserHost(_ context.Context, p *part.Part) (err error) {
	cfg := ps.rootlessConfig()
	if ps.Cfg.Egress {
		cfg.Egress = &overlay.EgressConfig{
			DeniedPorts: []uint16{uint16(ps.Cfg.Port)},
			Allow: func(_, network string, to netip.AddrPort) bool { // overlay addresses must not be dialled outside
				c := ps.Cfg.Addresses
				return !(c.Range.IsValid() && c.Range.Contains(to.Addr())) && !(c.V6.IsValid() && c.V6.Contains(to.Addr())) &&
					!cluster.IsTunnel(ps.cluster.Mesh.View.Load(), network, to)
			},
		}
	}
	if ps.Rootless, ps.Presence, err = rootless.Open(ps.plane.Data, cfg); err != nil {
		return err
	}
	ps.Default = ps.Rootless
	p.Loop(part.ServeHost, "run the host's stack", ps.Presence.Run)
	p.Reset = func(context.Context) error { return ps.Rootless.Reset() }
	p.Close = func() {
		ps.Presence.Close()
		ps.Rootless.Close()
	}
	return nil
}

func (ps *Parts) rootlessConfig() rootless.Config {
	return rootless.Config{
		MAC: ps.Name[:], MTU: ps.Cfg.MTU, Names: ps.Cfg.Names.Domain != "", OwnerID: ports.OwnerID, Keeper: ps.Keeper,
		Log: ps.Log.With("part", "namespaces"),
	}
}

// openPorts opens the registry of containers' interfaces, with those that an earlier daemon recorded.
func (ps *Parts) openPorts(ctx context.Context, p *part.Part) (err error) {
	cfg := ports.Config{
		Default: ps.Default, Segments: userSegments{ps}, Store: ps.Store, Boot: ports.BootID(),
		Guard: !ps.Cfg.AllowSpoof, Cache: !ps.Cfg.NoFlowCache, Names: ps.Cfg.Names.Domain != "",
		Beside: func(list []netip.Prefix) []netip.Prefix { return ps.Cfg.Addresses.Beside(list) }, Log: ps.Log.With("part", "ports"),
	}
	if ps.plane.Bridge != nil {
		cfg.Persistent = true
		cfg.Segments = &ports.Bridges{
			Host: ps.plane.Bridge, Data: ps.plane.Data,
			Tap: tun.Config{Name: dataplane.TapName, Queues: ps.Cfg.TapQueues(), Backend: ps.plane.Tap.Backend()},
		}
	}
	defer ps.closeTaps()
	if ps.Ports, err = ports.Open(ctx, cfg); err != nil {
		return err
	}
	p.Do(part.TakeInterfaces, ps.Ports.TakeOver)
	p.Reset = func(context.Context) error {
		ps.Ports.StopIntercepting()
		if ps.plane.Bridge == nil { // a bridge removes its segments itself
			ps.Ports.RemoveSegments()
		}
		return nil
	}
	p.Leave = ps.Ports.StopIntercepting
	p.Close = func() { ps.Ports.Close() }
	return nil
}

// userSegments creates segments without root. Only the containers' interfaces outlive the daemon.
type userSegments struct{ *Parts }

// Left implements ports.Opener.
func (userSegments) Left() ([]uint16, error) { return nil, nil }

// Drop implements ports.Opener.
func (userSegments) Drop(uint16) error { return nil }

// Open implements ports.Opener.
func (ps userSegments) Open(number uint16) (ports.Segment, error) {
	cfg := ps.rootlessConfig()
	cfg.Log = cfg.Log.With("segment", number)
	return rootless.OpenSegment(ps.plane.Data, number, cfg)
}

// openHostStack chooses the stack that has the host's own addresses.
func (ps *Parts) openHostStack(_ context.Context, p *part.Part) error {
	if ps.plane.Bridge != nil {
		ps.Stack = ps.openKernelStack(p)
	} else {
		ps.Stack = newUserStack(ps.Presence, ps.Rootless, ps.Ports, ps.Ports.Sites)
	}
	return nil
}

func (ps *Parts) openKernelStack(p *part.Part) Stack {
	kernel := newKernelStack(ps.plane.Bridge, runtime.MAC(ps.Name[:]), ps.Ports, ps.Log)
	p.Close = kernel.Close
	if ps.Cfg.SharesBridge {
		return kernel
	}
	p.Do(part.TakeAddresses, func(context.Context) { // before the exposure, so that the rules are never written without the sites
		_ = ps.plane.Bridge.PassSites(ps.Ports.Sites()) // it writes nothing yet
	})
	p.Loop(part.ServeHost, "watch the host's rules", kernel.WatchRules)
	p.Loop(part.ServeHost, "watch the routes to sites", kernel.WatchUnderlay)
	return kernel
}

// openGuard opens the repair of the bridge and its ports.
func (ps *Parts) openGuard(_ context.Context, p *part.Part) error {
	guard := &Guard{Bridge: ps.plane.Bridge, Ports: ps.Ports, Log: ps.Log}
	p.Loop(part.TakeInterfaces, "interfaces", ps.UnlessReset(guard.Run))
	p.Describe = func(_ context.Context, d *api.Description) {
		d.AddProblems(api.ProblemInterference, guard.Interference())
	}
	return nil
}

// openPassage keeps the host's firewall from dropping the packets between containers.
func (ps *Parts) openPassage(_ context.Context, p *part.Part) error {
	p.Loop(part.ServeHost, "watch the host's firewall", func(ctx context.Context) error {
		subnets := []netip.Prefix{ps.Cfg.Addresses.Range, ps.Cfg.Addresses.V6} // the allocator has cleared V6 if the kernel lacks IPv6
		subnets = slices.DeleteFunc(subnets, func(p netip.Prefix) bool { return !p.IsValid() })
		ps.plane.Bridge.KeepPassage(ctx, subnets)
		return nil
	})
	return nil
}

// openKeeper runs this daemon's keeper. That begins once package names has taken the queues of the previous daemon's.
func (ps *Parts) openKeeper(_ context.Context, p *part.Part) error {
	if ps.plane.Bridge != nil {
		ps.plane.Bridge.KeepSenders(func(owner *os.File) {
			fds := []int{int(owner.Fd()), ps.plane.Bridge.NamespaceFD()}
			ps.Keeper.Put(keeper.Item{Kind: keeper.Senders, Interface: ps.plane.Bridge.Name(), FDs: fds})
		})
	}
	p.Loop(part.StartKeeper, "run the keeper", func(ctx context.Context) error {
		failure.Supervise(ctx, ps.Log, ps.Keeper.Run, "the helper process weave-keeper does not run; a crash would pause containers' traffic and names for longer")
		return nil
	})
	p.Leave = func() {
		if ps.Dismantled() {
			ps.Keeper.Dismiss()
			return
		}
		ps.leaveTransit()
		if err := ps.Keeper.Leave(); err != nil {
			ps.Log.Warn("the helper process weave-keeper does not run; the network's names do not resolve until weave runs again", "err", err)
		}
	}
	return nil
}

// leaveTransit makes the keeper follow the host's IP forwarding, if rules confine that.
func (ps *Parts) leaveTransit() {
	if ps.plane.Bridge == nil || ps.Cfg.SharesBridge {
		return
	}
	if found, _ := ps.plane.Bridge.FollowForwarding(); found { // the keeper repeats a change that has failed
		ps.Keeper.Put(keeper.Item{Kind: keeper.Transit, Interface: ps.plane.Bridge.Name(), FDs: []int{ps.plane.Bridge.NamespaceFD()}})
	}
}
