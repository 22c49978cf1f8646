package weavenet

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"unsafe"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

const (
	bridgeName = "weave"
	uplinkName = "vethwe-bridge"
	pcapName   = "vethwe-pcap"
	multicast  = "224.0.0.0/4"
)

// host acts in the daemon's own network namespace.
var host = new(netlink.Handle)

// makeBridge creates or repairs the bridge and its uplink, and returns the peer name. The bridge takes the least MTU of its ports.
func (d *daemon) makeBridge() string {
	if _, err := host.LinkByName(bridgeName); err != nil {
		d.name = cmp.Or(d.name, d.Self.Name) // the original derives it from the machine's ID
	} else if !d.noFastdp {
		check(errors.New("the bridge has no datapath, and fastdp was requested"))
	}
	check(unlessExists(host.LinkAdd(&netlink.Bridge{Name: bridgeName, TxQLen: -1})))
	bridge := must(host.LinkByName(bridgeName))
	mac := bridge.Attrs().HardwareAddr
	if d.name != "" {
		mac = parseName(d.name)
	}
	check(host.LinkSetHardwareAddr(bridge, mac))
	check(host.LinkSetUp(must(addVeth(uplinkName, pcapName, d.mtu))))
	check(errors.Join(offloadOff(bridgeName), host.LinkSetUp(bridge)))
	return mac.String()
}

func unlessExists(err error) error {
	if errors.Is(err, os.ErrExist) {
		return nil
	}
	return err
}

// addVeth creates a pair unless it exists, makes one end a port of the bridge, and returns the other.
func addVeth(port, other string, mtu int) (netlink.Link, error) {
	veth := &netlink.Veth{Name: port, MTU: mtu, PeerName: other}
	err := errors.Join(unlessExists(host.LinkAdd(veth)), host.LinkSetMaster(veth, must(host.LinkByName(bridgeName))), host.LinkSetUp(veth))
	if err != nil {
		return nil, fmt.Errorf("add %s: %w", port, err)
	}
	return host.LinkByName(other)
}

// addPort creates a pair for a container, and returns the container's end.
func addPort(port, other string) (netlink.Link, error) {
	l, err := addVeth(port, other, must(host.LinkByName(bridgeName)).Attrs().MTU)
	if err != nil {
		return nil, err
	}
	return l, offloadOff(other)
}

// offloadOff makes the kernel finish checksums before a device sends.
func offloadOff(dev string) error {
	s := must(unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0))
	defer unix.Close(s)
	req := struct {
		name  [unix.IFNAMSIZ]byte
		value *[2]uint32
		_     [16]byte
	}{value: &[2]uint32{unix.ETHTOOL_STXCSUM, 0}}
	copy(req.name[:], dev)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(s), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&req))); errno != 0 {
		return fmt.Errorf("turn off the offload of %s: %w", dev, errno)
	}
	return nil
}

// handleOf returns a handle for the network namespace of a process.
func handleOf(pid int) (*netlink.Handle, error) {
	ns, err := netns.GetFromPid(pid)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	return netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
}

// plug gives a process the interface ethwe unless it has one, and adds the address and the multicast route.
func plug(pid int, p netip.Prefix) error {
	h, err := handleOf(pid)
	if err != nil {
		return err
	}
	defer h.Close()
	l, err := h.LinkByName("ethwe")
	if err != nil {
		port, other := fmt.Sprint("vethwepl", pid), fmt.Sprint("vethwepg", pid)
		if l, err = addPort(port, other); err != nil {
			return err
		}
		if err := errors.Join(host.LinkSetHairpin(must(host.LinkByName(port)), true), host.LinkSetNsPid(l, pid)); err != nil {
			return err
		}
		if l, err = h.LinkByName(other); err != nil {
			return err
		}
		err = h.LinkSetName(l, "ethwe")
	}
	route := &netlink.Route{LinkIndex: l.Attrs().Index, Scope: netlink.SCOPE_LINK, Dst: must(netlink.ParseIPNet(multicast))}
	return errors.Join(err, addAddress(h, l, p), h.LinkSetUp(l), unlessExists(h.RouteAdd(route)))
}

func addAddress(h *netlink.Handle, l netlink.Link, p netip.Prefix) error {
	return unlessExists(h.AddrAdd(l, must(netlink.ParseAddr(p.String()))))
}

// addresses returns the IPv4 addresses of a link.
func addresses(h *netlink.Handle, l netlink.Link) (all []netip.Prefix) {
	list, err := h.AddrList(l, netlink.FAMILY_V4)
	warn(err)
	for _, a := range list {
		all = append(all, netip.MustParsePrefix(a.IPNet.String()))
	}
	return all
}

// bridged returns the addresses of a process's interfaces whose other end is a port of the bridge.
func bridged(pid int) (all []netip.Prefix) {
	h, err := handleOf(pid)
	if err != nil {
		return nil // the process has ended
	}
	defer h.Close()
	links, err := h.LinkList()
	warn(err)
	bridge := must(net.InterfaceByName(bridgeName))
	for _, l := range links {
		port, err := host.LinkByIndex(l.Attrs().ParentIndex)
		if err == nil && port.Attrs().MasterIndex == bridge.Index && port.Attrs().ParentIndex == l.Attrs().Index {
			all = append(all, addresses(h, l)...)
		}
	}
	return all
}
