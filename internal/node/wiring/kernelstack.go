package wiring

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/net/icmp"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	overlay "weave.example/weave/stack/host"
)

// underlayInterval is how often the routes to sites are checked against the peers' addresses.
const underlayInterval = 3 * time.Second

// KernelStack is the Stack of a host with a bridge. It writes no rules before the first Set for segment 0, so that those of the previous run
// stay until their successors are complete.
type KernelStack struct {
	bridge   *netlink.Host
	mac      runtime.MAC
	segments Segments
	log      *slog.Logger
	relay    *overlay.Relay
	relayed  *relayedPorts
	veths    map[uint16]*veth
	cleared  map[netip.AddrPort]bool // the ports with a PROXY header that no connection bypasses; see endBypasses
}

// A veth is the host's interface in a segment other than 0.
type veth struct {
	network string
	link    runtime.HostLink
	release func() // of the segment
}

// newKernelStack returns the Stack of a bridge with a MAC address.
func newKernelStack(bridge *netlink.Host, mac runtime.MAC, segments Segments, log *slog.Logger) *KernelStack {
	k := &KernelStack{bridge: bridge, mac: mac, segments: segments, log: log, relay: overlay.NewRelay(), veths: map[uint16]*veth{}}
	k.relayed = newRelayedPorts(k.listen)
	return k
}

// Close stops the relayed ports. The interfaces and the kernel's forwarding stay.
func (k *KernelStack) Close() { k.relay.Close() }

// Link implements Stack.
func (k *KernelStack) Link(segment uint16) HostLink {
	if segment == 0 {
		mac, addresses, exists := k.bridge.Exposed()
		return HostLink{Exists: exists, Name: k.bridge.Name(), MAC: cmp.Or(mac, k.mac), Addresses: addresses}
	}
	l := HostLink{Name: runtime.HostLink{Segment: segment}.Name(k.bridge.Name()), MAC: k.macIn(segment)}
	device, err := net.InterfaceByName(l.Name)
	if err != nil {
		return l
	}
	l.Exists = true
	addresses, _ := device.Addrs() // the device may have gone meanwhile
	for _, a := range addresses {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			l.Addresses = append(l.Addresses, p)
		}
	}
	return l
}

// macIn returns the MAC address of a veth. It differs from that of the segment's bridge, which has the host's.
func (k *KernelStack) macIn(segment uint16) runtime.MAC {
	sum := sha256.Sum256(fmt.Appendf(nil, "%x/%d", net.HardwareAddr(k.mac[:]), segment))
	sum[0] = sum[0]&^1 | 2 // unicast, locally administered
	return runtime.MAC(sum[:6])
}

// Set implements Stack. For segment 0 it also installs the rules that let the bridge's containers reach each other.
func (k *KernelStack) Set(i HostInterface) ([]string, error) {
	if i.Segment == 0 {
		return k.bridge.Expose(i.Addresses, i.Had)
	}
	if len(i.Addresses) == 0 {
		return nil, k.removeVeth(i.Segment)
	}
	v := k.veths[i.Segment]
	if v == nil {
		_, release, err := k.segments.Hold(i.Segment)
		if err != nil {
			return nil, err
		}
		v = &veth{release: release}
		k.veths[i.Segment] = v
	}
	v.network = i.Network
	v.link = runtime.HostLink{Segment: i.Segment, MAC: k.macIn(i.Segment), Addresses: i.Prefixes(), Open: i.Open, Forwards: i.Forwards}
	if err := k.passVeths(); err != nil {
		return nil, err
	}
	return nil, k.bridge.EnsureHostLink(v.link)
}

func (k *KernelStack) removeVeth(segment uint16) error {
	if err := k.bridge.RemoveHostLink(segment); err != nil {
		return err
	}
	if v := k.veths[segment]; v != nil {
		v.release()
		delete(k.veths, segment)
	}
	return k.passVeths()
}

// passVeths writes the rules for all veths.
func (k *KernelStack) passVeths() error {
	var links []runtime.HostLink
	byName := func(a, b *veth) int { return cmp.Compare(a.network, b.network) }
	for _, v := range slices.SortedFunc(maps.Values(k.veths), byName) {
		links = append(links, v.link)
	}
	return k.bridge.PassHostLinks(links)
}

// Route implements Stack.
func (*KernelStack) Route(netip.Addr) HostRoute { return HostRoute{Possible: true} }

// Dial implements Stack.
func (*KernelStack) Dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	return overlay.DialKernel(ctx, "tcp", to)
}

// Forward implements Stack. The kernel cannot forward from or to loopback addresses, so this process relays those. Its listeners also keep
// other programs from binding a forwarded port. It also relays the ports with a PROXY header, and those marked Relayed.
func (k *KernelStack) Forward(list []HostPort) error {
	forwarded, relayed := splitPorts(list)
	kernelErr := k.bridge.Forward(forwarded)
	relayErr := k.relayed.forward(relayed)
	if kernelErr == nil {
		kernelErr = k.endBypasses(list, forwarded)
	} else {
		k.cleared = nil // the rules are unknown now
	}
	return errors.Join(kernelErr, relayErr)
}

func (k *KernelStack) listen(p HostPort) (*overlay.Forward, error) {
	if p.ProxyProtocol {
		return k.relay.PublishProxied(p.At, p.Targets)
	}
	return k.relay.Publish(p.Proto, p.At, p.Targets)
}

// Ping implements Stack with a raw socket. That receives all replies to this host, so the request has random data.
func (*KernelStack) Ping(ctx context.Context, to netip.Addr) (time.Duration, error) {
	network := "ip4:icmp"
	wildcard := "0.0.0.0"
	if to.Is6() {
		network = "ip6:ipv6-icmp"
		wildcard = "::"
	}
	c, err := icmp.ListenPacket(network, wildcard)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	request := icmp.Echo{ID: rand.IntN(1 << 16), Seq: 1, Data: binary.BigEndian.AppendUint64(make([]byte, pingSize-8), rand.Uint64())}
	took, err := overlay.Echo(ctx, c, &net.IPAddr{IP: to.AsSlice()}, to.Is6(), request)
	if err != nil {
		return 0, api.Invalid(err.Error())
	}
	return took, nil
}

// WatchRules restores the host's rules whenever the kernel reports a change, until ctx ends.
func (k *KernelStack) WatchRules(ctx context.Context) error {
	failure.Supervise(ctx, k.log, func(ctx context.Context) error { return netlink.UnlessUnfiltered(k.bridge.WatchRules(ctx)) },
		"cannot watch the host's firewall rules; they are not restored after a flush")
	return nil
}

// WatchUnderlay removes the host's route to a site when a peer appears in its subnet, and retries the routes that failed, until ctx ends.
func (k *KernelStack) WatchUnderlay(ctx context.Context) error {
	for range ticker.Every(ctx, underlayInterval) {
		_ = k.bridge.CheckUnderlay() // it reports its failure
	}
	return nil
}
