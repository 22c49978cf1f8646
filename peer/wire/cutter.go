package wire

// Headroom is the number of free bytes that a Cutter needs in front of a packet.
const Headroom = 32

// maxLimit is a limit in bytes that any packet fits in. Larger limits are reduced to it.
const maxLimit = MaxPacket + segmentLen

// Cutter splits packets into the plaintexts of data messages without copying payload. It handles one packet at a time and is not safe for
// concurrent use:
//
//	            Start                Next: true               Next: false
//	(nothing) ---------> (cutting) ------------+  -------------------------> (nothing)
//	                         ^                 |
//	                         +-----------------+
//
// Each plaintext is a slice of the packet's own buffer, and the headers of the next one overwrite the end of its payload. Seal it, for
// every receiver, before calling Next again.
type Cutter struct {
	buf   []byte // the packet's buffer, including the headroom
	at    int    // offset of the first byte not yet returned
	end   int    // offset of the end of the packet
	step  int    // bytes of payload per plaintext
	first int    // offset of the payload; fragment offsets are relative to it
	kind  Kind

	index   uint16 // of the next SEGMENT
	frame   uint16 // number of the last super-frame
	packet  uint32 // number of the last packet sent as fragments; the upper byte is the queue
	headLen int
	head    [NetworkLen + segmentLen + maxHeaders]byte // the prefix of every plaintext
	before  int                                        // bytes of head taken by a NETWORK header
}

// NewCutter returns a Cutter. queue distinguishes it from the process's other Cutters, which send to the same peers. random makes it
// unlikely that its fragment numbers collide with those from before a restart.
func NewCutter(queue uint8, random uint32) *Cutter {
	return &Cutter{packet: uint32(queue)<<24 | random&0xffffff, frame: uint16(random >> 16)}
}

// Start begins to cut the packet in buf[Headroom:]. The Cutter owns buf until the last Next. limit is the maximum length of a plaintext in
// bytes.
//
// A super-frame becomes SEGMENTs; TCP is cut smaller than the kernel asked if the limit requires it. A frame that fits becomes one FRAME
// record, and anything else becomes FRAGMENTs. After a fault, Next returns nothing.
func (c *Cutter) Start(buf []byte, limit int) Fault { return c.StartIn(0, buf, limit) }

// StartIn is like Start for a packet of the given network. Network 0 is the default network.
func (c *Cutter) StartIn(network uint16, buf []byte, limit int) Fault {
	c.before = len(AppendNetwork(c.head[:0], network))
	limit -= c.before
	c.at, c.end = 0, 0
	if len(buf) < Headroom+minPacket {
		return FaultShort
	}
	if len(buf) > Headroom+MaxPacket {
		return FaultLong
	}
	packet := buf[Headroom:]
	c.buf, limit = buf, max(0, min(limit, maxLimit))
	if IsSuper(packet) {
		return c.startSuper(packet, limit)
	}
	if RecordLen(packet) > limit || len(packet)-VnetLen > 0xffff {
		return c.startFragments(packet, limit)
	}
	if fault := putFrame(c.head[c.before:c.before+frameLen], packet); fault != FaultNone {
		return fault
	}
	c.begin(KindFrame, frameLen, Headroom+VnetLen, len(packet))
	return FaultNone
}

// Left returns the number of plaintexts that Next has yet to return.
func (c *Cutter) Left() int {
	if c.at >= c.end {
		return 0
	}
	return (c.end - c.at + c.step - 1) / c.step
}

// Next returns the next plaintext, or false if there is none. The plaintext is valid until the next call of Next or Start.
func (c *Cutter) Next() (plaintext []byte, ok bool) {
	if c.at >= c.end {
		return nil, false
	}
	start := c.at - c.headLen
	b := c.buf[start:]
	copy(b, c.head[:c.headLen])
	switch c.kind {
	case KindSegment:
		putIndex(b[c.before:], c.index)
		c.index++
	case KindFragment:
		putOffset(b[c.before:], uint32(c.at-c.first))
	}
	c.at = min(c.at+c.step, c.end)
	return c.buf[start:c.at], true
}

// begin prepares to cut buf[first:] into pieces of step bytes, each preceded by headLen bytes of head.
func (c *Cutter) begin(kind Kind, headLen, first, step int) {
	c.kind, c.headLen, c.step, c.index = kind, c.before+headLen, step, 0
	c.first, c.at, c.end = first, first, len(c.buf)
}

func (c *Cutter) startSuper(packet []byte, limit int) Fault {
	var v vnet
	v.get(packet)
	frame := packet[VnetLen:]
	h, fault := checkSuper(frame, &v)
	if fault != FaultNone {
		return fault
	}
	payload, step, room := len(frame)-h.end, int(v.gsoSize), limit-segmentLen-h.end
	if room < step && room < payload && h.tcp && room >= minRecut {
		step = room
	}
	if min(step, payload) > room || h.end > maxHeaders {
		return c.startFragments(packet, limit)
	}
	c.frame++
	s := segment{
		gsoType: v.gsoType, hdrLen: uint16(h.end), gsoSize: uint16(step),
		csumStart: v.csumStart, csumOffset: v.csumOffset,
		frame: c.frame, count: uint16((payload + step - 1) / step),
	}
	s.put(c.head[c.before:])
	copy(c.head[c.before+segmentLen:], frame[:h.end])
	c.begin(KindSegment, segmentLen+h.end, Headroom+VnetLen+h.end, step)
	return FaultNone
}

// checkSuper finds the headers of a whole super-frame. It rejects one that could not be reassembled: without payload, without the partial
// checksum that the kernel always leaves, or with wrong length fields.
func checkSuper(frame []byte, v *vnet) (headers, Fault) {
	h, ok := parseHeaders(frame, v.gsoType, v.csumStart, v.csumOffset)
	if !ok || v.gsoSize == 0 || v.flags&vnetNeedsCsum == 0 {
		return h, FaultOffload
	}
	if h.ip+h.ipLength(frame) != len(frame) || h.end == len(frame) {
		return h, FaultOffload
	}
	return h, FaultNone
}

func (c *Cutter) startFragments(packet []byte, limit int) Fault {
	step := (limit - fragmentLen) &^ (fragmentUnit - 1)
	if step <= 0 {
		return FaultLimit
	}
	c.packet = c.packet&0xff000000 | (c.packet+1)&0x00ffffff
	f := fragment{total: uint32(len(packet)), packet: c.packet}
	f.put(c.head[c.before:])
	c.begin(KindFragment, fragmentLen, Headroom, step)
	return FaultNone
}
