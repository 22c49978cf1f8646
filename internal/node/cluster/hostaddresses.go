package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// HostAddresses finds the addresses at which other hosts may reach this one.
type HostAddresses struct {
	Cfg config.Config
	Log *slog.Logger
}

// Candidates returns the advertised addresses, followed by the host's own.
func (h HostAddresses) Candidates() []string {
	own := h.withPort(h.own())
	slices.Sort(own)
	return slices.Concat(h.Cfg.Advertise, slices.Compact(own))
}

// own returns the configured host address, or else the addresses of the interfaces that are up. Those of local bridges count only if
// there are no others.
func (h HostAddresses) own() []netip.Addr {
	if h.Cfg.Host.IsValid() {
		return []netip.Addr{h.Cfg.Host.Unmap()}
	}
	ifaces, errList := net.Interfaces()
	local, err := netns.LocalBridges(new(vnl.Handle), func(name string) bool { return !strings.HasPrefix(name, config.BridgeName) })
	failure.Note(h.Log, cmp.Or(errList, err), "cannot list interfaces; other hosts may not learn this one's addresses")
	var outer, inner []netip.Addr
	for _, i := range ifaces {
		switch {
		case i.Flags&net.FlagUp == 0:
		case local[i.Index]:
			inner = append(inner, AddressesOf(i)...)
		default:
			outer = append(outer, AddressesOf(i)...)
		}
	}
	if len(outer) == 0 {
		return inner
	}
	return outer
}

// withPort formats the addresses with this host's port.
func (h HostAddresses) withPort(addrs []netip.Addr) (out []string) {
	for _, a := range addrs {
		out = append(out, netip.AddrPortFrom(a, uint16(h.Cfg.Port)).String())
	}
	return out
}

// AddressesOf returns the addresses of an interface that other hosts may reach. It returns nil for weave's own interfaces.
func AddressesOf(i net.Interface) []netip.Addr {
	if strings.HasPrefix(i.Name, config.BridgeName) || strings.HasPrefix(i.Name, runtime.HostPrefix) {
		return nil
	}
	addrs, err := i.Addrs()
	if err != nil {
		return nil
	}
	var out []netip.Addr
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			out = append(out, p.Addr())
		}
	}
	return out
}

// WatchAddresses reports changes of the host's addresses to the mesh, and wakes the data sessions so that peers see traffic from the new
// addresses.
func (l *Mesh) WatchAddresses(ctx context.Context, host HostAddresses) error {
	changes := netns.WatchHost() // before the first listing, so that no change is missed
	defer changes.Close()
	last := host.Candidates()
	for at := range ticker.Every(ctx, addressInterval) {
		if !changes.Any(at) {
			continue
		}
		now := host.Candidates()
		if slices.Equal(now, last) {
			continue
		}
		last = now
		l.Sessions.Rouse()
		if l.Submit(ctx, peer.LocalAddresses{Addresses: now}) != nil {
			return nil
		}
	}
	return nil
}

// addressInterval is how often the host's addresses are checked.
const addressInterval = 3 * time.Second

// likely returns the addresses at which newcomers may reach this host, likeliest first.
func (h HostAddresses) likely() []string {
	found := h.own()
	slices.SortStableFunc(found, func(a, b netip.Addr) int { return cmp.Compare(a.BitLen(), b.BitLen()) })
	return slices.Concat(h.Cfg.Advertise, h.withPort(found))
}

// Likeliest returns the HOST:PORT at which a device elsewhere most likely reaches this host, or "". It prefers a public address.
func (h HostAddresses) Likeliest() string {
	all := h.likely()
	if len(h.Cfg.Advertise) > 0 {
		if a, err := netip.ParseAddr(all[0]); err == nil {
			return h.withPort([]netip.Addr{a})[0]
		}
		return all[0]
	}
	slices.SortStableFunc(all, func(a, b string) int { return cmp.Compare(unlikeliness(a), unlikeliness(b)) })
	return cmp.Or(all...)
}

// sharedAddresses is the range behind providers' NATs (RFC 6598). Other VPNs use it too, and only their members reach it.
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

// unlikeliness orders IP:PORT as an endpoint for devices: public IPv4, private IPv4, shared IPv4, IPv6.
func unlikeliness(text string) int {
	switch at, _ := netip.ParseAddrPort(text); {
	case !at.Addr().Is4():
		return 3
	case sharedAddresses.Contains(at.Addr()):
		return 2
	case at.Addr().IsPrivate():
		return 1
	}
	return 0
}

// LANs returns the subnets of the host's interfaces, without those of weave and of container engines.
func (h HostAddresses) LANs() (all []netip.Prefix) {
	own := h.own()
	addrs, _ := net.InterfaceAddrs() // own logs a failure
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && slices.Contains(own, p.Addr()) {
			all = append(all, p.Masked())
		}
	}
	return all
}

// inviting returns the addresses of this host to put in an invitation, likeliest first.
func (h HostAddresses) inviting() []string {
	out := h.likely()
	for i, text := range out {
		if at, err := netip.ParseAddrPort(text); err == nil && at.Port() == control.DefaultPort {
			out[i] = at.Addr().String()
		}
	}
	return out[:min(len(out), maxInvitedAt)]
}

const maxInvitedAt = 4 // addresses per invitation
