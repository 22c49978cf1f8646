// Package runtime plans how containers are attached to the network. It compares the desired state with the kernel's and returns ordered
// steps that can be undone. Package netlink performs the steps.
//
// # Nouns
//
//   - A Target is a network namespace as an operator names it: by a path, a name under /run/netns, or a process. Its Identity is the device
//     and inode that the name resolved to.
//   - An Attachment is the desired state of one namespace, and Seen is its actual state.
//   - Want and State are the same for the whole host: the bridge, the uplink and all attachments.
//   - A Step is one change as plain data. It includes the previous value, so Undo needs no other state.
//   - An Exposure is an address of the host on the bridge. A Forwarding sends a port of the host to other addresses. Both result in Rules
//     for the packet filter. A Repair says where the actual rules differ.
//
// Start, attach, detach and recovery all use one function, Diff. A state that is already as desired yields no steps.
//
//	  container's namespace          host's namespace
//	+-----------------------+      +---------------------------------------+
//	| ethwe (Inner)         |======| vethwepl… (HostVeth) -- bridge weave   |
//	|   addresses           | veth |                          |             |
//	|   224.0.0.0/4 route   |      |                        uplink (a TAP)  |
//	+-----------------------+      +---------------------------------------+
//
// That is the default network. A container has one more interface for each other segment that it joins (InnerOf). The bridge of such a
// segment is in its own network namespace. An interface that an engine configures itself is a Lease.
//
// IPv4 multicast stays in its subnet: a Filter in the container's namespace accepts it only from the subnets of the container's addresses.
// IPv6 multicast is not filtered.
//
// # Concurrency
//
// Everything here is a function of its arguments and safe for concurrent use.
//
// The package uses no sockets, files, namespaces or clocks. Code that also needs the standard library's runtime imports that as goruntime.
package runtime
