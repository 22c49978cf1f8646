// Package netns opens network namespaces and talks to the kernel inside them. It is the common base of package netlink, its
// sub-packages, and the kernel side of package encryption.
//
// Requests go through sockets that were created in the namespace. Only sysctls and new sockets need a thread inside it, see NS.Do.
//
// The methods of an NS are safe for concurrent use, except for Send and Close. The package knows nothing about weave's interfaces and rules
// beyond the name prefix of container ports.
package netns
