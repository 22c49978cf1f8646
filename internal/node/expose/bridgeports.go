package expose

import (
	"errors"
	"net/netip"
	"slices"

	"weave.example/weave/runtime"
	overlay "weave.example/weave/stack/host"
)

// bridgePorts forwards ports on a host with a bridge. The kernel cannot forward from or to loopback addresses, so this process relays
// those. Its listeners also keep other programs from binding a forwarded port.
type bridgePorts struct {
	kernel  forwarder
	relay   *overlay.Relay
	relayed *relayedPorts
}

func newBridgePorts(kernel forwarder) *bridgePorts {
	b := &bridgePorts{kernel: kernel, relay: overlay.NewRelay(overlay.Limits{})}
	b.relayed = &relayedPorts{open: map[relayKey]*relayedPort{}, listen: func(key relayKey, to overlay.Target) (*overlay.Forward, error) {
		return b.relay.Publish(key.proto, key.at, to)
	}}
	return b
}

// Forward implements forwarder.
func (b *bridgePorts) Forward(list []runtime.Forwarding) error {
	forwarded, relayed := splitLoopback(list)
	return errors.Join(b.kernel.Forward(forwarded), b.relayed.Forward(relayed))
}

// Close stops the relayed ports. The kernel's forwarding stays.
func (b *bridgePorts) Close() { b.relay.Close() }

// splitLoopback separates the ports that the kernel forwards from those that this process relays. A wildcard port is in both lists.
func splitLoopback(list []runtime.Forwarding) (forwarded, relayed []runtime.Forwarding) {
	forwarded, relayed = make([]runtime.Forwarding, 0, len(list)), make([]runtime.Forwarding, 0, len(list))
	both := map[relayKey][]netip.AddrPort{} // targets of both families, since localhost may resolve to either
	for _, f := range list {
		if f.At.Addr().IsUnspecified() {
			both[portKey(f)] = append(both[portKey(f)], f.Targets...)
		}
	}
	for _, f := range list {
		at := f.At.Addr()
		loop := at.IsLoopback() || slices.ContainsFunc(f.Targets, func(t netip.AddrPort) bool { return t.Addr().IsLoopback() })
		if !loop {
			forwarded = append(forwarded, f)
		}
		switch {
		case loop:
			relayed = append(relayed, f)
		case at.IsUnspecified():
			f.At = netip.AddrPortFrom(loopbackOf(at), f.At.Port())
			f.Targets = both[portKey(f)]
			relayed = append(relayed, f)
		}
	}
	return forwarded, relayed
}

func loopbackOf(a netip.Addr) netip.Addr {
	if a.Is4() {
		return netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	return netip.IPv6Loopback()
}

// portKey returns a forwarding's protocol and port, without its address.
func portKey(f runtime.Forwarding) relayKey {
	return relayKey{f.Proto, netip.AddrPortFrom(netip.Addr{}, f.At.Port())}
}
