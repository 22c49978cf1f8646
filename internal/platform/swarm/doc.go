// Package swarm runs weave as a managed plugin of Docker, the only kind of plugin that a swarm accepts.
//
//	dockerd starts the plugin in a container
//	  EnterHost: listens on the plugin's socket and re-executes in the host's mount namespace
//	    Plugin.Run: relays dockerd's requests to this host's daemon
//	                starts a daemon if none runs, and stops that one with the plugin
//	                connects the daemon to the swarm's managers
//
// In the host's mount namespace the daemon keeps its state and sockets at the usual paths, so the host's weave command finds it. It also
// sees the namespaces that dockerd creates. The plugin therefore needs no mounts, which matters because dockerd 20.10 panics if the
// source of a mount is missing for a plugin that has a network.
//
// The daemon manages the networks (internal/node/drivers/docker). The protocol is in runtime/plugin.
package swarm
