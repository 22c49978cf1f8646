// Package cni implements the plugin side of the Container Network Interface, versions 0.1.0 to 1.1.0. A runtime runs the plugin with a
// request in its environment and on its standard input, and reads the result from its standard output.
//
// A Call is one request, a Plugin answers it, and a Result describes what the container got. If the configuration names another IPAM
// plugin, Call.Delegate runs it.
//
// A Result has the form of the latest version, and is encoded in the caller's version. Errors have the specification's codes.
//
// A process handles one Call, so nothing here is called concurrently.
//
// What does not belong here: allocating addresses and creating interfaces.
package cni
