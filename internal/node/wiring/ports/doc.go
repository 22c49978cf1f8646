// Package ports is the registry of the interfaces that this host's containers have in weave's networks. It owns all of them, whether they
// come from `weave attach`, the proxy, the hook, or the drivers for Docker, Podman and CNI.
//
// # Nouns
//
//   - A Request asks for an interface. Only this package makes a Port of it.
//   - A Port is one interface. Its Endpoint, if it has one, identifies it to an engine's driver.
//   - An owner is the container or plain namespace that a port belongs to. Its ID also keys addresses and names.
//   - A segment is an Ethernet that spans the hosts, with the same number on all of them. Segment 0 is the default network.
//   - A Wiring implements one segment on this host: a bridge and veths for root, TAPs for an ordinary user.
//   - A leased port is a port that Docker moves into the container itself. Its Target is known once it is moved.
//
// # Life cycle
//
//	Attach, Reserve ──────────────────────────────────► Detach, Release
//	Lease ─► SetSandbox ─► Enter ─► Moved ─► Reclaim ─► Release
//
// Transfer moves a port to another segment at any point after Attach or Moved.
//
// A port is saved before its interface is created, and outlives the daemon. It ends with its namespace, or with the last process of its
// container; Lost finds the ports whose end was not reported. A segment stays a few seconds longer than its last port, so that restarting a
// container does not rebuild it.
//
// A namespace's DNS queries are intercepted as long as one of its ports asks for that. The interception keeps the namespace alive, so Lost
// ends it when the namespace has lost its name or its last process.
//
// A daemon starts in three steps, so that traffic and names need not wait for the repair of hundreds of namespaces. Open does what
// forwarding needs, StartIntercepting takes the queries, and TakeOver does the rest. Each works on several namespaces at once. Changes wait
// for them.
//
// All methods may be called concurrently. Changes are serialised, and lookups do not wait for them.
//
// Callers assign segment numbers, allocate addresses and name containers.
package ports
