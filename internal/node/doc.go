// Package node is the daemon: it opens the rooms below it in the order in which they need each other, runs their loops, and answers the
// API from them.
//
// Run makes a node, starts the loops and waits for them. What each of them owns, and how it works, stands in its package:
//
//	View                          table (immutable, atomic)
//	mesh.Loop ──────────► SessionLoop ────────────────────────► Dataplane
//	▲  ▲    PathChanged     │  ▲    handshakes, wants, moves, heartbeats    │
//	│  └────────────────────┘  └───────────────────────────────────────┘
//	└── control.Transport                 (bounded, never waited for)
//
// The mesh loop never waits for the session loop, and neither is waited for by the data plane. The loops of addresses, names and policies
// (package coreloop) hear from the mesh and never hold it up either.
//
// The loops in the picture carry frames. They start before the containers are taken over, and end after ports.Ports.Resign.
//
// Run may be called once per state directory and network namespace. Reset is for when no daemon runs.
//
// Two hosts differ in what stands behind containers.Wiring: a bridge and veths (runtime/netlink), or without root TAPs that this process
// holds (package rootless).
//
// What does not belong here: behaviour. A room has it, or a core (decisions), an edge (system calls), or cmd/weave (texts of commands).
package node
