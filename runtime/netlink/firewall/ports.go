package firewall

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// Each forwarded port has a chain in the host table, and portsMap dispatches to it:
//
//	map ports { type inet_proto . inet_service : verdict; elements = { tcp . 8080 : jump tcp-8080-HASH } }
//	chain prerouting    { ...; meta l4proto . th dport vmap @ports }    and output
//	chain tcp-8080-HASH { ... dnat to 10.32.0.7:80 }
//
// A port's chain is never modified. A new chain with another name is filled first and then replaces it in the map. Each port therefore
// changes atomically, even if the socket is too small for one transaction. Names and use counts show whether the chains are as wanted;
// their rules are not read back.
var portsMap = nft.Set{Name: "ports", KeyType: nft.Concat(nft.TypeProto, nft.TypePort), KeyLen: 8, Flags: unix.NFT_SET_MAP}

// Forward replaces the forwarded ports. Established connections continue. It is idempotent, and takes effect once the rules are enabled.
func (fw *Firewall) Forward(list []runtime.Forwarding) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	goesOn := len(fw.forwardings) > 0 && len(list) > 0 // the first port and the last change other rules too
	fw.forwardings = slices.Clone(list)
	if !fw.exposing || goesOn && fw.switchPorts() && fw.policy.updateReach() == nil {
		return nil
	}
	if _, err := fw.assertRules(); err != nil {
		return fmt.Errorf("forward: %w", err)
	}
	return nil
}

// ports returns all wanted forwardings.
func (fw *Firewall) ports() []runtime.Forwarding { return slices.Concat(fw.forwardings, fw.published) }

// portKey is a key of the map.
type portKey struct {
	proto string
	port  uint16
}

func (k portKey) bytes() []byte { return serviceBytes(protoNumber(k.proto), k.port) }

// serviceBytes encodes a protocol and a port as a part of a set's key. Each is padded to a register.
func serviceBytes(proto byte, port uint16) []byte {
	return []byte{proto, 0, 0, 0, byte(port >> 8), byte(port), 0, 0}
}

// protoNumber returns the number of "tcp" or "udp".
func protoNumber(name string) byte {
	if name == "udp" {
		return unix.IPPROTO_UDP
	}
	return unix.IPPROTO_TCP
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

// listPortChains returns the use count of each port chain: one for each of its rules, and one for the map.
func (fw *Firewall) listPortChains(conn *nft.Conn) (map[string]int, error) {
	chains, err := conn.ChainUses(fw.table())
	maps.DeleteFunc(chains, func(name string, _ int) bool {
		_, ok := parsePortChain(name)
		return !ok
	})
	return chains, err
}

// portDiff lists the port chains to add and remove.
type portDiff struct {
	add    []runtime.PortChain
	remove map[portKey]string // names of chains
}

func (d portDiff) none() bool { return len(d.add)+len(d.remove) == 0 }

// diffPorts compares the wanted chains with those that listPortChains found. intact is false if another program has changed one, or if a
// change in several transactions was interrupted.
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

// switchPorts updates the port chains from the last written state, without reading the table, and reports whether it succeeded.
func (fw *Firewall) switchPorts() bool {
	if len(fw.forwarded) == 0 {
		return false
	}
	written := make(map[string]int, len(fw.forwarded))
	for _, c := range runtime.PortChains(fw.forwarded) {
		written[c.Name()] = c.Len() + 1
	}
	diff, _ := diffPorts(runtime.PortChains(fw.ports()), written)
	b := fw.table().Batch()
	fw.writePorts(b, diff)
	if fw.commit(b) != nil { // another program has changed the table
		return false
	}
	fw.removeStaleFlows()
	fw.forwarded = fw.ports()
	return true
}

// writePorts adds a diff to the batch. The batch may be split anywhere except within the switch of a port.
func (fw *Firewall) writePorts(b *nft.Batch, d portDiff) {
	remove := func(k portKey) {
		name, there := d.remove[k]
		if !there {
			return
		}
		delete(d.remove, k)
		b.DelElements(portsMap.Name, nft.Element{Key: k.bytes()})
		b.FlushChain(name)
		b.DelChain(name)
	}
	for _, c := range d.add {
		k, name := portKey{c.Proto, c.Port}, c.Name()
		b.AllowSplit()
		b.AddNewChain(name) // a dump can miss a chain while others change theirs
		for _, r := range c.Rules() {
			comment := fw.comment(r.Label)
			b.CommentedRule(name, comment[:min(len(comment), nft.MaxComment)], ruleExpr(r, true))
			b.AllowSplit()
		}
		remove(k)
		b.AddElements(portsMap.Name, nft.Element{Key: k.bytes(), Chain: name})
	}
	for k := range d.remove {
		b.AllowSplit()
		remove(k)
	}
}

// removeStaleFlows deletes the tracked UDP flows that the change from fw.forwarded to fw.ports has left with the wrong target, or
// with none. The kernel translates a flow at its first packet, and a client that keeps sending keeps the flow alive.
func (fw *Firewall) removeStaleFlows() {
	want := fw.ports()
	stale := func(flow netns.Flow) bool { return fw.isStale(flow, want) }
	udp := func(f runtime.Forwarding) bool { return f.Proto == "udp" }
	if !slices.ContainsFunc(fw.forwarded, udp) && !slices.ContainsFunc(want, udp) {
		return
	}
	if err := errors.Join(fw.ns.DeleteFlows(unix.AF_INET, stale), fw.ns.DeleteFlows(unix.AF_INET6, stale)); err != nil {
		fw.log.Warn("cannot delete stale conntrack entries; UDP clients may keep reaching a port's former target", "err", err)
	}
}

// isStale reports whether removeStaleFlows deletes a flow.
func (fw *Firewall) isStale(flow netns.Flow, want []runtime.Forwarding) bool {
	covers := func(f runtime.Forwarding) bool {
		return f.Proto == "udp" && (f.At == flow.To || f.At.Addr().IsUnspecified() && f.At.Port() == flow.To.Port())
	}
	leads := func(f runtime.Forwarding) bool { return covers(f) && slices.Contains(f.Targets, flow.Target) }
	switch {
	case !flow.UDP:
		return false
	case flow.Target != flow.To:
		return slices.ContainsFunc(fw.forwarded, leads) && !slices.ContainsFunc(want, leads)
	case !slices.ContainsFunc(want, covers):
		return false
	}
	routes, _ := fw.ns.RouteGet(flow.To.Addr().AsSlice()) // flows to that port of other hosts stay
	return len(routes) > 0 && routes[0].Type == unix.RTN_LOCAL
}
