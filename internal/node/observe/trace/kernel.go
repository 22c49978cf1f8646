package trace

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

const (
	queryTimeout = 2 * time.Second
	maxListed    = 64 // addresses, listeners or tables in a reply
)

var native = binary.NativeEndian

// attributes are the attributes of a netlink message, by type.
type attributes map[uint16][]byte

func (a attributes) text(kind uint16) string { return unix.ByteSliceToString(a[kind]) }

func (a attributes) addr(kind uint16) netip.Addr {
	addr, _ := netip.AddrFromSlice(a[kind])
	return addr
}

func (a attributes) number(kind uint16) int {
	if len(a[kind]) != 4 {
		return 0
	}
	return int(native.Uint32(a[kind]))
}

func parseAttributes(b []byte) attributes {
	list, _ := netlink.UnmarshalAttributes(b) // from the kernel
	all := attributes{}
	for _, a := range list {
		all[a.Type&^unix.NLA_F_NESTED] = a.Data
	}
	return all
}

// query sends a netlink request, and calls each with the fixed header and the attributes of every reply. It exists because the netlink
// libraries cannot adopt a socket that another process has created.
func query(f *os.File, kind, flags uint16, request []byte, headerLen int, each func(header []byte, a attributes)) error {
	message := make([]byte, unix.SizeofNlMsghdr, unix.SizeofNlMsghdr+len(request))
	native.PutUint32(message, uint32(cap(message)))
	native.PutUint16(message[4:], kind)
	native.PutUint16(message[6:], unix.NLM_F_REQUEST|flags)
	if _, err := f.Write(append(message, request...)); err != nil {
		return err
	}
	for buf := make([]byte, 32<<10); ; {
		// The kernel does its work within the write and each read, and may wait there for a lock. That time must not count against the next read.
		if err := f.SetReadDeadline(time.Now().Add(queryTimeout)); err != nil {
			return err
		}
		n, err := f.Read(buf)
		if err != nil {
			return err
		}
		replies, err := syscall.ParseNetlinkMessage(bytes.Clone(buf[:n]))
		if err != nil {
			return err
		}
		for _, m := range replies {
			if m.Header.Type == unix.NLMSG_DONE || m.Header.Type == unix.NLMSG_ERROR {
				if len(m.Data) >= 4 && native.Uint32(m.Data) != 0 {
					return unix.Errno(-int32(native.Uint32(m.Data)))
				}
				return nil
			}
			if len(m.Data) >= headerLen {
				each(m.Data[:headerLen], parseAttributes(m.Data[headerLen:]))
			}
		}
	}
}

// link is a network interface in a container.
type link struct {
	index, mtu  int
	name        string
	mac         net.HardwareAddr
	up, carrier bool
}

func listLinks(f *os.File) (links []link, err error) {
	err = query(f, unix.RTM_GETLINK, unix.NLM_F_DUMP, make([]byte, unix.SizeofIfInfomsg), unix.SizeofIfInfomsg, func(h []byte, a attributes) {
		flags := native.Uint32(h[8:])
		links = append(links, link{
			index: int(native.Uint32(h[4:])), mtu: a.number(unix.IFLA_MTU), name: a.text(unix.IFLA_IFNAME), mac: a[unix.IFLA_ADDRESS],
			up: flags&unix.IFF_UP != 0, carrier: flags&unix.IFF_LOWER_UP != 0,
		})
	})
	return links, err
}

// listAddresses returns an interface's usable global addresses of one family.
func listAddresses(f *os.File, family, index int) (list []netip.Prefix, err error) {
	request := make([]byte, unix.SizeofIfAddrmsg)
	request[0] = byte(family)
	err = query(f, unix.RTM_GETADDR, unix.NLM_F_DUMP, request, len(request), func(h []byte, a attributes) {
		addr := a.addr(unix.IFA_ADDRESS)
		if int(native.Uint32(h[4:])) == index && addr.IsGlobalUnicast() && h[2]&unix.IFA_F_DADFAILED == 0 && len(list) < maxListed {
			list = append(list, netip.PrefixFrom(addr, int(h[1])))
		}
	})
	return list, err
}

// lookUpRoute returns the kernel's route to the other end, and the index of its interface.
func (e *end) lookUpRoute() (r diagnosis.Route, device int, err error) {
	request := make([]byte, unix.SizeofRtMsg)
	request[0], request[1] = byte(familyOf(e.Other)), byte(e.Other.BitLen())
	list := []netlink.Attribute{{Type: unix.RTA_DST, Data: e.Other.AsSlice()}}
	if e.Service.Protocol != diagnosis.ICMP { // routing rules may select by port
		port := netlink.Attribute{Type: unix.RTA_SPORT, Data: binary.BigEndian.AppendUint16(nil, e.Service.Port)}
		if e.Source {
			port.Type = unix.RTA_DPORT
		}
		list = append(list, port, netlink.Attribute{Type: unix.RTA_IP_PROTO, Data: []byte{e.Service.Protocol}})
	}
	encoded, _ := netlink.MarshalAttributes(list) // fails only for huge attributes
	err = query(e.routes, unix.RTM_GETROUTE, unix.NLM_F_ACK, append(request, encoded...), len(request), func(h []byte, a attributes) {
		r, device = diagnosis.Route{Gateway: a.addr(unix.RTA_GATEWAY), Source: a.addr(unix.RTA_PREFSRC)}, a.number(unix.RTA_OIF)
		switch h[7] {
		case unix.RTN_UNICAST:
		case unix.RTN_LOCAL:
			r.Local = true
		default:
			r.Refusal = "it is a broadcast address"
		}
	})
	var errno unix.Errno
	if !errors.As(err, &errno) {
		return r, device, err
	}
	r.Refusal = map[unix.Errno]string{
		unix.ENETUNREACH: "no route matches", unix.EHOSTUNREACH: "its route is of the type unreachable",
		unix.EINVAL: "its route is of the type blackhole", unix.EACCES: "its route is of the type prohibit",
	}[errno]
	if r.Refusal == "" {
		return r, 0, err
	}
	return r, 0, nil
}

// listFirewalls returns the nftables tables that filter a family's packets, except weave's own. They include the rules of iptables-nft.
func listFirewalls(f *os.File, family int) (tables []string) {
	names := map[byte]string{unix.NFPROTO_INET: "inet", unix.NFPROTO_NETDEV: "netdev", unix.NFPROTO_IPV4: "ip"}
	if family == unix.AF_INET6 {
		delete(names, unix.NFPROTO_IPV4)
		names[unix.NFPROTO_IPV6] = "ip6"
	}
	const headerLen = 4 // of struct nfgenmsg
	// A kernel without nf_tables fails, and has no tables.
	_ = query(f, unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETCHAIN, unix.NLM_F_DUMP, make([]byte, headerLen), headerLen, func(h []byte, a attributes) {
		name := a.text(unix.NFTA_CHAIN_TABLE)
		if own := name == "weave" || strings.HasPrefix(name, "weave-"); own || names[h[0]] == "" || a.text(unix.NFTA_CHAIN_TYPE) != "filter" {
			return
		}
		if name = names[h[0]] + " " + name; !slices.Contains(tables, name) && len(tables) < maxListed {
			tables = append(tables, name)
		}
	})
	return tables
}
