// Package names gives containers their DNS names, and answers their queries.
//
//   - Server registers names and serves them. It knows the holder of a name only by its owner ID.
//   - Registrar decides which names a container has.
//   - Resolver decides what a name means to the container that asks.
//   - Singles and Claims keep a single service on one host, and move its names.
//   - HealthMonitor follows the containers' health, which their names carry.
//
// All methods but the subscriptions are safe for concurrent use. A nil Server serves no names.
//
// # Serving names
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
// Until then package keeper holds it, so that a restart denies no name. The names in Pins never go on.
//
// A guest is a holder that is no container: an external address, an exposed host, a client or an imported service.
//
// # A container's names
//
// - own.go derives them from its name, host name and aliases, and follows a rename.
//   - added.go serves dns-add and dns-remove, and keeps those names for the container's next start.
//   - unnamed.go makes up for a start under --no-dns, and ipv6.go for addresses that an interface lacks.
//   - members.go gives names to the containers that share another's namespace.
//   - files.go updates the container's /etc/hosts and resolv.conf.
//
// # The meaning of a name
//
// A name means what it would mean if all of the container's networks were its engine's bridges: links decide first, then the first network
// that has the name (meaning.go). asker.go says which addresses the container sees, and which of its queries weave answers alone. Each engine
// contributes what it knows of its own networks, as an Engine. The Resolver changes nothing.
//
// # Single services
//
// Singles drives the core, dns/single. Claims speaks for this host's containers. A container claims its service before it gets an
// interface, and is refused if it is a copy. A copy that runs all the same has no names, and its engine is not asked for them either. A
// claim outlives its container's stop, and ends with its removal.
//
// # Health
//
// Every host leaves unhealthy containers out of its answers. A container's health is read, never derived from events: an event only says
// when to read it again. So lost and reordered events do no lasting harm.
package names
