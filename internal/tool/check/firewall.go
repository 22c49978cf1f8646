package check

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	rules "weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

const topicFirewall = "firewall"

// firewall finds rules and policies of nftables and iptables that drop packets to weave's ports, incoming or outgoing. It also sends
// packets across the bridge.
func firewall(ctx context.Context, asked Options) []Finding {
	if !asked.Root {
		return untried(topicFirewall, "only root can read its rules; "+fromOutside)
	}
	var tables []table
	conn, err := nft.Open(nil)
	if err == nil {
		defer conn.Close()
		tables, err = readNftables(conn)
	}
	found := judge(append(tables, readLegacy(ctx)...), uint16(asked.Port))
	if err != nil {
		found = append(found, Finding{Warning, topicFirewall, fmt.Sprintf("its rules cannot be read: %v", err)})
	}
	if found == nil {
		found = untried(topicFirewall, fmt.Sprintf("no rule of this host drops TCP or UDP %d or UDP %d; %s", asked.Port, asked.Port+1, fromOutside))
	}
	return append(found, bridged(ctx, asked)...)
}

const fromOutside = "'weave check THIS-HOST' on another host tries weave's ports"

// bridged checks that the host's firewall lets packets between containers pass.
func bridged(ctx context.Context, asked Options) []Finding {
	if asked.Bridge == "" || len(asked.Subnets) == 0 {
		return nil
	}
	ns, err := netns.Open("/proc/self/ns/net")
	var dropped []string
	if err == nil {
		defer ns.Close()
		dropped, err = rules.Dropped(ctx, ns, asked.Bridge, asked.Subnets)
	}
	switch {
	case err != nil:
		return untried(topicFirewall, fmt.Sprintf("cannot send packets between containers: %v", err))
	case len(dropped) > 0:
		return problem(topicFirewall, fmt.Sprintf("packets between containers in %s do not cross the bridge: accept those that are forwarded from and to the interface %s",
			strings.Join(dropped, " and "), asked.Bridge))
	}
	return fine(topicFirewall, "packets between containers cross the bridge")
}

// judge returns a finding for each rule or policy that drops any of weave's packets.
func judge(tables []table, port uint16) []Finding {
	var found []Finding
	for _, t := range tables {
		var order []block
		dropped := map[block][]packet{}
		for _, h := range t.hooks {
			for _, p := range packetsOf(t, port) {
				for _, b := range t.blocks(h, p) {
					if dropped[b] == nil {
						order = append(order, b)
					}
					dropped[b] = append(dropped[b], p)
				}
			}
		}
		for _, b := range order {
			found = append(found, describe(t, b, dropped[b], port))
		}
	}
	return found
}

// packetsOf returns the kinds of weave's packets that a table sees.
func packetsOf(t table, port uint16) []packet {
	var all []packet
	for _, ipv6 := range []bool{false, true} {
		if ipv6 && t.ipv6 || !ipv6 && t.ipv4 {
			all = append(all, packet{ipv6, unix.IPPROTO_TCP, port}, packet{ipv6, unix.IPPROTO_UDP, port}, packet{ipv6, unix.IPPROTO_UDP, port + 1})
		}
	}
	return all
}

// describe returns the finding for a block. Only a rule that drops every IPv4 connection is a Problem.
func describe(t table, b block, packets []packet, port uint16) Finding {
	var kinds []string
	for _, p := range packets {
		kind := fmt.Sprintf("UDP %d", p.port)
		if p.tcp() {
			kind = fmt.Sprintf("TCP %d", p.port)
		}
		if !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
		}
	}
	what := strings.Join(kinds, " and ")
	if !slices.ContainsFunc(packets, func(p packet) bool { return !p.ipv6 }) {
		what += " by IPv6"
	}
	where := t.name + ", chain " + b.chain
	remedy := fmt.Sprintf("allow TCP and UDP %d, UDP %d and %d, and ESP (IP protocol 50) between the hosts", port, port+1, port+2)
	switch {
	case b.rule == "":
		return Finding{Warning, topicFirewall, fmt.Sprintf("%s: the firewall drops by default, and no rule allows %s: %s", where, what, remedy)}
	case b.sometimes:
		return Finding{Warning, topicFirewall, fmt.Sprintf("%s, %s drops %s of some hosts or interfaces: %s", where, b.rule, what, remedy)}
	}
	level := Warning
	if slices.ContainsFunc(packets, func(p packet) bool { return p.tcp() && !p.ipv6 }) {
		level = Problem
	}
	return Finding{level, topicFirewall, fmt.Sprintf("%s, %s drops %s: remove it, or before it %s", where, b.rule, what, remedy)}
}
