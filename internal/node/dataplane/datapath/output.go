package datapath

import (
	"math/rand/v2"
	"net/netip"

	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/peer/link"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

const (
	// bulkArena limits the sealed bytes that a transmitter holds between flushes: a few super-frames to a few peers. ReplyArena does the
	// same for heartbeats, handshakes and relayed messages.
	bulkArena  = 1 << 20
	ReplyArena = 1 << 17
	// senderSlots is how many datagram runs one sendmmsg call takes.
	senderSlots = 128
	lightSlots  = 32 // the same for light messages
	// relayHops and floodHops bound the peers that a message may pass.
	relayHops = 16
	floodHops = 32
)

// bundle is a data message that can take more small frames. Its plaintext is built in the arena and sealed in place.
type bundle struct {
	to      *Remote // nil: sealed already
	segment stack.SegmentID
	c       sendContext
	start   int    // offset of the message in the arena
	plain   []byte // arena[start+c.head():]
}

// Output seals messages for peers and sends them in batches. It belongs to one goroutine and does not allocate in the steady state.
type Output struct {
	dp      *Dataplane
	arena   []byte
	used    int
	open    []bundle
	slot    []uint16 // by stack.Port: 1 + the index in open, 0 where the peer has no open bundle
	batch   gsoBatch
	senders senders
	light   senders // for light messages; nil if the kernel cannot separate them
	loose   senders // for paths that allow fragments
	cutter  *wire.Cutter
	Scratch []byte // buffer for building a plaintext

	Bulk bool // the next packets belong to a bulk flow and must not go in light messages
}

// senders are a worker's: IPv4, IPv6; nil where the host lacks the family.
type senders [2]*link.Sender

func (s *senders) of(p *Path) *link.Sender {
	if p.V6 {
		return s[1]
	}
	return s[0]
}

// NewOutput returns an Output that sends on socks. number must be unique among Outputs, because it is part of the IDs of fragments.
func NewOutput(dp *Dataplane, socks SocketPair, arena int, number uint8) *Output {
	o := &Output{dp: dp, arena: make([]byte, arena), cutter: wire.NewCutter(number, rand.Uint32())}
	for i, s := range socks {
		if s != nil {
			o.senders[i], o.loose[i] = s.NewSender(senderSlots), s.NewFragmentingSender(senderSlots)
			if s.Light() != nil {
				o.light[i] = s.Light().NewSender(lightSlots)
			}
		}
	}
	return o
}

// route returns the keys and the path for a peer. If either is missing, it counts a drop and returns false.
func (o *Output) route(to *Remote) (sendContext, bool) {
	p := to.Path.Load()
	if p == nil {
		o.dp.Counters.Add(dropNoPath, 1)
		return sendContext{}, false
	}
	return o.along(to, p)
}

// along is like route for a given path.
func (o *Output) along(to *Remote, p *Path) (sendContext, bool) {
	c := sendContext{pair: to.Keys.Sending(), path: p, hop: p, light: !o.Bulk}
	if c.pair == nil {
		o.dp.Counters.Add(dropNoSession, 1)
		queue.Offer(o.dp.Wants, to.Port)
		return c, false
	}
	if p.Via != nil {
		c.dst, c.outer, c.hop = to.Name, p.Via.Keys.Sending(), p.Via.Link.Load()
		if c.outer == nil {
			c.hop = nil
		}
	}
	if !o.passable(c.hop) {
		o.dp.Counters.Add(dropNoPath, 1)
		return c, false
	}
	return c, true
}

// passable reports whether this output can send by a path.
func (o *Output) passable(hop *Path) bool {
	return hop != nil && (hop.Candidate.Kind == peer.CandidateStream || o.senders.of(hop) != nil)
}

// Frame adds a packet that needs no segmentation to the peer's open bundle. It reports false if the packet does not fit one message.
func (o *Output) Frame(to *Remote, segment stack.SegmentID, packet []byte) bool {
	if b := o.bundleOf(to); b != nil {
		if b.segment == segment && b.c.light == !o.Bulk {
			if plain, ok := wire.AppendFrame(b.plain, packet, b.c.path.Limit); ok {
				b.plain = plain
				return true
			}
		}
		o.seal(b)
	}
	c, ok := o.route(to)
	if !ok {
		return true
	}
	b, ok := o.newBundle(to, c)
	if !ok {
		return false
	}
	plain, ok := wire.AppendFrame(wire.AppendNetwork(b.plain, uint16(segment)), packet, c.path.Limit)
	if !ok {
		return false
	}
	b.plain, b.segment = plain, segment
	o.open = append(o.open, b)
	o.slot[to.Port] = uint16(len(o.open))
	return true
}

// bundleOf returns the peer's open bundle, or nil.
func (o *Output) bundleOf(to *Remote) *bundle {
	for int(to.Port) >= len(o.slot) {
		o.slot = append(o.slot, make([]uint16, 1+int(to.Port)-len(o.slot))...)
	}
	if i := o.slot[to.Port]; i != 0 {
		return &o.open[i-1]
	}
	return nil
}

func (o *Output) newBundle(to *Remote, c sendContext) (bundle, bool) {
	if !o.room(c.head() + c.path.Limit + c.tail()) {
		return bundle{}, false
	}
	start := o.used
	o.used += c.head() + c.path.Limit + c.tail()
	at := start + c.head()
	return bundle{to: to, c: c, start: start, plain: o.arena[at:at:o.used]}, true
}

// room flushes if the arena has fewer than n free bytes. It reports whether n bytes fit at all.
func (o *Output) room(n int) bool {
	if o.used+n > len(o.arena) {
		o.Flush()
	}
	return n <= len(o.arena)
}

// put seals a plaintext at the end of the arena and sends it.
func (o *Output) put(c *sendContext, plaintext []byte) bool {
	if !o.room(c.head() + len(plaintext) + c.tail()) {
		o.dp.Counters.Add(dropTooBig, 1)
		return false
	}
	start := o.used
	end, ok := o.sealAt(c, start, plaintext)
	if ok {
		o.used = end
		o.emit(c.hop, c.light, start, end)
	}
	return ok
}

// sealAt seals plaintext into the arena at start, twice if the message goes through a relay. It can seal in place.
func (o *Output) sealAt(c *sendContext, start int, plaintext []byte) (end int, ok bool) {
	at := start + c.head() - wire.DataHeaderLen
	msg, err := c.seal(o.arena[at:at:at+wire.DataOverhead+len(plaintext)], plaintext)
	end = at + len(msg)
	if err == nil && c.outer != nil {
		body := o.arena[start+wire.DataHeaderLen : end]
		head := wire.Relay{Hops: relayHops, Dst: c.dst, Src: o.dp.Self}
		head.Put(body)
		msg, err = c.outer.SealAs(c.light, o.arena[start:start:end+wire.TagLen], body)
		end = start + len(msg)
	}
	if err != nil {
		o.dp.Counters.Add(dropSeal, 1)
		return start, false
	}
	return end, true
}

// Plain sends a plaintext that is not a frame, such as a keepalive.
func (o *Output) Plain(to *Remote, plaintext []byte) {
	if c, ok := o.route(to); ok {
		o.put(&c, plaintext)
	}
}

// Over sends a plaintext over the given path.
func (o *Output) Over(to *Remote, p *Path, plaintext []byte) {
	if c, ok := o.along(to, p); ok {
		o.put(&c, plaintext)
	}
}

// OverLink sends a plaintext to a neighbour without using a relay.
func (o *Output) OverLink(to *Remote, plaintext []byte) {
	hop := to.Link.Load()
	if hop == nil || len(plaintext) > hop.Limit {
		o.dp.Counters.Add(dropRelayLink, 1)
		return
	}
	o.Over(to, hop, plaintext)
}

// answer sends a plaintext back to the origin of a message.
func (o *Output) answer(to *Remote, from netip.AddrPort, plaintext []byte) {
	p := to.Path.Load()
	switch candidate := CandidateOf(from); {
	case candidate.Kind == peer.CandidateStream:
		p = NewStreamPath(ConnOf(from), StreamMTU)
	case candidate.Kind == peer.CandidateRelay:
		hop := to.Hop.Load()
		if hop == nil {
			o.dp.Counters.Add(dropNoPath, 1)
			return
		}
		p = NewRelayPath(hop, DefaultUnderlayMTU)
	case p == nil || p.Candidate != candidate:
		p = NewPath(from, DefaultUnderlayMTU)
	}
	o.Over(to, p, plaintext)
}

// Raw sends an already sealed handshake message to an address or origin.
func (o *Output) Raw(to netip.AddrPort, msg []byte) {
	switch candidate := CandidateOf(to); {
	case candidate.Kind == peer.CandidateStream:
		o.dp.Stream(ConnOf(to), msg)
	case candidate.Kind == peer.CandidateRelay:
		o.relayRaw(NameBehind(to), msg)
	default:
		o.RawOver(NewPath(to, DefaultUnderlayMTU), msg)
	}
}

// RawOver sends an already sealed handshake message over a direct path.
func (o *Output) RawOver(hop *Path, msg []byte) {
	if !o.passable(hop) || !o.room(len(msg)) {
		return
	}
	start := o.used
	o.used += copy(o.arena[start:], msg)
	o.emit(hop, false, start, o.used)
}

// relayRaw sends a sealed message to dst through the next hop on its route.
func (o *Output) relayRaw(dst peer.Name, msg []byte) {
	to := o.dp.Table.Load().Names[dst]
	if to == nil || to.Hop.Load() == nil {
		o.dp.Counters.Add(dropNoPath, 1)
		return
	}
	head := wire.Relay{Hops: relayHops, Dst: dst, Src: o.dp.Self}
	o.Scratch = append(o.Scratch[:0], make([]byte, wire.RelayLen)...)
	head.Put(o.Scratch)
	o.Scratch = append(o.Scratch, msg...)
	o.OverLink(to.Hop.Load(), o.Scratch)
}

// Cut sends a super-frame, or a packet that does not fit one datagram, in several messages. The packet follows wire.Headroom bytes in buf
// and is overwritten.
func (o *Output) Cut(to *Remote, segment stack.SegmentID, buf []byte) {
	if c, ok := o.cut(o.cutter, to, segment, buf); ok {
		o.pieces(&c, o.cutter, to, o.cutter.Left())
	}
}

// cut starts a cutter on a packet, with the size limit of the peer's path.
func (o *Output) cut(by *wire.Cutter, to *Remote, segment stack.SegmentID, buf []byte) (sendContext, bool) {
	if b := o.bundleOf(to); b != nil {
		o.seal(b) // frames keep their order
	}
	c, ok := o.route(to)
	if !ok {
		return c, false
	}
	if fault := by.StartIn(uint16(segment), buf, c.path.Limit); fault != wire.FaultNone {
		o.dp.Counters.fault(fault)
		return c, false
	}
	return c, true
}

// pieces sends the cutter's next n pieces and reports whether it succeeded.
func (o *Output) pieces(c *sendContext, by *wire.Cutter, to *Remote, n int) bool {
	var err error
	if c.batch, err = c.pair.BatchAs(c.light, n); err != nil {
		o.dp.Counters.Add(dropSeal, 1)
		queue.Offer(o.dp.Wants, to.Port)
		return false
	}
	defer c.batch.End()
	for range n {
		plain, _ := by.Next()
		if !o.put(c, plain) {
			queue.Offer(o.dp.Wants, to.Port)
			return false
		}
	}
	return true
}

// gsoBatch is a run of equally long datagrams for one path. Only the last may be shorter, as UDP_SEGMENT requires (udp(7)).
type gsoBatch struct {
	hop        *Path
	light      bool
	start, end int // in the arena
	stride     int // bytes of each datagram
	full       bool
}

// emit queues arena[start:end] as one datagram, in the current batch if possible.
func (o *Output) emit(hop *Path, light bool, start, end int) {
	r, n := &o.batch, end-start
	if r.hop == hop && r.light == light && r.end == start && n <= r.stride && !r.full {
		r.end, r.full = end, n < r.stride
		return
	}
	o.endBatch()
	o.batch = gsoBatch{hop: hop, light: light, start: start, end: end, stride: n}
}

// endBatch passes the current batch to its sender.
func (o *Output) endBatch() {
	r := &o.batch
	switch {
	case r.hop == nil:
	case r.hop.Candidate.Kind == peer.CandidateStream:
		for at := r.start; at < r.end; at += r.stride {
			o.dp.Stream(r.hop.conn, o.arena[at:min(at+r.stride, r.end)])
		}
	default:
		by := o.senders.of(r.hop)
		if light := o.light.of(r.hop); r.light && light != nil {
			by = light
		} else if r.hop.fragments {
			by = o.loose.of(r.hop)
		}
		by.AddFrom(r.hop.source, r.hop.Candidate.Addr, o.arena[r.start:r.end], r.stride)
	}
	o.batch = gsoBatch{}
}

// seal seals a bundle in place and queues it.
func (o *Output) seal(b *bundle) {
	if b.to == nil {
		return
	}
	port := b.to.Port
	b.to, o.slot[port] = nil, 0
	last := b.start+b.c.head()+cap(b.plain) == o.used
	end, ok := o.sealAt(&b.c, b.start, b.plain)
	if !ok {
		queue.Offer(o.dp.Wants, port)
		return
	}
	if last { // keep messages contiguous, so that they can share a batch
		o.used = end
	}
	o.emit(b.c.hop, b.c.light, b.start, end)
}

// unsent returns the number of bytes that are still in the kernel's send queues.
func (o *Output) unsent() (bytes int) {
	for _, all := range [...]*senders{&o.senders, &o.light, &o.loose} {
		for _, s := range all {
			if s != nil {
				bytes += s.Unsent()
			}
		}
	}
	return bytes
}

// Flush seals the open bundles, sends everything and empties the arena.
func (o *Output) Flush() {
	for i := range o.open {
		o.seal(&o.open[i])
	}
	o.endBatch()
	o.open = o.open[:0]
	o.used = 0
	o.flush(&o.light)
	o.flush(&o.senders)
	o.flush(&o.loose)
}

func (o *Output) flush(all *senders) {
	for _, s := range all {
		if s == nil {
			continue
		}
		r := s.Flush()
		if r.Errors > 0 {
			o.dp.Counters.Add(dropSend, uint64(r.Errors))
		}
		for _, t := range r.TooBig {
			o.dp.Counters.Add(dropTooBig, 1)
			queue.Offer(o.dp.Remeasure, t.To)
		}
	}
}
