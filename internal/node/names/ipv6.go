package names

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// absentIPv6 returns the IPv6 addresses that an owner's interfaces should have, but lack. That happens if IPv6 is switched off in the
// namespace, or if the MTU is below 1280.
func (g *Registrar) absentIPv6(owner string) (absent []netip.Prefix) {
	r, _ := g.Records.Get(owner)
	for _, p := range g.Ports.Of(cmp.Or(r.Owner, owner)) {
		if six := slices.DeleteFunc(slices.Clone(p.Addresses), func(a netip.Prefix) bool { return a.Addr().Is4() }); len(six) > 0 {
			has := g.hasAddress(p)
			absent = append(absent, slices.DeleteFunc(six, func(a netip.Prefix) bool { return has(a.Addr()) })...)
		}
	}
	return absent
}

// hasAddress returns a function that reports whether a port's interface has an IPv6 address. In doubt it has.
func (g *Registrar) hasAddress(p ports.Port) func(netip.Addr) bool {
	if g.Bridge == nil && p.Target.Kind == runtime.ByPID { // without root, Ports.Interface does not ask the kernel
		table, err := os.ReadFile("/proc/" + p.Target.Text + "/net/if_inet6")
		return func(a netip.Addr) bool {
			return err != nil || strings.Contains(string(table), hex.EncodeToString(a.AsSlice()))
		}
	}
	_, list, there, err := g.Ports.Interface(p)
	return func(a netip.Addr) bool { return err != nil || !there || slices.Contains(ports.Addrs(list), a) }
}

// checkIPv6 removes the names of the addresses that a container has lost while it started. A runtime applies --sysctl after hooks and
// plugins.
func (g *Registrar) checkIPv6(ctx context.Context, id string) {
	if !slices.ContainsFunc(g.Names.Registered(id), func(r dns.Record) bool { return r.Addr.Is6() }) {
		return
	}
	if release, err := g.Records.Hold(ctx, id); err == nil {
		defer release()
		g.Names.UnregisterNames(ctx, id, g.absentIPv6(id))
	}
}

// Resize sets the MTU of all interfaces. Those that get their IPv6 addresses back with it also get the routes and names for them.
func (g *Registrar) Resize(ctx context.Context, mtu int) error {
	absent := map[string][]netip.Prefix{}
	for _, p := range g.Ports.All() {
		absent[p.OwnerID()] = g.absentIPv6(p.OwnerID())
	}
	errs := []error{g.Ports.Resize(ctx, mtu)}
	for owner, list := range absent {
		if len(list) > 0 {
			errs = append(errs, g.regainIPv6(ctx, owner, list))
		}
	}
	return errors.Join(errs...)
}

// regainIPv6 adds the routes and names for those of an owner's absent addresses that have returned.
func (g *Registrar) regainIPv6(ctx context.Context, owner string, absent []netip.Prefix) error {
	back := runtime.Remove(absent, g.absentIPv6(owner))
	named := slices.DeleteFunc(g.Records.Sharing(owner), func(id string) bool { return id == owner })
	var errs []error
	for _, p := range g.Ports.Of(owner) {
		list := slices.DeleteFunc(slices.Clone(back), func(a netip.Prefix) bool { return !slices.Contains(p.Addresses, a) })
		if len(list) == 0 {
			continue
		}
		var routes []runtime.NextHop
		for _, route := range p.Endpoint.Reply.Routes {
			if route.To.Addr().Is6() {
				routes = append(routes, runtime.NextHop(route))
			}
		}
		errs = append(errs, g.Bridge.AddRoutes(p.Target, p.Name(), routes))
		for _, id := range append(named, owner) {
			errs = append(errs, g.extendNames(ctx, id, p, list))
		}
	}
	return errors.Join(errs...)
}

// extendNames registers the names that id has on a port for more of the port's addresses.
func (g *Registrar) extendNames(ctx context.Context, id string, p ports.Port, more []netip.Prefix) error {
	release, err := g.Records.Hold(ctx, id)
	if err != nil {
		return err
	}
	defer release()
	had, _ := g.Records.Get(id)
	var added []dns.Record
	for _, r := range g.Names.Records(id) {
		single := func(x inventory.Extra) bool { return x.Addr == r.Addr && g.Cfg.Names.Same(x.Name, r.Name) } // dns-add gave it for one address
		if r.Addr.Is6() || !slices.Contains(ports.Addrs(p.Addresses), r.Addr) || slices.ContainsFunc(had.Extras, single) {
			continue
		}
		for _, a := range more {
			r.Addr = a.Addr()
			added = append(added, r)
		}
	}
	if len(added) == 0 { // names may be off
		return nil
	}
	return g.Names.Add(ctx, added)
}
