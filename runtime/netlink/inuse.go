package netlink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	mnl "github.com/mdlayher/netlink"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// InUse is an address on the bridge, or on the interface behind one of its ports.
type InUse struct {
	Segment uint16
	Port    string // the bridge's name for an address of the bridge itself
	Address netip.Prefix
}

// maxInUse limits the addresses that count for one port, because a container may be allowed to add any number.
const maxInUse = 64

// AddressesInUse asks the kernel for the addresses on the default network and in the open segments, except link-local ones and the
// host's in segments. It needs no record of the containers. After an error the list has what could be read.
func (h *Host) AddressesInUse() ([]InUse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	all, err := h.addressesInUse()
	for _, s := range h.segments {
		more, failed := s.addressesInUse()
		all, err = append(all, more...), errors.Join(err, failed)
	}
	return all, err
}

func (h *Host) addressesInUse() (all []InUse, err error) {
	bridge, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return nil, fmt.Errorf("inspect bridge: %w", err)
	}
	links, err := netns.Retry(h.ns.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list interfaces: %w", err)
	}
	conn, err := h.ns.Dial(unix.NETLINK_ROUTE, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	note := func(port vnl.Link, list []netip.Prefix, failed error) {
		if failed != nil && h.ns.HasLink(port.Attrs().Name) && !errors.Is(failed, unix.EINVAL) { // EINVAL: its namespace is going
			err = errors.Join(err, fmt.Errorf("list addresses behind %s: %w", port.Attrs().Name, failed))
		}
		for _, p := range list[:min(len(list), maxInUse)] {
			if !p.Addr().IsLinkLocalUnicast() {
				all = append(all, InUse{h.segment, port.Attrs().Name, p})
			}
		}
	}
	own, failed := h.ns.addresses(bridge)
	note(bridge, own, failed)
	if failed := conn.SetOption(mnl.GetStrictCheck, true); failed != nil {
		return all, fmt.Errorf("list addresses of other namespaces, which needs Linux 4.20: %w", failed)
	}
	for _, l := range links {
		if a := l.Attrs(); a.MasterIndex == bridge.Attrs().Index && l.Type() == "veth" && a.NetNsID >= 0 && a.Name != runtime.HostPort {
			list, failed := peerAddresses(conn, a)
			note(l, list, failed)
		}
	}
	return all, err
}

// peerAddresses returns the addresses of a veth's peer in another namespace, without entering it (IFA_TARGET_NETNSID, rtnetlink(7)).
func peerAddresses(conn *mnl.Conn, veth *vnl.LinkAttrs) (list []netip.Prefix, err error) {
	const targetNetNSID = 10
	e := mnl.NewAttributeEncoder()
	e.Int32(targetNetNSID, int32(veth.NetNsID))
	attrs, err := e.Encode()
	if err != nil {
		return nil, err
	}
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} { // not AF_UNSPEC: other families refuse the attribute
		header := binary.NativeEndian.AppendUint32([]byte{family, 0, 0, 0}, uint32(veth.ParentIndex)) // struct ifaddrmsg
		replies, err := conn.Execute(mnl.Message{Header: mnl.Header{Type: unix.RTM_GETADDR, Flags: mnl.Request | mnl.Dump}, Data: append(header, attrs...)})
		if err != nil {
			return list, err
		}
		for _, m := range replies {
			if len(m.Data) < unix.SizeofIfAddrmsg || m.Data[0] != family { // a kernel without IPv6 lists the other families
				continue
			}
			text := netns.Attribute(m.Data[unix.SizeofIfAddrmsg:], unix.IFA_LOCAL)
			if text == nil {
				text = netns.Attribute(m.Data[unix.SizeofIfAddrmsg:], unix.IFA_ADDRESS)
			}
			if a, ok := netip.AddrFromSlice(text); ok {
				list = append(list, netip.PrefixFrom(a, int(m.Data[1])))
			}
		}
	}
	return list, nil
}
