// Package names registers and serves the network's DNS names on this host.
//
// Server owns the dns.Core, which replicates the catalogue of names and is driven by package coreloop, and the name server that answers from
// it (dns/server). A local name is written to the state file before it becomes visible, because names must outlive a restart of the daemon
// as containers do.
//
// The server listens on the bridge's service addresses, which are the same on every host. Without root it listens on the same addresses
// in the user-space network stack. --dns-listen-address overrides both. On the bridge, nftables redirects queries to another port, so that
// port 53 stays free for other programs. The server takes port 53 only if the kernel cannot redirect.
//
// Containers need not ask that server. Intercept reads all their queries from a queue in their namespace (runtime/netlink/queries), answers
// the names of their networks, and lets the rest go on. The queue ends a few seconds after the daemon, so a dead daemon hides no other names.
// Until then package keeper holds it, so that a restart denies no name.
//
// After OpenServer returns, all methods are safe for concurrent use. A nil Server serves no names.
//
// The package knows the holder of a name only by its owner ID. Package naming knows what that stands for.
// A guest is a holder that is no container: an external address, an exposed host, a client or an imported service.
package names
