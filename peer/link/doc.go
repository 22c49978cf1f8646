// Package link sends and receives batches of UDP datagrams.
//
// One recvmmsg(2) fills many slots and one sendmmsg(2) empties many. The kernel also splits and joins runs of equal datagrams (UDP_SEGMENT
// since Linux 4.18, UDP_GRO since 5.0; udp(7)). Neither direction allocates in the steady state.
//
// # Nouns
//
// A Socket is one bound UDP socket of one family. A Receiver and a Sender are
// views of it that own the arrays one system call needs. A run is a slice of
// datagrams laid end to end, all to or from one address, all of one size (the
// segment), the last possibly shorter:
//
//	data  |<- segment ->|<- segment ->|<- segment ->|<-rest->|
//	      | datagram 0  | datagram 1  | datagram 2  | dg. 3  |
//
// A run of one datagram is the ordinary case and has segment == len(data).
//
// The sockets of a group share a port. Each has a companion, its Light, for messages that should not wait behind bulk traffic. A classic
// BPF program, which needs no privileges, separates the two kinds (SO_ATTACH_REUSEPORT_CBPF in socket(7)). Bulk traffic leaves by further,
// send-only sockets on the port; see openOut.
//
// Datagrams leave with "do not fragment" set: one that does not fit the path is
// reported by Sender.Flush as TooBig, never cut into IP fragments. Those of
// Socket.NewFragmentingSender are the exception.
//
// # Concurrency
//
// A Socket is safe for concurrent use. A Receiver or Sender belongs to one goroutine, and several may share a Socket. Receiving never
// blocks: callers poll(2) the descriptor that Control exposes.
//
// The package does not interpret datagrams or choose paths, and starts no goroutine.
package link
