// Package plugin implements the network plugin that Podman or netavark runs: for `podman network create -d weave`, and whenever a
// container joins or leaves such a network.
//
// Each invocation is a separate process. Podman waits for it and blocks all other network changes meanwhile. The daemon connects the
// container to the weave network. The container also gets an outlet: a second interface for outside traffic and published ports, which
// netavark creates at the plugin's request. Outlets are recorded in a file next to netavark's state, so they can be removed without the
// daemon.
//
//	setup ─┬─► daemon: an interface with addresses and names
//	       └─► netavark: a bridge to the host, published ports ─► isolated from the other containers on that bridge
//
// All outlets share one bridge, but only the requests for containers in an IPv6 network name its IPv6 subnet. netavark adds that subnet's
// rules with any such request. The plugin gives a bridge that exists its address, and names the subnet again in the last teardown.
//
// A user's Podman may let pasta forward published ports to the container's address in weave's network. A detour in Podman's namespace leads
// from there to the outlet (netlink.SetDetours).
//
// A teardown succeeds only once for each successful setup, because rootless Podman counts both.
//
// Without root, the container's namespace file is visible only in Podman's mounts. The plugin therefore starts a holder, a process that
// stays in the namespace until the container's own process runs, and gives the daemon the holder's /proc path.
//
// A netavark before 1.6 cannot run plugins. Adapt then takes its place for the containers that need one.
//
// The protocol is in runtime/netavark. The daemon's side is in internal/node/drivers and internal/node/drivers/podman.
package plugin
