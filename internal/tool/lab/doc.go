// Package lab runs weave lab: nodes on one machine, joined by a switch with faulty links.
//
// A node is a network, a UTS and a mount namespace, and needs no process of its own. Its one interface is a TAP device without offloads, so
// the switch (package faults) sees packets of at most the MTU. A host is a node that runs a weave daemon. The tester is one more node, which
// runs the user's command; faults apply to it only if they name it.
//
//	weave lab (Run) ──► weave lab-init (Serve) ──► the command, in the tester
//	                      ▲    first process of a PID namespace; holds the nodes and the switch
//	                      │ abstract unix socket, in the caller's network namespace and in every node
//	weave lab cut, status, exec … (Client)
//
// lab-init also runs the programs that a topology gives to nodes, and keeps their output and the timeline in one journal. It finds a node's
// processes by a mark that they inherit; see setMark.
//
// lab-init stays in the caller's network namespace, and listens there for published ports. It connects each client from one more node, the
// entrance, so the connection crosses the switch like any other.
//
// A node with an image differs only in its root. Podman mounts the image, and a holder process keeps it mounted. lab-init then runs in
// Podman's user namespace, where the image's users exist. A real container would be outside the lab's PID namespace, and would outlive it.
//
// A lab creates no file unless an option names a directory. Its namespaces are open only in lab-init, and the kernel kills all processes of a
// PID namespace with its first. Nothing therefore remains, however the lab ends.
//
// Every node has permanent neighbour entries for all others. With ARP, a one-way cut would soon block the other direction too, and a cut
// would be reported as "no route to host". Also, 33 nodes would fill the kernel's neighbour table, which all namespaces share.
//
// The server handles requests concurrently, and network.mu orders changes against frames. journal.mu is taken last of all locks.
package lab
