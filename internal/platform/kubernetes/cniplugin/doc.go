// Package cniplugin implements the CNI plugins weave-net and weave-ipam. Each call runs in its own process and passes the runtime's request
// to the daemon.
//
// A container can be removed while no daemon runs. The plugin then leaves a note, and the next daemon releases the container's resources.
//
// What does not belong here: the protocol (runtime/cni), creating interfaces (the daemon).
package cniplugin
