package containers

import (
	"cmp"
	"context"
	"encoding/hex"
	"net/netip"
	"os"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
)

// absentIPv6 returns the IPv6 addresses that an owner's interfaces should have, but lack. That happens if IPv6 is switched off in the
// namespace, or if the MTU is below 1280.
func (cs *Containers) absentIPv6(owner string) (absent []netip.Prefix) {
	r, _ := cs.recordOf(owner)
	for _, p := range cs.Ports.Of(cmp.Or(r.Owner, owner)) {
		if six := slices.DeleteFunc(slices.Clone(p.Addresses), func(a netip.Prefix) bool { return a.Addr().Is4() }); len(six) > 0 {
			has := cs.hasAddress(p)
			absent = append(absent, slices.DeleteFunc(six, func(a netip.Prefix) bool { return has(a.Addr()) })...)
		}
	}
	return absent
}

// hasAddress returns a function that reports whether a port's interface has an IPv6 address. In doubt it has.
func (cs *Containers) hasAddress(p ports.Port) func(netip.Addr) bool {
	if cs.Bridge == nil && p.Target.Kind == runtime.ByPID { // without root, Ports.Interface does not ask the kernel
		table, err := os.ReadFile("/proc/" + p.Target.Text + "/net/if_inet6")
		return func(a netip.Addr) bool {
			return err != nil || strings.Contains(string(table), hex.EncodeToString(a.AsSlice()))
		}
	}
	_, list, there, err := cs.Ports.Interface(p)
	return func(a netip.Addr) bool { return err != nil || !there || slices.Contains(addrsOf(list), a) }
}

// unregisterAbsent removes an owner's names for the addresses that absentIPv6 has returned.
func (cs *Containers) unregisterAbsent(ctx context.Context, owner string, absent []netip.Prefix) {
	if len(absent) > 0 { // nil would mean all addresses
		cs.Names.UnregisterNames(ctx, owner, absent)
	}
}

// checkIPv6 removes the names of the addresses that a container has lost while it started. A runtime applies --sysctl after hooks and
// plugins.
func (cs *Containers) checkIPv6(ctx context.Context, id string) {
	if !slices.ContainsFunc(cs.Names.Registered(id), func(r dns.Record) bool { return r.Addr.Is6() }) {
		return
	}
	if release, err := cs.Hold(ctx, id); err == nil {
		defer release()
		cs.unregisterAbsent(ctx, id, cs.absentIPv6(id))
	}
}
