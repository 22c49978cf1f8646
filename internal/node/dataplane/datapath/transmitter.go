package datapath

import (
	"slices"
	"time"

	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/peer/wire"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/stack"
)

const (
	// burstBytes limits how much is read from a TAP before a flush, and so the delay of the first frame.
	burstBytes   = 128 << 10
	packetBuffer = wire.Headroom + wire.MaxPacket
)

// Transmitter carries frames from queues of local ports to peers and to other local
// ports: read, decide, seal, send, all in one worker.
type Transmitter struct {
	dp    *Dataplane
	Out   *Output
	Buf   []byte
	copy  []byte    // scratch copy of a packet for several peers, since cutting overwrites it
	plain []byte    // plaintext of a flood
	one   [1][]byte // a packet for a local port

	from    *LocalPort // source of the packet being forwarded
	clients clientRelay
	spares  spares

	number   uint8 // Out's number
	uplink   uplink
	held     *holdback     // nil while packets go straight to the kernel
	holdNext time.Duration // earliest time for the next holdback
}

func NewTransmitter(dp *Dataplane, socks SocketPair, number uint8) *Transmitter {
	out := NewOutput(dp, socks, bulkArena, number)
	return &Transmitter{
		dp: dp, Out: out, number: number, clients: clientRelay{dp: dp, out: out},
		Buf: make([]byte, packetBuffer), copy: make([]byte, packetBuffer), plain: make([]byte, floodLimit),
	}
}

// turn forwards the packets waiting at an inlet, and returns the number of bytes. It ends after burstBytes, not counting the light packets
// that it finds by reading ahead.
func (u *Transmitter) turn(in *inlet) (total int, err error) {
	light := 0
	if in.port.ReadAhead {
		light = u.readAhead(in) // first: the last frames for the container have probably caused an answer
	}
	if in.port.backlog.empty() {
		total, err = u.burst(in)
	} else {
		total = u.catchUp(in.port)
	}
	if in.port.ReadAhead {
		in.port.backlog.behind = total >= burstBytes
	}
	if total += light; total == 0 {
		return 0, err
	}
	u.Out.Flush()
	if u.held == nil {
		u.watchLink(total)
	}
	return total, nil
}

// burst forwards the packets waiting in a queue, up to burstBytes, and returns the number of bytes.
func (u *Transmitter) burst(in *inlet) (int, error) {
	total := 0
	for total < burstBytes {
		n, err := in.queue.TryRead(u.Buf[wire.Headroom:])
		if err != nil && total == 0 {
			return 0, err // after a partial batch, the next turn gets the same error
		}
		if n == 0 || err != nil {
			break
		}
		if in.port.backlog.behind {
			u.overtakes(u.Buf[wire.Headroom:][:n], in.port) // too late for this packet, but not for the next ones
		}
		if in.port.Gateway == 0 {
			u.Forward(n, in.port)
		} else if u.clients.refresh() {
			u.clients.relay.FromLink(in.port.Gateway, u.Buf[wire.Headroom:][:n])
		}
		total += n
	}
	return total, nil
}

// trim releases the memory for waiting packets. No packet may be waiting.
func (u *Transmitter) trim() {
	if u.spares.used != 0 {
		u.spares.trim(u.dp.now())
	}
	if u.held != nil {
		u.held.queue.trim()
	}
}

// Forward switches the n-byte packet in Buf, which came from a local port. It drops a packet that the port's guard or the policy rejects.
func (u *Transmitter) Forward(n int, from *LocalPort) {
	if n < wire.VnetLen {
		u.dp.Counters.Add(dropBadFrame, 1)
		return
	}
	buf := u.Buf[:wire.Headroom+n]
	frame := buf[wire.Headroom+wire.VnetLen:]
	if g := from.Guard.Load(); g != nil && !g.Check(frame) {
		u.dp.Counters.Add(DropSpoofed, 1)
		from.forgery.note(u.dp.now(), frame)
		return
	}
	if !u.dp.Permits(from.Segment, frame, len(frame)) {
		return
	}
	u.from = from
	v := from.sw.Decide(u.dp.Stamp(), frame, from.Port)
	if v.HostOnly && u.from.Segment == 0 {
		u.dp.reportQuestion(frame)
	}
	t := u.dp.Table.Load()
	switch v.Action {
	case stack.Drop:
	case stack.Unicast:
		if to := t.Remote(v.Out); to != nil && u.oversized(to, frame, from) {
			return
		}
		if to := t.Remote(v.Out); to != nil && u.exit(to) != ExitSession {
			u.put(Exit(to.Exit.Load()), buf[wire.Headroom:])
			queue.Offer(u.dp.MovedStations, MovedStation{Port: to.Port, MAC: stack.Frame(frame).Dst(), Segment: from.Segment})
		} else if to != nil {
			u.send(to, buf)
		} else if to := u.dp.Locals.Load().in(u.from.Segment, v.Out); to != nil {
			u.hand(to, buf)
		}
	default:
		u.replicate(t, v.Ports, buf)
	}
}

// exit returns how the current packet leaves for a peer.
func (u *Transmitter) exit(to *Remote) Exit {
	if u.from.Segment != 0 && u.from.Tunnel == nil {
		return ExitSession
	}
	return Exit(to.Exit.Load())
}

