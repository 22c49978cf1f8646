// Package expose puts the host on its own network and forwards ports into and out of that network.
//
//   - Exposure makes the host an endpoint. It manages the host's addresses, on the bridge or without root in a user-space stack (package
//     rootless), its names, and its programs' access to containers (proxy, dial, ping).
//   - Networks gives the host an address in each separate network that it needs: with root on a veth to the segment's bridge, without
//     in the segment's stack. locate decides which network a word means. It asks the name server, and then the directory.
//   - Services forwards ports of the host to containers, and ports of its exposed addresses to outside targets. It resolves and probes
//     the targets every few seconds. The kernel forwards where it can; this process relays the rest.
//
// The state survives a reboot. Restore must be called before Run. All methods are safe for concurrent use. Lock order: a change of Services
// may wait for the Exposure's lock, but Exposure never waits for Services while it holds its own. The same holds for Networks.
//
// Containers belong to package containers, and filtering to package policies.
package expose
