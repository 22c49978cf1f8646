package dataplane

import (
	"context"
	"fmt"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// RefuseOutdated fails if a daemon before api.OldestVersion has left objects in the kernel that this one cannot take over.
func RefuseOutdated(context.Context, *part.Part) error {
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
func (ps *Parts) openHost(_ context.Context, p *part.Part) (err error) {
	own, tap, err := OpenTap(ps.Store, ps.Cfg)
	ps.Tap = tap
	var undo func() error
	p.Close = func() {
		if ps.Tap != nil {
			ps.Tap.Close()
		}
		if undo != nil && ps.Found != nil {
			if err := undo(); err != nil {
				ps.Log.Warn("cannot undo the changes to the host's interfaces; 'weave reset --force' removes them", "err", err)
			}
		}
		if ps.Bridge != nil {
			ps.Bridge.Close()
		}
	}
	if err != nil {
		return err
	}
	if why := ps.Tap.Fallback(); why != nil {
		ps.Log.Warn("the kernel refuses TAP offloads; throughput is lower without them", "err", why)
	}
	uplink := &datapath.LocalPort{Port: datapath.TapPort, Vital: true}
	for _, q := range ps.Tap.Queues() {
		uplink.Queues = append(uplink.Queues, q)
	}
	ps.Data.AddLocal(uplink)
	ps.Bridge, err = netlink.Open(netlink.Config{
		Bridge: own.Bridge, MAC: ps.Name[:], MTU: ps.Cfg.MTU, Tunnels: ps.Cfg.Paths.Tunnels(), Segments: ps.Cfg.Paths.Segments(),
	}, ps.Log.With("part", "netlink"))
	if err != nil {
		return err
	}
	if ps.Cfg.AllowUnenforcedPolicy {
		ps.Bridge.AllowUnenforced()
	}
	ps.Bridge.RouteFrom(ps.Cfg.RouteFrom)
	p.Reset = func(context.Context) error { return ps.Bridge.Reset() }
	if undo, err = ps.Bridge.Checkpoint(); err != nil {
		return fmt.Errorf("ensure bridge: %w", err)
	}
	if err := ps.Bridge.EnsureBridge(); err != nil {
		return err
	}
	if err := ps.Bridge.AddUplink(ps.Tap.Name()); err != nil {
		return err
	}
	return openService(ps.Bridge, ps.Cfg.Names, ps.HostService())
}

// openService adds the service addresses to the bridge, unless a specific listen address is configured. own is the address for programs on
// the host. Call it before attaching containers, which get a route to these addresses.
func openService(bridge *netlink.Host, cfg config.NameConfig, own netip.Addr) error {
	if cfg.Domain == "" || cfg.Listen.IsValid() {
		_ = bridge.RedirectNames(netip.AddrPort{}) // of an earlier daemon; a kernel without nf_tables has none
	}
	if cfg.Domain == "" {
		return nil
	}
	bridge.AnswerNames(cfg.Listen)
	if cfg.Listen.IsValid() && !cfg.Listen.Addr().IsUnspecified() {
		return nil
	}
	return bridge.EnsureService([]netip.Addr{runtime.ServiceAddress(), own}, !cfg.Listen.IsValid())
}

// HostService returns the name server's address for programs on the host. Without a bridge they cannot reach it.
func (ps *Parts) HostService() netip.Addr {
	if ps.Bridge == nil {
		return runtime.ServiceAddress()
	}
	return ServiceAddress(ps.Bridge.Name())
}
