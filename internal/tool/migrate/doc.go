// Package migrate takes a host over from Weave Net while its containers keep running. Only cmd/weave and its cli import it.
//
// The bridge and the containers' veths stay. The migration replaces the bridge's uplink and the daemon behind it. Command does that on a
// Docker host, and cluster.go on the nodes of Kubernetes.
//
// # Terms
//
//	router     Weave Net's daemon, and its HTTP interface
//	snapshot   what the router knew just before it ended: its report and its allocations, or its file if it cannot run
//	journal    a file in the state directory with the phase and the snapshot; it is written before each change
//	heir       the part of weave's daemon that imports a snapshot
//	gateway    a host that stays on Weave Net and runs weave on the same bridge, so that frames and names cross
//
// # Phases
//
//	Weave Net ──► moving ──► moved ──► (no journal: finished)
//	  ▲    ▲        │          │
//	  │    └─── returning ◄────┘
//	  ▼
//	gateway ──► moving
//
// Every step can be repeated, so a command that was killed runs again from its beginning. A move that fails returns, and a return that
// fails launches weave again.
//
// # Addresses
//
// A host keeps its peer name and imports Weave Net's ring. It owns the same ranges in both networks but is reachable in only one, and
// neither allocator touches the ranges of an unreachable peer. The gateway's weave has no allocator.
//
// Weave Net never learns of a change in weave's ring. So a host fetches the blocks that it lacks before it moves, and moved hosts lend each
// other only single addresses. A lender that returns reserves them in Weave Net, and a borrower must first give them up.
//
// # Concurrency
//
// Commands exclude each other by a lock. The daemon writes the journal only while the phase is moving, and a command stops the daemon
// before it leaves that phase in any other way than by success.
package migrate
