// Package inventory knows this host's containers, and keeps the connections to their engines. It names no engine.
//
// An Engine passes its events to an EngineHandler, and answers questions about its containers. All methods but OnChange are safe for
// concurrent use.
//
// # Records
//
// Records holds what this host knows of each of its containers, and of its own interfaces. Hold serializes the longer changes to one
// container.
//
// A Record survives restarts of the container, the daemon and the machine, so that the container gets the same addresses and names again.
// The addresses of a stopped container are soon free, but allocated last. Nothing leaks then if no engine reports its removal.
//
// # Shared namespaces
//
// The containers of a namespace have the same addresses, so they are one endpoint: a pod, or a container with those that were started with
// --network container:NAME. The interfaces belong to one owner. The other containers are its members.
//
// Residents has all running containers that an engine or its hook has reported, because a namespace may be attached later. Each is also a
// file beside the daemon's socket (package left). The files outlast the daemon, but not the machine, and a hook adds one while no daemon
// runs. A report of an exit may be late or lost, so a container counts only while its process is in the namespace.
//
// An engine without a hook reports a start when the program runs already. Residents therefore also has such an engine's joiners: the
// containers, running or not, that enter another's namespace whenever they start.
package inventory
