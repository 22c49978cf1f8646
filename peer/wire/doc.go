// Package wire defines the formats that peers exchange: the control messages (control.proto), WireGuard's four message types (message.go),
// and the plaintexts inside WireGuard's data messages (plaintext.go). It is pure: it uses no socket, clock, file, logger or goroutine.
//
// Terms:
//   - A packet is the unit of a TAP device opened with IFF_VNET_HDR: a 10-byte virtio-net header and an Ethernet frame, up to MaxPacket
//     bytes.
//   - A super-frame is a packet with up to 64 KB of TCP or UDP payload that the kernel has not segmented (TSO, USO). The sender cuts it
//     where the kernel would, and sends each segment with the frame's headers in its own datagram. The receiver joins the segments that
//     arrive, so a lost datagram costs only one segment.
//   - A plaintext is the content of one WireGuard data message: a bundle of small frames, one segment, one fragment, or a control message.
//     A limit is the size in bytes of the largest plaintext that the path to a peer carries.
//   - A source identifies where a plaintext came from: the caller's number for the peer in the low 16 bits, and the network in the high 16
//     bits.
//
// A Cutter turns packets into plaintexts, and a Joiner turns plaintexts back into packets. Neither is safe for concurrent use, and neither
// allocates after warm-up. The package's functions are safe for concurrent use.
//
// All received data is treated as hostile, even though it is authenticated. A Fault says why something was dropped, for the caller to
// count.
//
// Encryption and keys belong in peer/session, sockets in peer/link, and the switching of frames in stack.
package wire

//go:generate protoc -I ../.. --go_out=../.. --go_opt=paths=source_relative peer/wire/control.proto
