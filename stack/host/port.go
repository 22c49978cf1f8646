package host

import (
	"fmt"
	"os"
	"sync/atomic"

	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

// Port connects the Host to the switch. It has the methods of a TAP queue. See the package comment for concurrency.
type Port struct {
	h *Host
}

// Control calls f with a descriptor for poll(2), which is readable while TryRead has a packet. The descriptor stays open during the call.
// Once the Host is closed it stays readable, so that the poller calls TryRead and sees the error.
func (p *Port) Control(f func(fd uintptr)) error { return p.h.out.control(f) }

// TryRead copies the next packet, header and frame, to buf and returns its length. It returns 0 and nil if there is none. A packet that
// does not fit is dropped, so buf should have MaxPacket bytes. After the Host is closed, the error wraps os.ErrClosed.
func (p *Port) TryRead(buf []byte) (int, error) {
	for {
		pkt, ok := p.h.out.pop()
		if !ok {
			return 0, fmt.Errorf("read host port: %w", os.ErrClosed)
		}
		if pkt == nil {
			return 0, nil
		}
		n := encode(buf, pkt)
		pkt.DecRef()
		if n == 0 {
			p.h.count.droppedTooBig.Add(1)
			continue
		}
		p.h.count.sentPackets.Add(1)
		p.h.count.sentBytes.Add(uint64(n - HeaderLen))
		return n, nil
	}
}

// encode writes a packet to buf and returns its length, or 0 if it does not fit.
func encode(buf []byte, pkt *stack.PacketBuffer) int {
	if len(buf) < HeaderLen+pkt.Size() {
		return 0
	}
	(*vnet)(buf).put(pkt.GSOOptions, pkt.HeaderSize(), pkt.Data().Size())
	n := HeaderLen
	views, skip := pkt.AsViewList()
	for v := views.Front(); v != nil; v = v.Next() {
		b := v.AsSlice()
		if skip >= len(b) {
			skip -= len(b)
			continue
		}
		n += copy(buf[n:], b[skip:])
		skip = 0
	}
	return n
}

// WriteV delivers the concatenation of parts as one packet. The first part must hold the whole header. WriteV neither retains nor modifies
// the parts. A malformed packet, or one for another host, is dropped and counted in Stats. After the Host is closed, the error wraps
// os.ErrClosed.
func (p *Port) WriteV(parts [][]byte) error {
	h := p.h
	if h.ended.Load() {
		return fmt.Errorf("write host port: %w", os.ErrClosed)
	}
	total := 0
	for _, b := range parts {
		total += len(b)
	}
	if len(parts) == 0 || len(parts[0]) < HeaderLen || total < HeaderLen+etherLen || total > MaxPacket {
		h.count.droppedMalformed.Add(1)
		return nil
	}
	head := vnet(parts[0][:HeaderLen])
	view := buffer.NewView(total - HeaderLen)
	_, _ = view.Write(parts[0][HeaderLen:])
	for _, b := range parts[1:] {
		_, _ = view.Write(b)
	}
	h.receive(head, view)
	return nil
}

// receive processes one frame. It takes ownership of view.
func (h *Host) receive(head vnet, view *buffer.View) {
	frame := view.AsSlice()
	to, kind := h.classify(frame)
	if to == toNobody {
		view.Release()
		return
	}
	h.count.receivedPackets.Add(1)
	h.count.receivedBytes.Add(uint64(len(frame)))
	switch head.gsoType() {
	case gsoNone, gsoTCP4, gsoTCP6:
		h.pass(to, kind, view)
		return
	case gsoUDP:
		if !datagrams(frame, head.gsoSize(), func(d []byte) { h.pass(to, kind, buffer.NewViewWithData(d)) }) {
			h.count.droppedMalformed.Add(1)
		}
	default:
		h.count.droppedMalformed.Add(1)
	}
	view.Release()
}

// pass delivers a frame to its stack. It takes ownership of view.
func (h *Host) pass(to target, kind tcpip.PacketType, view *buffer.View) {
	if to == toEgress {
		e := h.egress.Load()
		if e == nil || !e.accept(view.AsSlice()) {
			view.Release()
			return
		}
		inject(&e.link, kind, view)
		return
	}
	inject(&h.link, kind, view)
}

func inject(l *link, kind tcpip.PacketType, view *buffer.View) {
	pkt := stack.NewPacketBuffer(stack.PacketBufferOptions{Payload: buffer.MakeWithView(view)})
	l.deliver(pkt, kind)
	pkt.DecRef()
}

// sendFrame queues a complete frame that was built outside netstack.
func (h *Host) sendFrame(frame []byte) {
	pkt := stack.NewPacketBuffer(stack.PacketBufferOptions{Payload: buffer.MakeWithData(frame)})
	defer pkt.DecRef()
	if !h.out.push(pkt) {
		h.count.droppedQueueFull.Add(1)
	}
}

// linkAddress converts a MAC for netstack.
func linkAddress(mac []byte) tcpip.LinkAddress { return tcpip.LinkAddress(mac) }

// etherHeader writes an Ethernet header.
func etherHeader(b []byte, to, from tcpip.LinkAddress, typ tcpip.NetworkProtocolNumber) {
	header.Ethernet(b).Encode(&header.EthernetFields{SrcAddr: from, DstAddr: to, Type: typ})
}

// Stats counts the frames of a Host's Port. "Received" means from the switch, and "sent" means to it.
type Stats struct {
	ReceivedPackets, ReceivedBytes uint64
	SentPackets, SentBytes         uint64

	DroppedMalformed uint64 // malformed frames, and super-frames of an unsupported kind
	DroppedOthers    uint64 // frames for other MACs or addresses, unsupported protocols, and refused pings
	DroppedQueueFull uint64 // the switch did not read fast enough
	DroppedTooBig    uint64 // the switch's buffer was too small
}

type counters struct {
	receivedPackets, receivedBytes, sentPackets, sentBytes           atomic.Uint64
	droppedMalformed, droppedOthers, droppedQueueFull, droppedTooBig atomic.Uint64
}

// Stats returns a snapshot of the counters.
func (h *Host) Stats() Stats {
	c := &h.count
	return Stats{
		ReceivedPackets: c.receivedPackets.Load(), ReceivedBytes: c.receivedBytes.Load(),
		SentPackets: c.sentPackets.Load(), SentBytes: c.sentBytes.Load(),
		DroppedMalformed: c.droppedMalformed.Load(), DroppedOthers: c.droppedOthers.Load(),
		DroppedQueueFull: c.droppedQueueFull.Load(), DroppedTooBig: c.droppedTooBig.Load(),
	}
}
