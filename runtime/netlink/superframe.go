package netlink

const (
	// longestRun is the maximum size of one send with UDP_SEGMENT (udp(7)).
	longestRun = 65535 - 20 - 8
	// perSegment is the overhead around a segment's IP packet: the inner Ethernet header, weave's segment header, and the data message's
	// header and tag.
	perSegment = 14 + 16 + 16 + 16
	// perPacket is the size of the IPv4 and TCP headers, with timestamps.
	perPacket = 20 + 32
	// kernelSlack is more than the header space that TCP reserves in a super-frame (MAX_TCP_HEADER in include/net/tcp.h), and less than
	// that space plus one packet.
	kernelSlack = 512
)

// fitSuperFrames limits a container's super-frames to what fits one send between hosts. By default they are a packet or two longer, and
// each remainder costs its own send, datagram and frame. That saves about 4% of processor time, so failures on older kernels or without permission are
// ignored.
//
// It does nothing if there is a kernel path. Frames of up to 64 KiB travel whole there and between local containers. Shorter ones would
// cost a fifth of a stream's throughput, because two would no longer hold a typical write of 128 KiB.
func (h *Host) fitSuperFrames(inside *namespace, name string, mtu int) {
	size := superFrame(mtu)
	if size == 0 || h.HasFast() {
		return
	}
	if link, err := inside.LinkByName(name); err == nil {
		_ = inside.LinkSetGSOMaxSize(link, size)
	}
}

// superFrame returns the gso_max_size for an MTU, or 0 if the kernel's default is as good.
func superFrame(mtu int) int {
	packets := longestRun / (mtu + perSegment)
	if mtu <= kernelSlack+perPacket || packets < 2 {
		return 0
	}
	return packets*(mtu-perPacket) + kernelSlack
}
