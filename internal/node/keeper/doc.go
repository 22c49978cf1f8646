// Package keeper carries the daemon's files in containers' namespaces over a restart or a crash.
//
// A keeper is a small process that each daemon starts with its first container. It gets a copy of each Item as the daemon opens it, and
// reads none of them while the daemon runs. That has three effects when the daemon ends, however it does:
//
//   - The daemon ends at once. The kernel takes some 10 ms to close the last copy of a netfilter socket, and closes a dying process's in turn.
//   - The next daemon takes the files, and need not enter any namespace before it forwards frames and answers names.
//   - The keeper holds back the queries that may be for weave's names, so that no other server denies them. It passes all others.
//
// The keeper listens on one socket for TAPs and on another for queues. The next daemon connects to each, and receives its items:
//
//	daemon ── Put, Drop, Leave ─► Keep ── taps.sock ──► Inherit(Tap), before frames flow
//	                                   └─ names.sock ─► Inherit(Queries), when names can be answered
//
// The keeper ends once its queues are taken, or four seconds after its daemon: the copies keep their namespaces alive. The next daemon starts
// a keeper of its own. After an upgrade it takes the items from another program, so the sockets and their messages must stay as they are.
//
// A daemon that leaves runtime.TransitRules also leaves a keeper, because no rule can read the sysctls of IP forwarding. After the four
// seconds that keeper closes the containers' files, and follows the sysctls until the next daemon or Release connects to names.sock.
//
// A keeper must never get session keys, because a stale counter would repeat a nonce.
//
// The methods of Keeper are safe for concurrent use.
package keeper
