// Package tun opens Linux TAP devices and moves packets through them.
//
// A Device is one TAP interface with one or more Queues. A packet is a virtio-net header of HeaderLen bytes followed by an Ethernet
// frame, in both directions and with every backend. If the kernel refuses offloads, the Water backend carries plain frames. It then
// adds an empty header on reads, and completes checksums and splits super-frames on writes, so that peers with offloads still work.
//
// The header is struct virtio_net_hdr in its 10-byte form (virtio 1.2, section 5.1.6; Linux include/uapi/linux/virtio_net.h):
//
//	 0      1      2        4        6          8            10
//	+------+------+--------+--------+----------+------------+
//	|flags | gso  |hdr_len |gso_size|csum_start|csum_offset |   16-bit fields in host byte order
//	+------+------+--------+--------+----------+------------+
//
// Only one goroutine at a time may call a Queue's TryRead. WriteV and Close are safe for concurrent use. Each packet is one writev
// call, so packets never interleave. Neither TryRead nor WriteV allocates or blocks: callers poll(2) the descriptor that Control exposes.
package tun
