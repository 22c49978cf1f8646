package netlink

import (
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/google/nftables/expr"
	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// Each forwarded port has a chain in the host's table, and a map leads there:
//
//	map ports { type inet_proto . inet_service : verdict; elements = { tcp . 8080 : jump tcp-8080-HASH } }
//	chain prerouting    { ...; meta l4proto . th dport vmap @ports }    and output
//	chain tcp-8080-HASH { ... dnat to 10.32.0.7:80 }
//
// A port's chain is never changed. One with another name is filled first and then takes its place in the map, so each port changes
// atomically even where the socket is too small for one transaction. Names and use counts show which chains are as wanted: their
// rules are not read back.
var portsMap = setSpec{name: "ports", keyType: concat(nftTypeProto, nftTypePort), keyLen: 8, flags: unix.NFT_SET_MAP}

// byPort looks the packet's protocol and destination port up in the map.
func byPort() []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: reg(0)},
		&expr.Payload{DestRegister: reg(1), Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		&expr.Lookup{SourceRegister: reg(0), SetName: portsMap.name, DestRegister: unix.NFT_REG_VERDICT, IsDestRegSet: true},
	}
}

// portKey is a key of the map.
type portKey struct {
	proto string
	port  uint16
}

func (k portKey) bytes() []byte {
	proto := byte(unix.IPPROTO_TCP)
	if k.proto == "udp" {
		proto = unix.IPPROTO_UDP
	}
	return []byte{proto, 0, 0, 0, byte(k.port >> 8), byte(k.port), 0, 0}
}

// parsePortChain returns the key of a chain that runtime.PortChain has named.
func parsePortChain(name string) (portKey, bool) {
	parts := strings.Split(name, "-")
	if len(parts) != 3 || parts[0] != "tcp" && parts[0] != "udp" {
		return portKey{}, false
	}
	port, err := strconv.ParseUint(parts[1], 10, 16)
	return portKey{parts[0], uint16(port)}, err == nil
}

// listPortChains returns the use count of each chain of a port in our table: one for each rule, and one for the map.
func (h *Host) listPortChains() (map[string]int, error) {
	conn, err := h.nftConn()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	b := &batch{family: unix.NFPROTO_INET}
	b.add(unix.NFT_MSG_GETCHAIN, mnl.Dump, func(*attrs) {})
	all, err := conn.Execute(b.messages[0])
	if err != nil {
		return nil, fmt.Errorf("list chains: %w", err)
	}
	chains := make(map[string]int, len(all))
	for _, m := range all {
		ad, err := mnl.NewAttributeDecoder(m.Data[min(4, len(m.Data)):])
		if err != nil {
			return nil, fmt.Errorf("list chains: %w", err)
		}
		ad.ByteOrder = bigEndian
		table, name, uses := "", "", 0
		for ad.Next() {
			switch ad.Type() {
			case unix.NFTA_CHAIN_TABLE:
				table = ad.String()
			case unix.NFTA_CHAIN_NAME:
				name = ad.String()
			case unix.NFTA_CHAIN_USE:
				uses = int(ad.Uint32())
			}
		}
		if _, ok := parsePortChain(name); ok && table == h.cfg.Bridge {
			chains[name] = uses
		}
	}
	return chains, nil
}

// portDiff is how the chains of ports have to change.
type portDiff struct {
	add    []runtime.PortChain
	remove map[portKey]string // names of chains
}

func (d portDiff) none() bool { return len(d.add)+len(d.remove) == 0 }

// diffPorts compares the wanted chains with those that listPortChains found. intact is false if somebody has changed one, or a change
// in several transactions was interrupted.
func diffPorts(want []runtime.PortChain, seen map[string]int) (d portDiff, intact bool) {
	left := maps.Clone(seen)
	kept := make(map[portKey]bool, len(want))
	for _, c := range want {
		name := c.Name()
		switch uses, there := left[name]; {
		case !there:
			d.add = append(d.add, c)
		case uses != c.Len()+1:
			return d, false
		default:
			kept[portKey{c.Proto, c.Port}] = true
			delete(left, name)
		}
	}
	d.remove = map[portKey]string{}
	for name := range left {
		k, _ := parsePortChain(name)
		if kept[k] || d.remove[k] != "" {
			return d, false
		}
		d.remove[k] = name
	}
	return d, true
}

// switchPorts changes the chains of ports from those that were written last, without reading the table, and reports whether it did.
// The first and the last port change other rules too.
func (h *Host) switchPorts() bool {
	if len(h.forwarded) == 0 || len(h.forwardings) == 0 {
		return false
	}
	written := make(map[string]int, len(h.forwarded))
	for _, c := range runtime.PortChains(h.forwarded) {
		written[c.Name()] = c.Len() + 1
	}
	diff, _ := diffPorts(runtime.PortChains(h.forwardings), written)
	b := &batch{table: h.cfg.Bridge, family: unix.NFPROTO_INET}
	h.writePorts(b, diff)
	if h.commit(b) != nil { // somebody has changed the table
		return false
	}
	h.removeStaleFlows()
	h.forwarded = h.forwardings
	return true
}

// writePorts adds a diff to the batch, which may be cut anywhere but within the switch of a port.
func (h *Host) writePorts(b *batch, d portDiff) {
	remove := func(k portKey) {
		name, there := d.remove[k]
		if !there {
			return
		}
		delete(d.remove, k)
		b.elements(unix.NFT_MSG_DELSETELEM, portsMap.name, []element{{key: k.bytes()}})
		b.flushRules(name)
		b.delChain(name)
	}
	for _, c := range d.add {
		k, name := portKey{c.Proto, c.Port}, c.Name()
		b.mayCut()
		b.newChain(name)
		b.messages[len(b.messages)-1].Header.Flags |= mnl.Excl // a dump can miss a chain while others change theirs
		for _, r := range c.Rules() {
			b.ruleOf(name, h.comment(r.Label), ruleExprs(r, true))
			b.mayCut()
		}
		remove(k)
		b.elements(unix.NFT_MSG_NEWSETELEM, portsMap.name, []element{{key: k.bytes(), call: name}})
	}
	for k := range d.remove {
		b.mayCut()
		remove(k)
	}
}
