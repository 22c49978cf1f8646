package lab

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// VXLANPort is the UDP port of weave's kernel path.
const VXLANPort = 6784

// VXLAN returns a frame with the header of a VXLAN network (RFC 7348, section 5).
func VXLAN(vni uint32, frame []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{8, 0, 0, 0}, vni<<8), frame...)
}

// A Forger sends UDP to the kernel path's port, in the ways that are open to the users and containers of a host.
type Forger struct {
	host      *Host
	container *Container
}

// NewForger gives the host a bridge with masquerading, as an engine would, and a container on it.
func (h *Host) NewForger() (*Forger, error) {
	c, err := h.NewContainer()
	if err != nil {
		return nil, err
	}
	const masquerade = `chain post { type nat hook postrouting priority 100; ip saddr 172.19.0.0/24 masquerade; ip6 saddr fd19::/64 masquerade; }`
	return &Forger{h, c}, errors.Join(
		Bridge(h.NS, "engine0", 1500), Veth(h.NS, "forger", c.NS, "eth0", 1500), Enslave(h.NS, "forger", "engine0"),
		h.AddAddr("engine0", "172.19.0.1/24"), h.AddAddr("engine0", "fd19::1/64"), c.AddAddr("eth0", "172.19.0.2/24"), c.AddAddr("eth0", "fd19::2/64"),
		c.addRoute("eth0", "0.0.0.0/0", "172.19.0.1"), c.addRoute("eth0", "::/0", "fd19::1"),
		h.Sysctl("net/ipv4/ip_forward", "1"), h.Sysctl("net/ipv6/conf/all/forwarding", "1"),
		h.Sysctl("net/ipv4/conf/all/rp_filter", "0"), h.Sysctl("net/ipv4/conf/engine0/rp_filter", "0"),
		h.replaceTable("inet", "labforger", masquerade))
}

// Send sends one datagram in each way, and returns the names of the ways. Some lead to the peer with the host's address as their source,
// and the others to the host with the peer's. Send ignores that the host's rules refuse a datagram.
func (f *Forger) Send(peer *Host, v6 bool, payload func(way string) []byte) (ways []string, err error) {
	own, other, gateway, all := f.host.IP, peer.IP, "172.19.0.1", "10.99.0.255"
	if v6 {
		own, other, gateway, all = f.host.IP6, peer.IP6, "fd19::1", "ff02::1"
	}
	for _, w := range []struct {
		name     string
		in       *NS
		from, to string
		hidden   bool
	}{
		{"user", f.host.NS, own, other, false},
		{"user, hidden", f.host.NS, own, other, true},
		{"user, to all", f.host.NS, own, all, false},
		{"user as peer", f.host.NS, other, own, false},
		{"container", f.container.NS, "", other, false},
		{"container as peer", f.container.NS, other, gateway, false},
	} {
		ways = append(ways, w.name)
		failed := w.in.Do(func() error { return sendAs(w.from, netip.MustParseAddr(w.to), payload(w.name), w.hidden) })
		if failed != nil && !errors.Is(failed, unix.EPERM) && !errors.Is(failed, unix.EIO) { // EIO: older kernels cannot segment for IPsec
			err = errors.Join(err, fmt.Errorf("%s: %w", w.name, failed))
		}
	}
	return ways, err
}

// sendAs sends a datagram to VXLANPort from any address. If it is hidden, it is the second segment of a larger one.
func sendAs(from string, to netip.Addr, payload []byte, hidden bool) error {
	family := unix.AF_INET
	if to.Is6() {
		family = unix.AF_INET6
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	err = errors.Join(unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT, 1), unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BROADCAST, 1))
	if to.IsMulticast() {
		err = errors.Join(err, unix.BindToDevice(fd, "eth0"))
	}
	if from != "" {
		err = errors.Join(err, unix.Bind(fd, sockaddrOf(netip.MustParseAddr(from), 0)))
	}
	if hidden {
		err = errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_UDP, unix.UDP_SEGMENT, len(payload)))
		payload = slices.Concat(make([]byte, len(payload)), payload)
	}
	if err != nil {
		return fmt.Errorf("prepare the socket: %v", err) // not wrapped: this EPERM is no refused datagram
	}
	return unix.Sendto(fd, payload, 0, sockaddrOf(to, VXLANPort))
}

func sockaddrOf(a netip.Addr, port int) unix.Sockaddr {
	if a.Is4() {
		return &unix.SockaddrInet4{Addr: a.As4(), Port: port}
	}
	return &unix.SockaddrInet6{Addr: a.As16(), Port: port}
}
