// Package xtables reads the tables of iptables-legacy from the kernel. nf_tables does not show them.
//
// A table is a list of entries, and a jump is an offset in it. A built-in chain ends with an entry for its policy. Other chains begin with
// an entry whose target ERROR holds their name, and one more of those ends the table. The structures are those of ip_tables.h,
// ip6_tables.h and x_tables.h in include/uapi/linux, in the machine's byte order.
//
// The functions act in the network namespace of the calling thread, and are safe for concurrent use.
package xtables
