// Package netavark implements the plugin protocol of Podman's network backend. Since version 1.6 (Podman 4.5), netavark runs a program for
// each network driver that is not built in. It finds the program in its plugin directories by the driver's name, and passes a command as an
// argument and JSON on standard input.
//
// # Nouns
//
//   - A Network is Podman's configuration of a network. Podman keeps it in a file, and does not report its removal.
//   - A Request describes a container's membership in a network, to be set up or torn down.
//   - A Status describes what the container got. Podman shows it, and writes resolv.conf and the hosts file from it.
//   - An outlet carries a container's outbound traffic and published ports. It is an ordinary netavark bridge with its firewall rules.
//
// Podman makes these calls for one container:
//
//	create (podman network create: once)
//	setup NETNS (its process does not run yet) ─► teardown NETNS (its process has ended, or podman network disconnect)
//
// The process handles one call of netavark, in one goroutine. Subnets, addresses, interfaces and names are the daemon's job.
package netavark
