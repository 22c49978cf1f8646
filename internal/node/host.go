package node

import (
	"context"
	"fmt"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/node/wiring/rootless"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	overlay "weave.example/weave/stack/host"
)

// refuseOutdated fails if a daemon before api.OldestVersion has left objects in the kernel that this one cannot take over.
func refuseOutdated(context.Context, *part) error {
	host, err := netlink.Open(netlink.Config{}, nil)
	if err != nil {
		return nil // openHost reports it
	}
	defer host.Close()
	if host.Outdated() {
		return api.Outdated("the daemon that has set them up")
	}
	return nil
}

// openHost creates the TAP device and the bridge. The TAP comes first: only one process can hold it, so
// it locks the bridge against other daemons.
func (n *node) openHost(_ context.Context, p *part) (err error) {
	own, tap, err := dataplane.OpenTap(n.store, n.cfg)
	n.tap = tap
	var undo func() error
	p.close = func() {
		if n.tap != nil {
			n.tap.Close()
		}
		if undo != nil && n.found != nil {
			if err := undo(); err != nil {
				n.log.Warn("cannot undo the changes to the host's interfaces; 'weave reset --force' removes them", "err", err)
			}
		}
		if n.bridge != nil {
			n.bridge.Close()
		}
	}
	if err != nil {
		return err
	}
	if why := n.tap.Fallback(); why != nil {
		n.log.Warn("the kernel refuses TAP offloads; throughput is lower without them", "err", why)
	}
	uplink := &datapath.LocalPort{Port: datapath.TapPort, Vital: true}
	for _, q := range n.tap.Queues() {
		uplink.Queues = append(uplink.Queues, q)
	}
	n.dp.AddLocal(uplink)
	n.bridge, err = netlink.Open(netlink.Config{
		Bridge: own.Bridge, MAC: n.memory.Name[:], MTU: n.cfg.MTU, Tunnels: n.cfg.Paths.Tunnels(), Segments: n.cfg.Paths.Segments(),
	}, n.log.With("part", "netlink"))
	if err != nil {
		return err
	}
	if n.cfg.AllowUnenforcedPolicy {
		n.bridge.AllowUnenforced()
	}
	n.bridge.RouteFrom(n.cfg.RouteFrom)
	n.host = n.bridge
	p.reset = func(context.Context) error { return n.bridge.Reset() }
	if undo, err = n.bridge.Checkpoint(); err != nil {
		return fmt.Errorf("ensure bridge: %w", err)
	}
	if err := n.bridge.EnsureBridge(); err != nil {
		return err
	}
	if err := n.bridge.AddUplink(n.tap.Name()); err != nil {
		return err
	}
	return names.OpenService(n.bridge, n.cfg.Names, n.hostService())
}

// openUserHost creates the wiring and the TCP/IP stack of a daemon without root.
func (n *node) openUserHost(_ context.Context, p *part) (err error) {
	cfg := n.rootlessConfig()
	if n.cfg.Egress {
		cfg.Egress = &overlay.EgressConfig{
			DeniedPorts: []uint16{uint16(n.cfg.Port)},
			Allow: func(_, network string, to netip.AddrPort) bool { // overlay addresses must not be dialled outside
				c := n.cfg.Addresses
				return !(c.Range.IsValid() && c.Range.Contains(to.Addr())) && !(c.V6.IsValid() && c.V6.Contains(to.Addr())) &&
					!isTunnel(n.mesh.View.Load(), network, to)
			},
		}
	}
	if n.rootless, n.presence, err = rootless.Open(n.dp, cfg); err != nil {
		return err
	}
	n.host = n.rootless
	p.loop(serveHost, "run the host's stack", n.presence.Run)
	p.reset = func(context.Context) error { return n.rootless.Reset() }
	p.close = func() {
		n.presence.Close()
		n.rootless.Close()
	}
	return nil
}

func (n *node) rootlessConfig() rootless.Config {
	return rootless.Config{
		MAC: n.memory.Name[:], MTU: n.cfg.MTU, Names: n.cfg.Names.Domain != "", OwnerID: ports.OwnerID, Keeper: n.keeper,
		Log: n.log.With("part", "namespaces"),
	}
}

// hostService returns the name server's address for programs on the host. Without a bridge they cannot reach it.
func (n *node) hostService() netip.Addr {
	if n.bridge == nil {
		return runtime.ServiceAddress()
	}
	return dataplane.ServiceAddress(n.bridge.Name())
}

// openGuard opens the repair of the bridge and its ports.
func (n *node) openGuard(_ context.Context, p *part) error {
	guard := &wiring.Guard{Bridge: n.bridge, Ports: n.ports, Log: n.log}
	p.loop(takeInterfaces, "interfaces", n.unlessReset(guard.Run))
	p.describe = func(_ context.Context, d *api.Description) {
		d.AddProblems(api.ProblemInterference, guard.Interference())
	}
	return nil
}

// chooseMTU sets the initial MTU for --mtu auto.
func (n *node) chooseMTU(context.Context, *part) (err error) {
	n.cfg.MTU, err = wiring.FirstMTU(n.store)
	return err
}

// openMTU opens the adjustment of the MTU to the paths.
func (n *node) openMTU(_ context.Context, p *part) error {
	mtu := wiring.MTU{Bridge: n.bridge, Resize: n.naming.Resize, Mesh: n.mesh, Sessions: n.sessions, Expected: n.ipam.HasSpace, Store: n.store, Log: n.log}
	p.loop(takeInterfaces, "adjust the MTU", mtu.Run)
	return nil
}
