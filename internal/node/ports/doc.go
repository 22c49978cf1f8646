// Package ports is the registry of the interfaces that this host's containers have in weave's networks. It owns them all: those of `weave
// attach`, the proxy and the hook, and those of Docker's, Podman's and CNI's drivers.
//
// # Nouns
//
//   - A Port is one interface. Its Endpoint, if it has one, is how an engine's driver knows it.
//   - A segment is an Ethernet, spread over the hosts, with a number that all of them use. Segment 0 is the common Ethernet.
//   - A Wiring is one segment on this host: a bridge and veths for root, TAPs for an ordinary user.
//   - A lent port is one that Docker moves into the container itself. Its Target is known once it is moved.
//
// # Life
//
//	Attach ─────────────────────────────────────► Detach, Release
//	Reserve ─► Lend ─► Moved ─► Reclaim ────────► Release
//
// A port is saved before its interface is made, and outlives the daemon. It ends with its namespace, or with the last process of its
// container: Lost finds those that nobody reported. A segment stays a few seconds longer than its last port, so that a restart of a
// container does not rebuild it.
//
// A daemon starts in two steps, so that frames need not wait for hundreds of namespaces: Open does what frames need, TakeOver the rest.
//
// All methods may be called concurrently. One change is made at a time; lookups do not wait for it.
//
// What does not belong here: which network has which number, which address is free, and what containers are called.
package ports
