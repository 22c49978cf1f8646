// Package pcapfilter compiles tcpdump's filter expressions to classic BPF for Ethernet frames.
//
// It accepts this part of pcap-filter(7), with the same meaning:
//
//	[ip|ip6|arp|rarp] [DIRECTION] host ADDRESS|NAME
//	[ip|ip6|arp|rarp] [DIRECTION] net PREFIX
//	[tcp|udp|sctp] [DIRECTION] port N, portrange N-M
//	ether [DIRECTION] host MAC
//	[ether|ip|ip6] proto N
//	ip, ip6, arp, rarp, tcp, udp, sctp, icmp, icmp6, igmp
//	[ether] broadcast, [ether|ip|ip6] multicast
//	less N, greater N
//	comparisons of arithmetic on numbers, len and PROTOCOL[OFFSET:SIZE]
//	and, or, not, parentheses
//
// A DIRECTION is src, dst, "src or dst" or "src and dst". A value without keywords takes those of the one before it. As in tcpdump, "and"
// and "or" have equal precedence, and tcp[…], udp[…] and icmp[…] match IPv4 only. A comparison matches only frames that have all the
// protocols that it reads; tcpdump does not check those of an operator's right operand.
//
// The package has no state.
package pcapfilter
