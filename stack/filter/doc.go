// Package filter parses network policies, computes which addresses they apply to, and filters packets.
//
// A Document is a parsed policy: groups, rules and a default. An Operand is one side of a rule; it matches everything, or whatever one of
// its Terms matches. An Endpoint is a container, a host or a WireGuard client, with addresses, names and labels. A site is the subnets
// behind a client; Document.WithSites adds them. Members maps operands to addresses and reports how they change with an endpoint. A Filter
// is a policy compiled for packets. Flows remembers allowed flows, so that replies pass. A Guard restricts one port to its own MAC and IP
// addresses.
//
// Containers that share a namespace are one Endpoint, with the names and labels of all. If an allow rule matches one of them and a later deny
// rule another, the deny holds; see Dispute. A stopped container that may start there without notice counts for deny rules alone.
//
// A Claim is what an endpoint's containers ask for with a label; see Document.WithClaims. An OutRule is for connections to the outside,
// which no Filter sees.
//
// Filter.Judge evaluates a packet once on each host that it passes, in this order:
//
//	tagged (VLAN)                       drop
//	neither IP nor ARP                  the default
//	ARP, ND, MLD, IGMP                  pass
//	part of an allowed flow             pass, as does an ICMP error about such a flow
//	weave DNS, DHCP from and to hosts   pass
//	the destination has a Claim         drop, unless one of its entries matches
//	the first rule that matches         its action; allow starts a flow
//	no rule matches                     the default
//
// Later fragments have no ports, so they pass only after their first fragment has passed. Hosts with a bridge apply the same order in
// nftables (runtime/netlink). Parse, Members and Explain serve both implementations.
//
// Denied packets are counted in Flows.Denials. An audited policy counts them too, but lets everything pass. Observe counts all traffic,
// with or without a policy. A draft is a policy that is audited while another is enforced. It never meets a packet: its verdicts are
// computed from the counts of Observe.
//
// An index finds the matching rule: each field of a packet yields a set of rules, and the first rule in their intersection wins.
//
// Members is not safe for concurrent use. Filter, Flows and Guard are; Judge and Check take no lock and do not allocate. A change of the
// policy (New) or of members (With) creates a new Filter that shares the old Flows. A flow that the change may forbid is evaluated again on
// its next packet.
//
// Package policy distributes policies, internal/node calls Judge, and runtime/netlink writes the nftables rules.
package filter
