// Package keeper carries the daemon's files in containers' namespaces over a restart or a crash.
//
// A keeper is a small process that each daemon starts with its first item. It gets a copy of each Item as the daemon opens it, and
// reads none of them while the daemon does. That has three effects when the daemon ends, however it does:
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
// The keeper ends when the next daemon or Release has taken its queues. The next daemon starts a keeper of its own. After an upgrade it takes
// the items from another program, so the sockets and their messages must stay as they are.
//
// If nobody has come after four seconds, the keeper closes the TAPs and holds no query back. It then stays only while it has a duty:
//
//   - It denies the names in weave's domain, which must not reach other servers. A rule could only drop or reject them, and resolvers would
//     then fail for every name that they try with that domain first. A queue keeps its namespace alive, so the keeper closes it once the
//     namespace has neither a process nor a mount.
//     It also answers the names in Item.Pinned, and refuses DNS over TCP, which may ask for either.
//   - It follows the sysctls of IP forwarding for runtime.TransitRules, because no rule can read them.
//   - It holds the file of Senders while the host has a kernel path, because the kernel deletes a table with its owner.
//
// While the daemon is stalled, the keeper treats queries in the same way, so that other names still resolve (standby.go). It notices a stall
// by peeking at the queues, which costs nothing while they are empty.
//
// A keeper must never get session keys, because a stale counter would repeat a nonce.
//
// The methods of Keeper are safe for concurrent use.
package keeper