// hand writes a packet unchanged to another local port.
func (u *Transmitter) hand(to *LocalPort, buf []byte) {
	u.one[0] = buf[wire.Headroom:]
	frame := u.one[0][wire.VnetLen:]
	u.dp.write(to, frame, len(frame), u.one[:])
}

// replicate sends one packet to every port of a set.
func (u *Transmitter) replicate(t *Table, ports *stack.PortSet, buf []byte) {
	if local := ports.Local(); len(local) > 0 {
		all := u.dp.Locals.Load()
		for _, p := range local {
			if to := all.in(u.from.Segment, p); to != nil {
				u.hand(to, buf)
			}
		}
	}
	if t.Sparse && t.everybody(ports) && !u.dp.Disputed.Load().Has(uint16(u.from.Segment)) && u.flood(t, buf[wire.Headroom:]) {
		return
	}
	var tunnelled [exitKinds]bool // one copy is for all that the kernel floods to
	for _, p := range ports.Remote() {
		to := t.Remote(p)
		if to == nil || !to.shares(u.from.Segment) {
			continue
		}
		if by := u.exit(to); by != ExitSession {
			if !tunnelled[by] {
				u.put(by, buf[wire.Headroom:])
			}
			tunnelled[by] = true
			continue
		}
		copied := u.copy[:copy(u.copy, buf)]
		u.send(to, copied)
	}
}

// oversized handles a packet above the MTU of the peer's containers, which would drop it silently. It sends an ICMP error back, or
// fragments the packet if that is allowed. It reports whether it handled the packet.
func (u *Transmitter) oversized(to *Remote, frame []byte, from *LocalPort) bool {
	mtu := int(to.MTU.Load())
	if mtu == 0 || len(frame) <= mtu+stack.HeaderLen {
		return false
	}
	packet := u.Buf[wire.Headroom : wire.Headroom+wire.VnetLen+len(frame)]
	if stack.PacketLen(frame, wire.SegmentLen(packet)) <= mtu {
		return false
	}
	if reply, ok := stack.TooBig(frame, mtu); ok {
		u.dp.write(from, reply, len(reply), [][]byte{make([]byte, wire.VnetLen), reply})
		u.dp.Counters.Add(dropTooBig, 1)
		return true
	}
	if wire.IsSuper(packet) || !wire.Complete(packet) {
		return false
	}
	pieces := stack.Fragment(frame, mtu)
	for _, piece := range pieces {
		buf := u.copy[:wire.Headroom+wire.VnetLen+len(piece)]
		clear(buf[wire.Headroom : wire.Headroom+wire.VnetLen])
		copy(buf[wire.Headroom+wire.VnetLen:], piece)
		u.send(to, buf)
	}
	return len(pieces) > 0
}

// put passes a packet to the kernel's VXLAN device, which finds the destination's peer or floods.
func (u *Transmitter) put(by Exit, packet []byte) {
	tunnel := u.dp.Tunnel
	if u.from.Segment != 0 {
		tunnel = u.from.Tunnel
	}
	if err := tunnel.Put(fastdp.Tunnel(by-ExitTunnel), packet); err != nil {
		u.dp.Counters.Add(dropTunnel, 1)
	}
}

// send passes one packet to one peer; buf may be overwritten.
func (u *Transmitter) send(to *Remote, buf []byte) {
	packet := buf[wire.Headroom:]
	if !to.shares(u.from.Segment) {
		u.dp.Counters.Add(dropSegment, 1)
		return
	}
	to.Sent.add(len(packet) - wire.VnetLen)
	u.dp.stir()
	if to.Keys.Sending() == nil {
		u.stage(to, packet)
		return
	}
	u.Out.Bulk = u.dp.classify(packet[wire.VnetLen:], len(packet)-wire.VnetLen)
	if u.held == nil || !u.hold(to, buf) {
		u.seal(to, u.from.Segment, buf)
	}
}

// seal passes a packet to the output. buf may be overwritten.
func (u *Transmitter) seal(to *Remote, segment stack.SegmentID, buf []byte) {
	packet := buf[wire.Headroom:]
	if !wire.IsSuper(packet) {
		clamp(to, packet)
		if u.Out.Frame(to, segment, packet) {
			return
		}
	}
	u.Out.Cut(to, segment, buf)
}

// clamp lowers the MSS in a TCP SYN to fit the path, so that the connection's segments need no splitting. Each end's daemon clamps the SYN
// that it sends.
func clamp(to *Remote, packet []byte) {
	p, frame := to.Path.Load(), stack.Frame(packet[wire.VnetLen:])
	if p == nil || p.Candidate.Kind == peer.CandidateStream || !stack.OpensTCP(frame) || !wire.Complete(packet) {
		return
	}
	stack.ClampMSS(frame, p.Limit-wire.FrameOverhead)
}

// stage passes a frame to the session loop, which sends it once the peer has a session. The copy is acceptable because this is rare.
func (u *Transmitter) stage(to *Remote, packet []byte) {
	if !queue.Offer(u.dp.Stagings, staged{to.Port, Staged{u.from.Segment, slices.Clone(packet)}}) {
		u.dp.Counters.Add(dropNoSession, 1)
	}
}
