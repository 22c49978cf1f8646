// Package capture captures containers' packets for `weave capture`, on this host or on others.
//
//	packet sockets ─► Source ─► backlog ─► call ─► Collector ─► backlog ─► names ─► API ─► pcapng
//	└──────── each capturing host ───────┘        └─────── the host that asked ──────┘    command
//
// A Source opens a packet socket on weave's interface inside each container's namespace. That place sees the same traffic with and without
// root, and on every path between hosts. Nothing runs while nobody captures. The Source compiles the filter itself, decides whether the
// caller may capture, and enforces its own limits.
//
// A Collector finds the target in the survey, calls its hosts, merges their packets and names both ends of each. It trusts nothing that a
// host sends.
//
// Neither waits for a slow reader. Each has a backlog of limited size, which counts the packets that it drops.
//
// All exported methods are safe for concurrent use.
package capture
