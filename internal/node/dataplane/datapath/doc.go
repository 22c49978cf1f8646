// Package datapath moves frames between the host's devices and its peers.
//
//   - A Worker is a goroutine that polls devices and runs each frame to completion. Its Transmitter turns frames into datagrams. Its
//     receivers, one per UDP socket, turn datagrams into frames.
//   - An Output seals and sends messages. Package dataplane also uses one, for heartbeats.
//   - A Table is an immutable snapshot of peers, keys and paths. Package dataplane chooses these and publishes a new Table on each change.
//   - The Dataplane holds what all of them share.
//
// A frame causes no allocation, logging or hand-over between goroutines, and takes no lock that flows share. Every drop increments a
// named counter (weave_dropped_total{reason}).
//
// # How a frame travels
//
//	container ─ ethwe ─ veth ─ bridge "weave" ─ TAP ─► transmitter (a worker polls the TAP)              host A
//	                                                     read · Switch.Decide · cut · seal · sendmmsg
//	                                                          │  UDP 6783, one WireGuard message per datagram
//	                                                     receiver (a worker polls the sockets)      host B
//	container ◄ ethwe ◄ veth ◄ bridge "weave" ◄ TAP ◄── recvmmsg · open in place · join · Decide · writev
//
// Step by step:
//
//  1. The TAP has offloads, so the kernel passes TCP super-frames of up to 64 KiB with partial checksums. The transmitter reads until
//     the TAP is empty or a burst is full.
//  2. Switch.Decide learns the source MAC and returns a verdict: drop, one port, or a set of ports. A frame from a peer goes only to
//     local ports (split horizon), so it cannot loop.
//  3. wire.Cutter splits a super-frame at TCP segment boundaries. Each plaintext holds a small header, the frame's headers and one
//     segment's payload. The cutter writes the next headers over payload that is already sealed, so only the cipher touches the payload.
//     Small frames are bundled (wire.AppendFrame). Other packets that are too long are fragmented.
//  4. session.Keypair seals each plaintext as a WireGuard data message. Messages of equal length leave in one UDP_SEGMENT send.
//  5. The receiver finds the key by the message's index. wire.Joiner decrypts consecutive segments into adjacent memory and writes them
//     as one super-frame. Of several TCP acknowledgements, only the last is delivered. A lost datagram costs one TCP segment.
//
// # Workers
//
// Workers poll descriptors themselves, because Go's poller would wake a second thread for every datagram. With up to three processors,
// one worker serves the TAP and the sockets. With more, each pair of TAP queues and each pair of sockets has its own. An idle worker first
// busy-polls while that pays (spin), then blocks briefly outside Go's scheduler (waiter.poll), and then parks. Devices that
// have been idle for a while are polled together and less often (quiet).
//
// # Latency beside bulk flows
//
// A bulk flow fills the queue before the slowest step: the TAP's if that is sealing, the socket's if it is opening. Light flows (loads)
// therefore have their own queues along the whole way, which workers serve first. They use separate TAP queues (Dataplane.write), are sent
// as light messages (wire.LightBit), and arrive at a separate socket (link.ListenGroup).
//
// The TAP of a user's container has one queue. Once a light packet has waited there behind a stream, the worker reads ahead for a while: it
// forwards light packets at once, and keeps the bulk ones in the port's backlog. The guard and the policy judge a packet when it is forwarded.
//
// If the host's own link is the bottleneck (uplink), frames wait in a fairQueue before step 4 and the kernel's queue is kept short
// (holdback).
//
// # Segments
//
// Each local port belongs to one segment, and only that segment's switch sees its frames. Frames of segments above 0 carry the segment's
// number, and are exchanged only with the peers that mean the same network by it (Remote.Agreed). A flood passes through other peers
// too, so its receiver checks the source.
//
// # Clients
//
// Stock WireGuard clients share the sockets. A data message whose index belongs to no peer is looked up in Clients, and stack/gateway turns
// its IP packet into a frame for one of two links. Workers poll these links like local ports, and seal what arrives there for the clients.
// Unlike a frame between peers, such a packet takes one shared lock, for the MAC of its destination.
package datapath
