// Package records holds what this host knows of each of its containers, and of its own interfaces.
//
// A Record survives restarts of the container, the daemon and the machine, so that the container gets the same addresses and names again.
// The addresses of a stopped container are free, but allocated last. Nothing leaks then if no engine reports its removal.
//
// The records are opened before the parts that read them, and depend on none. All methods but OnChange are safe for concurrent use.
// Hold serializes the longer changes to one container.
package inventory
