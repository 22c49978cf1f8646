// Package queries gets the DNS queries of a network namespace before they leave it, whichever server they are for.
//
// A rule hands each UDP query to a Queue (nfnetlink_queue). The reader either answers it in the server's name, or lets the very same packet
// go on. So the namespace's own servers, routes, firewall and errors work as without the rule.
//
//	table inet weave-names {
//		flags owner
//		chain output {
//			type filter hook output priority raw - 10; policy accept;
//			meta mark 0x77650035 meta l4proto udp notrack      an answer
//			meta mark 0x77650035 accept                        or a connection of Dial
//			meta mark 0x77650036 accept
//			udp dport 53 @th,96,16 1 queue flags bypass to 53053
//			tcp dport 53 tcp flags syn / syn,ack queue flags bypass to 53053
//		}
//	}
//
// A connection shows its queries only after the handshake, so it has to be diverted to a listener. That needs connection tracking, which
// slows all of the namespace's traffic. The second table is therefore added at the first connection:
//
//	table inet weave-names-tcp {
//		flags owner
//		chain output {
//			type nat hook output priority dstnat - 2; policy accept;
//			meta mark 0x77650036 meta nfproto ipv4 meta l4proto tcp dnat ip to 127.0.0.11:40053
//			meta mark 0x77650036 meta nfproto ipv6 meta l4proto tcp dnat ip6 to [::1]:40054
//		}
//	}
//
// Further rules take answers and diverted connections past the namespace's own firewall; see deliver.go.
//
// A stalled reader blocks all queries, unless another process reads a copy of its files.
//
// Open and Listen return files, which may be passed to another process. The files keep the namespace alive. When they are closed, however
// that happens, the kernel removes their table. Before Linux 5.12 the tables stay, without effect.
//
// The tables need an owner, because a container that flushes its ruleset would lose its names, and nothing watches its rules. Their names
// therefore end in a space, see nft.Table.Owned.
//
// One goroutine may call Read. All other methods are safe for concurrent use.
package queries
