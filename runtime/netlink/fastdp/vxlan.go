package fastdp

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
)

// vxlanDF is IFLA_VXLAN_DF, and its value that sets the bit (include/uapi/linux/if_link.h).
const (
	vxlanDF    = 29
	vxlanDFSet = 1
)

// vxlanSpec is a VXLAN device as it is to be.
type vxlanSpec struct {
	name      string
	vni       int
	port      int        // UDP
	v6        bool       // the underlay's family
	local     netip.Addr // what it sends from; invalid: whatever leads to the peer
	sockets   *netns.NS  // where its socket is
	encrypted bool       // what carries it protects it already
}

// vxlanOf is the device of a tunnel; false: the host is to have none.
func (d *Devices) vxlanOf(t Tunnel, name string, cfg Config) (vxlanSpec, bool) {
	spec := vxlanSpec{name: name, vni: vni, port: cfg.Port, v6: t == TunnelIPv6, local: cfg.Local, sockets: d.ns}
	if t != TunnelWireGuard {
		return spec, !cfg.Local.IsValid() || cfg.Local.Is6() == spec.v6
	}
	if cfg.WireGuard == nil {
		return spec, false
	}
	spec.local, spec.sockets, spec.encrypted = cfg.WireGuard.Addr(), cfg.WireGuard.NS, true
	return spec, true
}

// create makes the device in a namespace, from the thread's, in which its socket is. Outer datagrams must not be cut: what does not
// fit has to be told to the sender (the kernel does, net/ipv4/ip_tunnel_core.c), and a path that takes no full frames must not look
// good.
func (s vxlanSpec) create(mtu int, in *netns.NS) error {
	req := nl.NewNetlinkRequest(unix.RTM_NEWLINK, unix.NLM_F_CREATE|unix.NLM_F_EXCL|unix.NLM_F_ACK)
	req.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
	req.AddData(nl.NewRtAttr(unix.IFLA_IFNAME, nl.ZeroTerminated(s.name)))
	req.AddData(nl.NewRtAttr(unix.IFLA_MTU, nl.Uint32Attr(uint32(mtu))))
	if in != s.sockets {
		req.AddData(nl.NewRtAttr(unix.IFLA_NET_NS_FD, nl.Uint32Attr(uint32(in.FD()))))
	}
	info := nl.NewRtAttr(unix.IFLA_LINKINFO, nil)
	info.AddRtAttr(nl.IFLA_INFO_KIND, nl.NonZeroTerminated("vxlan"))
	data := info.AddRtAttr(nl.IFLA_INFO_DATA, nil)
	data.AddRtAttr(nl.IFLA_VXLAN_ID, nl.Uint32Attr(uint32(s.vni)))
	data.AddRtAttr(nl.IFLA_VXLAN_PORT, binary.BigEndian.AppendUint16(nil, uint16(s.port)))
	data.AddRtAttr(nl.IFLA_VXLAN_LEARNING, nl.Uint8Attr(1))
	if !s.encrypted {
		data.AddRtAttr(nl.IFLA_VXLAN_UDP_CSUM, nl.Uint8Attr(1))
	}
	data.AddRtAttr(vxlanDF, nl.Uint8Attr(vxlanDFSet))
	switch {
	case s.v6 && s.local.IsValid():
		data.AddRtAttr(nl.IFLA_VXLAN_LOCAL6, s.local.AsSlice())
	case s.v6:
		data.AddRtAttr(nl.IFLA_VXLAN_LOCAL6, net.IPv6unspecified)
	case s.local.IsValid():
		data.AddRtAttr(nl.IFLA_VXLAN_LOCAL, s.local.AsSlice())
	}
	req.AddData(info)
	_, err := req.Execute(unix.NETLINK_ROUTE, 0)
	return err
}

// tunnelPort are the flags of a VXLAN port. It receives no unicast frames for unknown addresses.
var tunnelPort = []netns.PortFlag{
	{Attr: nl.IFLA_BRPORT_ISOLATED, Value: 1},
	{Attr: nl.IFLA_BRPORT_MULTICAST_ROUTER, Value: netns.RouterAlways},
	{Attr: nl.IFLA_BRPORT_UNICAST_FLOOD, Value: 0},
	{Attr: nl.IFLA_BRPORT_LEARNING, Value: 1},
}

// broadcastPort lets a port have what is for everybody, or not.
func broadcastPort(on bool) []netns.PortFlag {
	value, router := byte(0), byte(0)
	if on {
		value, router = 1, netns.RouterAlways
	}
	return []netns.PortFlag{
		{Attr: nl.IFLA_BRPORT_BCAST_FLOOD, Value: value},
		{Attr: nl.IFLA_BRPORT_MCAST_FLOOD, Value: value},
		{Attr: nl.IFLA_BRPORT_MULTICAST_ROUTER, Value: router},
	}
}

// packetSocket makes a socket on an interface of the thread's namespace that gets frames of one type, or none for type 0.
// With vnet what is written to it begins with a virtio-net header.
func packetSocket(index int, ethertype uint16, vnet bool) (*os.File, error) {
	kind := unix.SOCK_RAW | unix.SOCK_CLOEXEC
	if vnet {
		kind |= unix.SOCK_NONBLOCK
	}
	fd, err := unix.Socket(unix.AF_PACKET, kind, 0)
	if err != nil {
		return nil, err
	}
	s := os.NewFile(uintptr(fd), "packet") // Go's poller is woken by all that comes, unless the socket is a blocking one
	if !vnet {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, heartbeatsBuffer) // with less, few peers fit
	} else {
		err = unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1)
	}
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: index, Protocol: ethertype>>8 | ethertype<<8})
	}
	if err != nil {
		_ = s.Close()
		return nil, err
	}
	return s, nil
}
