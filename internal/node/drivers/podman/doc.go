// Package podman is all that the daemon does for Podman alone.
//
//   - Hooks serves Podman's OCI hook. LocalNames knows the names in its own networks.
//   - Checks reads the results of health checks from Podman's files, since its service need not run.
//   - Networks registers Podman's networks with the driver weave in the catalogue that all hosts share.
//
// # Networks
//
// Podman keeps one configuration file per network. It calls the plugin when it creates a network but not when it removes one, so this host
// wants a network as long as its file exists. The network stays in the catalogue while another host wants it.
//
// Unlike with Docker, weave creates no networks in Podman: `podman network create` on a second host joins the existing network. If another
// host has removed a network whose file still exists here, the next container that joins restores it.
//
// Networks also reads the files of Podman's other networks, so that all hosts avoid their subnets and this host closes their bridges.
//
// All methods are safe for concurrent use. Only Checks starts a goroutine.
//
// Podman's protocol is in runtime/netavark. drivers.Endpoints tracks the containers in a network.
package podman
