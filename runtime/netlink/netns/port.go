package netns

import (
	mnl "github.com/mdlayher/netlink"
	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// PortFlag is an IFLA_BRPORT attribute of a bridge port, with a value.
type PortFlag struct {
	Attr  uint16
	Value byte
}

// RouterAlways (MDB_RTR_TYPE_PERM) makes a port receive all multicast. Uplinks need it, because a peer may move from one uplink to another
// between two membership queries.
const RouterAlways = 2

// SetPort changes flags of a bridge port. It ignores a failure to set the multicast router flag, which kernels without multicast snooping
// lack.
func (s *NS) SetPort(index int, flags ...PortFlag) error {
	set := func(flags ...PortFlag) error {
		req := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
		msg := nl.NewIfInfomsg(unix.AF_BRIDGE)
		msg.Index = int32(index)
		req.AddData(msg)
		info := nl.NewRtAttr(unix.IFLA_PROTINFO|unix.NLA_F_NESTED, nil)
		for _, f := range flags {
			info.AddRtAttr(int(f.Attr), []byte{f.Value})
		}
		req.AddData(info)
		_, err := req.Execute(unix.NETLINK_ROUTE, 0)
		return err
	}
	return s.Do(func() error {
		var required []PortFlag
		for _, f := range flags {
			if f.Attr == nl.IFLA_BRPORT_MULTICAST_ROUTER {
				_ = set(f)
			} else {
				required = append(required, f)
			}
		}
		return set(required...)
	})
}

// PortFlags holds the flags of bridge ports, by interface index and attribute.
type PortFlags map[int]map[uint16]byte

// Has reports whether a port is known to have a flag with this value. Older kernels lack some flags.
func (p PortFlags) Has(index int, attr uint16, value byte) bool {
	seen, known := p[index][attr]
	return known && seen == value
}

// FewPorts is the number of ports up to which they are queried one by one. That costs the same however many other ports there are.
const FewPorts = 64

// PortFlags returns the flags of those links that are bridge ports, and possibly of other ports.
func (s *NS) PortFlags(links ...vnl.Link) (flags PortFlags, err error) {
	err = s.Do(func() error { flags, err = flagsOf(links); return err })
	return flags, err
}

// flagsOf is PortFlags in the calling thread's namespace.
func flagsOf(list []vnl.Link) (PortFlags, error) {
	if len(list) > 2*FewPorts {
		return portFlags()
	}
	out := PortFlags{}
	for _, l := range list {
		if l.Attrs().MasterIndex == 0 {
			continue
		}
		flags, err := flagsOfPort(l.Attrs().Index)
		if IsGone(err) {
			continue
		}
		if err != nil || flags == nil { // this kernel reports flags only in a dump
			return portFlags()
		}
		out[l.Attrs().Index] = flags
	}
	return out, nil
}

// flagsOfPort returns the flags of one bridge port, or nil if the kernel does not include them.
func flagsOfPort(index int) (map[uint16]byte, error) {
	req := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_ACK)
	info := nl.NewIfInfomsg(unix.AF_UNSPEC)
	info.Index = int32(index)
	req.AddData(info)
	messages, err := req.Execute(unix.NETLINK_ROUTE, 0)
	if err != nil || len(messages) == 0 {
		return nil, err
	}
	flags := Attribute(Attribute(messages[0][info.Len():], unix.IFLA_LINKINFO), nl.IFLA_INFO_SLAVE_DATA)
	if flags == nil {
		return nil, nil
	}
	return readFlags(flags)
}

func readFlags(data []byte) (map[uint16]byte, error) {
	flags, err := nl.ParseRouteAttr(data)
	out := map[uint16]byte{}
	for _, f := range flags {
		if len(f.Value) == 1 {
			out[f.Attr.Type] = f.Value[0]
		}
	}
	return out, err
}

// portFlags returns the flags of all bridge ports in the calling thread's namespace.
func portFlags() (PortFlags, error) {
	messages, err := Retry(func() ([][]byte, error) {
		req := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_DUMP)
		req.AddData(nl.NewIfInfomsg(unix.AF_BRIDGE))
		return req.Execute(unix.NETLINK_ROUTE, 0)
	})
	if err != nil {
		return nil, err
	}
	out := PortFlags{}
	for _, m := range messages {
		info := nl.DeserializeIfInfomsg(m)
		if flags := Attribute(m[info.Len():], unix.IFLA_PROTINFO); flags != nil {
			if out[int(info.Index)], err = readFlags(flags); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// Attribute returns the value of a netlink attribute in data, or nil.
func Attribute(data []byte, kind uint16) []byte {
	ad, err := mnl.NewAttributeDecoder(data)
	if err != nil {
		return nil
	}
	for ad.Next() {
		if ad.Type() == kind {
			return ad.Bytes()
		}
	}
	return nil
}
