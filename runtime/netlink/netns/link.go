package netns

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"unsafe"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// HasLink reports whether an interface exists. Callers poll it, so it uses a raw system call, see package ticker.
func (s *NS) HasLink(name string) bool {
	s.ioctlOnce.Do(func() {
		_ = s.Do(func() (err error) {
			s.ioctlFD, err = unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
			return err
		})
	})
	var request [40]byte // struct ifreq, netdevice(7)
	if s.ioctlFD <= 0 || len(name) >= unix.IFNAMSIZ {
		return false
	}
	copy(request[:], name)
	_, _, errno := unix.RawSyscall(unix.SYS_IOCTL, uintptr(s.ioctlFD), unix.SIOCGIFINDEX, uintptr(unsafe.Pointer(&request[0])))
	return errno == 0
}

// Send sends an Ethernet frame from an interface. It is not safe for concurrent use. It keeps its socket open, because closing one takes
// about 10 ms (packet_release waits for an RCU grace period).
func (s *NS) Send(index int, frame []byte) error {
	if s.packets == 0 {
		err := s.Do(func() (err error) {
			s.packets, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
			return err
		})
		if err != nil {
			s.packets = 0
			return fmt.Errorf("packet socket: %w", err)
		}
	}
	if err := unix.Sendto(s.packets, frame, 0, &unix.SockaddrLinklayer{Ifindex: index}); err != nil {
		return fmt.Errorf("send: %w", err)
	}
	return nil
}

// DeleteLink removes an interface if it exists.
func (s *NS) DeleteLink(name string) error {
	link, err := s.LinkByName(name)
	if err == nil {
		err = s.LinkDel(link)
	}
	if IsGone(err) {
		return nil
	}
	return err
}

// IsUp reports whether an interface is administratively up.
func IsUp(a *vnl.LinkAttrs) bool { return a.Flags&net.FlagUp != 0 }

// IsGone reports whether err means that an interface does not exist.
func IsGone(err error) bool {
	_, missing := errors.AsType[vnl.LinkNotFoundError](err)
	return missing || errors.Is(err, unix.ENODEV)
}

// Retry calls list again while its dump is interrupted by concurrent changes, up to 20 times.
func Retry[T any](list func() (T, error)) (out T, err error) {
	for range 20 {
		if out, err = list(); !errors.Is(err, vnl.ErrDumpInterrupted) {
			break
		}
	}
	return out, err
}

// Prefix converts n, which may be nil, and reports whether it is valid.
func Prefix(n *net.IPNet) (netip.Prefix, bool) {
	if n == nil {
		return netip.Prefix{}, false
	}
	addr, ok := netip.AddrFromSlice(n.IP)
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(addr.Unmap(), bits), ok
}

// IPNet is the inverse of Prefix.
func IPNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

// Single returns the prefix that contains only a.
func Single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// Everything returns 0.0.0.0/0 or ::/0.
func Everything(v6 bool) *net.IPNet {
	if v6 {
		return IPNet(netip.PrefixFrom(netip.IPv6Unspecified(), 0))
	}
	return IPNet(netip.PrefixFrom(netip.IPv4Unspecified(), 0))
}

// Flow is a connection that the kernel tracks.
type Flow struct {
	UDP    bool
	From   netip.AddrPort // the source of its first packet
	Back   netip.AddrPort // the source after NAT
	To     netip.AddrPort // the destination of its first packet
	Target netip.AddrPort // the destination after NAT
}

// flowFilter implements vnl.CustomConntrackFilter.
type flowFilter func(Flow) bool

func (match flowFilter) MatchConntrackFlow(f *vnl.ConntrackFlow) bool {
	end := func(ip net.IP, port uint16) netip.AddrPort {
		a, _ := netip.AddrFromSlice(ip)
		return netip.AddrPortFrom(a.Unmap(), port)
	}
	return match(Flow{
		UDP:  f.Forward.Protocol == unix.IPPROTO_UDP,
		From: end(f.Forward.SrcIP, f.Forward.SrcPort), Back: end(f.Reverse.DstIP, f.Reverse.DstPort),
		To: end(f.Forward.DstIP, f.Forward.DstPort), Target: end(f.Reverse.SrcIP, f.Reverse.SrcPort),
	})
}

// DeleteFlows deletes the flows of an address family that match, so that NAT translates their next packet afresh.
func (s *NS) DeleteFlows(family vnl.InetFamily, match func(Flow) bool) error {
	return s.Do(func() error {
		_, err := vnl.ConntrackDeleteFilters(vnl.ConntrackTable, family, flowFilter(match))
		return err
	})
}

// ErrTorn reports that an interface with open sockets has been removed. The daemon must restart.
var ErrTorn = errors.New("an interface that weave needs was removed")

// LinkTraffic returns the counters of all interfaces by name. It reads /proc/net/dev, which costs a fraction of a netlink dump.
func (s *NS) LinkTraffic() (map[string]runtime.Traffic, error) {
	var text []byte
	if err := s.Do(func() (err error) { text, err = os.ReadFile("/proc/thread-self/net/dev"); return err }); err != nil {
		return nil, err
	}
	const receivedBytes, sentBytes = 0, 8 // columns, see proc_net(5)
	all := map[string]runtime.Traffic{}
	for line := range strings.Lines(string(text)) {
		name, rest, _ := strings.Cut(line, ":")
		if columns := strings.Fields(rest); len(columns) > sentBytes {
			var t runtime.Traffic
			t.Received, _ = strconv.ParseUint(columns[receivedBytes], 10, 64)
			t.Sent, _ = strconv.ParseUint(columns[sentBytes], 10, 64)
			all[strings.TrimSpace(name)] = t
		}
	}
	return all, nil
}
