// Package coreloop is the event loop that drives the cores of packages ipam, dns, policy and networks.
//
// A core is a pure state machine. Loop feeds it one input at a time and performs the effects in this order, so that a change is durable
// before it is visible:
//
//	messages, requests ─► in ─► Step ─► Save ─► Publish ─► Send ─► Replies ─► After
//	the mesh's view ────► Look ──┘  ▲
//	                     Deadline ──┘
//
// Inputs that are queued together share one write to disk. Changes in the core's environment are processed before them, because a message
// may come from a peer that just became reachable.
//
// All methods of a Loop are safe for concurrent use, except Feed, which may only be called before Run. The functions of a Driver are called
// by one goroutine at a time.
//
// Packages addresses, names, policies and clients adapt their cores to the loop. The mesh has its own loop, because its core handles
// connections rather than messages.
package coreloop
