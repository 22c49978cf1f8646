package run

import (
	"errors"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/stack/host"
	"weave.example/weave/tun"
)

const (
	outletName   = "ethout"
	outletMTU    = 1500
	outletMetric = 2048 // a daemon with --egress adds default routes too, which take precedence
)

// The gateway exists only as a neighbour entry. The outlet has the spare addresses where the program has none of that family.
var (
	gatewayMAC = net.HardwareAddr{0x02, 0, 169, 254, 1, 1}
	families   = []struct{ gateway, spare netip.Addr }{
		{netip.MustParseAddr("169.254.1.1"), netip.MustParseAddr("192.0.0.2")},
		{netip.MustParseAddr("fe80::1"), netip.MustParseAddr("fd00:169:254::2")},
	}
)

// openOutlet gives the calling thread's network namespace default routes through the host's sockets. It returns the outlet's IPv4 address.
//
// The outlet repeats the program's addresses in weave's network. Programs that take their own address from the default route thus announce
// one that others can reach.
func openOutlet(addrs []netip.Addr) (own netip.Addr, err error) {
	tap, err := tun.Open(tun.Config{Name: outletName, MTU: outletMTU})
	if err != nil {
		return own, err
	}
	link, err := vnl.LinkByName(outletName)
	if err != nil {
		return own, err
	}
	index := link.Attrs().Index
	for _, f := range families {
		addr := f.spare
		if i := slices.IndexFunc(addrs, func(a netip.Addr) bool { return a.Is4() == f.spare.Is4() }); i >= 0 {
			addr = addrs[i]
		}
		assigned := &vnl.Addr{IPNet: netns.IPNet(netns.Single(addr))}
		if addr.Is6() { // deprecate it, or the kernel would prefer it to weave's deprecated addresses even on ethwe (RFC 6724, rule 3)
			assigned.ValidLft = math.MaxUint32
		}
		err := errors.Join(
			vnl.AddrAdd(link, assigned),
			vnl.NeighSet(&vnl.Neigh{LinkIndex: index, State: vnl.NUD_PERMANENT, IP: f.gateway.AsSlice(), HardwareAddr: gatewayMAC}),
			vnl.RouteAdd(&vnl.Route{LinkIndex: index, Gw: f.gateway.AsSlice(), Flags: int(vnl.FLAG_ONLINK), Priority: outletMetric}))
		if addr.Is6() { // the kernel may lack IPv6
			continue
		}
		if own = addr; err != nil {
			return own, err
		}
	}
	stack, err := host.New(host.Config{MAC: gatewayMAC, MTU: outletMTU})
	if err != nil {
		return own, err
	}
	go forward(tap.Queues()[0], stack.Port())
	go forward(stack.Port(), tap.Queues()[0])
	return own, stack.EnableEgress(host.EgressConfig{Owner: func(netip.Addr, net.HardwareAddr) (string, bool) { return "", true }})
}

// A queue is a TAP device's or the stack's.
type queue interface {
	Control(func(fd uintptr)) error
	TryRead([]byte) (int, error)
	WriteV([][]byte) error
}

// forward copies packets until a queue fails.
func forward(from, to queue) {
	buf, parts := make([]byte, tun.MaxPacket), make([][]byte, 1)
	wait := func(fd uintptr) { _, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1) } // TryRead reports errors
	for {
		n, err := from.TryRead(buf)
		if parts[0] = buf[:n]; n > 0 {
			err = to.WriteV(parts)
		} else if err == nil {
			err = from.Control(wait)
		}
		if err != nil {
			return
		}
	}
}

// TCP states, as /proc/net/tcp prints them, and how long linger waits for a socket in each.
var lingerLimits = map[string]time.Duration{
	"04": 10 * time.Second, "09": 10 * time.Second, "0B": 10 * time.Second, // FIN_WAIT1, LAST_ACK, CLOSING: data may be unsent
	"05": time.Second, "08": time.Second, // FIN_WAIT2, CLOSE_WAIT: a relay may still hold data, or the peer never closes
}

// linger waits for the connections that the program has closed. A program can write and exit at once, and its last data needs the
// interfaces and relays.
func linger() error {
	for start := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		v4, _ := os.ReadFile("/proc/self/net/tcp")
		v6, _ := os.ReadFile("/proc/self/net/tcp6") // missing without IPv6
		var limit time.Duration
		for line := range strings.Lines(string(v4) + string(v6)) {
			if fields := strings.Fields(line); len(fields) > 3 {
				limit = max(limit, lingerLimits[fields[3]])
			}
		}
		if time.Since(start) >= limit {
			return nil
		}
	}
}
