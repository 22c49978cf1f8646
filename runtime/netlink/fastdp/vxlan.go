package fastdp

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// IFLA_VXLAN_DF, and its value that sets the DF bit (include/uapi/linux/if_link.h).
const (
	vxlanDF    = 29
	vxlanDFSet = 1
)

// vxlanSpec is the desired state of a VXLAN device.
type vxlanSpec struct {
	name      string
	mac       runtime.MAC
	vni       int
	port      int        // UDP
	v6        bool       // the underlay is IPv6
	local     netip.Addr // source address; if invalid, that of the route to the peer
	sockets   *netns.NS  // namespace of its UDP socket
	encrypted bool       // WireGuard protects it, so it needs no UDP checksum
}

// tunnelPrefix begins the MAC addresses that weave gives its VXLAN devices. They are locally administered.
const tunnelPrefix = "vx"

// tunnelMAC returns the address that weave has given a device, or else a new one.
//
// udev replaces an address that the kernel has chosen, and gives the same one to all hosts with the same machine ID (systemd.link(5),
// MACAddressPolicy=persistent). It leaves alone one that a program has set.
func (d *Devices) tunnelMAC(name string) (mac runtime.MAC) {
	if old, err := d.ns.LinkByName(name); err == nil {
		copy(mac[:], old.Attrs().HardwareAddr)
	}
	if string(mac[:len(tunnelPrefix)]) != tunnelPrefix {
		rand.Read(mac[copy(mac[:], tunnelPrefix):])
	}
	return mac
}

// vxlanOf returns the specification of a tunnel's device, and whether the host should have it.
func (d *Devices) vxlanOf(t Tunnel, name string, cfg Config) (vxlanSpec, bool) {
	spec := vxlanSpec{name: name, vni: vni, port: cfg.Port, v6: t == TunnelIPv6, local: cfg.Local, sockets: d.ns}
	spec.mac = d.tunnelMAC(name)
	if t != TunnelWireGuard {
		return spec, !cfg.Local.IsValid() || cfg.Local.Is6() == spec.v6
	}
	if cfg.WireGuard == nil {
		return spec, false
	}
	spec.local, spec.sockets, spec.encrypted = cfg.WireGuard.Addr(), cfg.WireGuard.NS, true
	return spec, true
}

// create creates the device in the namespace in. Its socket stays in the calling thread's namespace. Outer datagrams have the DF bit: the
// kernel must report an oversized packet to its sender (net/ipv4/ip_tunnel_core.c), and a path that cannot carry full frames must fail its
// heartbeats.
func (s vxlanSpec) create(mtu int, in *netns.NS) error {
	req := nl.NewNetlinkRequest(unix.RTM_NEWLINK, unix.NLM_F_CREATE|unix.NLM_F_EXCL|unix.NLM_F_ACK)
	req.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
	req.AddData(nl.NewRtAttr(unix.IFLA_IFNAME, nl.ZeroTerminated(s.name)))
	req.AddData(nl.NewRtAttr(unix.IFLA_ADDRESS, s.mac[:]))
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
	data.AddRtAttr(nl.IFLA_VXLAN_TOS, nl.Uint8Attr(uncachedTOS))
	if !s.encrypted {
		data.AddRtAttr(nl.IFLA_VXLAN_UDP_CSUM, nl.Uint8Attr(1))
	}
	data.AddRtAttr(vxlanDF, nl.Uint8Attr(vxlanDFSet))
	switch {
	case s.v6:
		data.AddRtAttr(nl.IFLA_VXLAN_LOCAL6, cmp.Or(s.local, netip.IPv6Unspecified()).AsSlice())
	case s.local.IsValid():
		data.AddRtAttr(nl.IFLA_VXLAN_LOCAL, s.local.AsSlice())
	}
	req.AddData(info)
	_, err := req.Execute(unix.NETLINK_ROUTE, 0)
	return err
}

// uncachedTOS is a type of service that makes a device look up the route of each packet. Otherwise a MAC address that moves to another host
// keeps the route and the IPsec keys of the previous one (drivers/net/vxlan/vxlan_core.c, vxlan_snoop). Any value above 1 has that effect.
// This one has only a bit of ECN, which the kernel replaces by that of the inner packet.
const uncachedTOS = 2

// tunnelPort are the flags of a VXLAN port. It receives no unicast frames for unknown addresses.
var tunnelPort = []netns.PortFlag{
	{Attr: nl.IFLA_BRPORT_ISOLATED, Value: 1},
	{Attr: nl.IFLA_BRPORT_MULTICAST_ROUTER, Value: netns.RouterAlways},
	{Attr: nl.IFLA_BRPORT_UNICAST_FLOOD, Value: 0},
	{Attr: nl.IFLA_BRPORT_LEARNING, Value: 1},
}

// broadcastPort returns the flags that turn flooding to a port on or off.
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

// packetSocket opens a packet socket on an interface in the calling thread's namespace. It receives one EtherType, or nothing if that is 0.
// With vnet, written packets begin with a virtio-net header.
func packetSocket(index int, ethertype uint16, vnet bool) (*os.File, error) {
	kind := unix.SOCK_RAW | unix.SOCK_CLOEXEC
	if vnet {
		kind |= unix.SOCK_NONBLOCK
	}
	fd, err := unix.Socket(unix.AF_PACKET, kind, 0)
	if err != nil {
		return nil, err
	}
	s := os.NewFile(uintptr(fd), "packet") // a blocking socket stays out of Go's poller, which every frame would wake
	if !vnet {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, heartbeatsBuffer) // the default holds the heartbeats of few peers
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
