// Package names registers and serves the network's DNS names on this host.
//
// Loop owns the dns.Core, which replicates the catalogue of names and is driven by package coreloop, and the name server that answers from
// it (dns/server). A local name is written to the state file before it becomes visible, because names must outlive a restart of the daemon
// as containers do.
//
// The server listens on the bridge's service addresses, which are the same on every host. Without root it listens on the same addresses
// in the user-space network stack. --dns-listen-address overrides both. If another name server has bound port 53 on all addresses, weave
// listens on another port and nftables redirects its queries there.
//
// A container with name servers of its own, such as Docker's embedded one, gets a relay: sockets in its namespace, to which nftables diverts
// its queries. The relay answers the names of the container's networks, and passes the rest on from within that namespace. It needs no
// interface, so it can start before the container has one. Its rules end with the daemon, so a dead daemon hides no other names.
//
// After Open returns, all methods are safe for concurrent use. A nil Loop serves no names.
//
// The package knows the holder of a name only by its owner ID. Package containers knows what that stands for.
package names
