// Package node is the daemon. It opens twelve folders, each after those that it uses (node.go). A folder's Open function adds its parts to
// the daemon; see package part. This package also has the state file, the API socket, and what works without a running daemon.
//
// Each package documents the state that its loop owns. These loops carry frames:
//
//	View                          table (immutable, atomic)
//	cluster.Mesh ───────► SessionLoop ────────────────────────► Dataplane
//	▲  ▲    PathChanged     │  ▲    handshakes, wants, moves, heartbeats    │
//	│  └────────────────────┘  └───────────────────────────────────────┘
//	└── control.Transport                 (bounded, never waited for)
//
// The mesh loop never waits for the session loop, and the data plane waits for neither. The loops for addresses, names and policies
// (package coreloop) receive messages from the mesh and never block it.
//
// The loops in the picture belong to the stage part.Carry: they start first and stop last.
//
// A start first tries the addresses that it needs (probes.go). If a part cannot be opened all the same, the state file and the bridge
// return to what they were. Once the loops run, other hosts may rely on the state, and nothing is undone.
//
// Only one Run may use a state directory and network namespace. Reset must be called only while no daemon runs.
//
// With root, containers are wired by a bridge and veth pairs (runtime/netlink). Without root, this process holds a TAP device for each
// container (package rootless).
//
// A folder gets earlier folders as arguments, and later ones subscribe to it. There are two exceptions. The mesh asks later parts whether
// this host may enter a network (cluster.Later). Package access loads its state before the names and the policy, and opens after them. Only
// the path of frames is assembled by assignments.
package node
