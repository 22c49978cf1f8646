// Package node is the daemon. The daemon is a list of parts (node.go). Opening a part connects a package below this one to the
// earlier parts, and gives the part its steps, operations, share of the description and clean-up (part.go).
//
// Each package documents the state that its loop owns. These loops carry frames:
//
//	View                          table (immutable, atomic)
//	cluster.Mesh ──────────► SessionLoop ────────────────────────► Dataplane
//	▲  ▲    PathChanged     │  ▲    handshakes, wants, moves, heartbeats    │
//	│  └────────────────────┘  └───────────────────────────────────────┘
//	└── control.Transport                 (bounded, never waited for)
//
// The mesh loop never waits for the session loop, and the data plane waits for neither. The loops for addresses, names and policies
// (package coreloop) receive messages from the mesh and never block it.
//
// The loops in the picture belong to the stage carry: they start first and stop last.
//
// A start first tries the addresses that it needs (probes.go). If a part cannot be opened all the same, the state file and the bridge
// return to what they were. Once the loops run, other hosts may rely on the state, and nothing is undone.
//
// Only one Run may use a state directory and network namespace. Reset must be called only while no daemon runs.
//
// With root, containers are wired by a bridge and veth pairs (runtime/netlink). Without root, this process holds a TAP device for each
// container (package rootless).
//
// A part gets earlier parts as arguments when it is opened, and later parts subscribe to it. The data plane and the mesh also read the fields
// of later parts, but never before the loops run. Only the path of frames is assembled by assignments.
//
// Besides connecting parts, this package answers what needs several of them: the descriptions of the mesh and its links, the metrics of
// frames, which addresses a DNS client sees, where a client's exit may lead, and the routes to sites. What one part can answer belongs there.
package node
