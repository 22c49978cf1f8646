// Package residents knows which containers run in each network namespace.
//
// The containers of a namespace have the same addresses, so they are one endpoint: a pod, or a container with those that were started with
// --network container:NAME. The interfaces belong to one owner. The other containers are its members.
//
// The Residents has all running containers that an engine or its hook has reported, because a namespace may be attached later. Each is also a
// file beside the daemon's socket (package left). The files outlast the daemon, but not the machine, and a hook adds one while no daemon
// runs. A report of an exit may be late or lost, so a container counts only while its process is in the namespace.
//
// An engine without a hook reports a start when the program runs already. The Residents therefore also has such an engine's joiners: the
// containers, running or not, that enter another's namespace whenever they start.
//
// All methods but OnChange are safe for concurrent use. A nil Residents is empty.
package inventory
