// Package tally counts packets by client, server and port, in bounded memory.
//
// A Key leaves out the client's port, so any number of connections to one service take one entry. Only a client that reaches many
// services, as in a port scan, needs many entries. Each client may therefore create only so many a second. Its other packets count as
// Missed, and the counts of all other clients stay exact.
//
// A Table is the tally of the data plane. Hosts with a bridge keep the same entries in nftables (runtime/netlink/firewall).
//
// Add and Create are safe for concurrent use, take no lock and do not allocate. One goroutine at a time may call Read.
package tally
