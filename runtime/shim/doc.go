// Package shim delays a container's program until its network interface is ready.
//
// The proxy starts containers as `/w/w PROGRAM ARGUMENT…`. The file /w/w is the weave binary, mounted read-only; it needs nothing in the
// container but /proc. It waits until the interface is up and has an address, and then executes the program. Programs in containers expect
// the network to work when they start.
//
// # Nouns
//
//   - The shim is the process until it executes the program.
//   - The directory that is mounted at /w holds the binary and a few files. They list routes to wait for, turn the wait off, and mark the
//     containers that weave is attaching (Pending). Unlike variables or arguments, files do not show in the container's configuration.
//
// Main runs alone in its process. The node calls Install from one goroutine, before the proxy runs.
//
// Nothing here may slow the start, since a hundred containers may start at once. Package runtime/proxy makes containers use the shim.
package shim
