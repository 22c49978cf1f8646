package datapath

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer/link"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

// receiveSlots is how many runs of datagrams one recvmmsg call takes; each
// slot is a buffer of 64 KiB.
const receiveSlots = 8

// receiver carries datagrams from one UDP socket to local ports: receive, open,
// join, decide, write, all in one worker.
type receiver struct {
	dp     *Dataplane
	recv   *link.Receiver // nil in a streamWorker
	out    *Output        // for heartbeat replies and relayed messages
	joiner *wire.Joiner
	reply  []byte // buffer for a heartbeat reply

	evicted, outdated uint64 // the joiner's counters as last reported

	index uint32 // caches the last key; a batch mostly comes from one peer
	entry KeyEntry
	table *Table

	clients clientRelay
	local   netip.Addr // the destination of the current run, if this host has clients
}

func newReceiver(dp *Dataplane, s *link.Socket, out *Output, plain bool) *receiver {
	d := &receiver{dp: dp, out: out, clients: clientRelay{dp: dp, out: out}}
	if s != nil {
		d.recv = s.NewReceiver(receiveSlots)
	}
	d.joiner = wire.NewJoiner(d, plain)
	return d
}

// turn receives and forwards one batch, and returns the number of bytes.
func (d *receiver) turn() (int, error) {
	n, err := d.recv.TryReceive()
	if n == 0 || err != nil {
		return 0, err
	}
	d.setTable(d.dp.Table.Load())
	total, clients := 0, d.dp.Clients.Load() != nil
	for i := range n {
		from, data, segment := d.recv.Message(i)
		total += len(data)
		if IsSynthetic(from) {
			d.dp.Counters.Add(DropShort, 1)
			continue
		}
		if d.local = (netip.Addr{}); clients {
			d.local = d.recv.Destination(i)
		}
		for len(data) > 0 {
			size := min(segment, len(data))
			d.message(from, data[:size], false)
			data = data[size:]
		}
	}
	d.finish()
	return total, nil
}

// finish ends a batch.
func (d *receiver) finish() {
	d.joiner.Flush()
	d.clients.relay.Flush()
	d.count(DropEvicted, d.joiner.Evicted(), &d.evicted)
	d.count(dropOutdated, d.joiner.Outdated(), &d.outdated)
	d.out.Flush()
}

// count adds the increase of one of the joiner's counters to the drop counters.
func (d *receiver) count(why Drop, n uint64, counted *uint64) {
	if n != *counted {
		d.dp.Counters.Add(why, n-*counted)
		*counted = n
	}
}

// setTable switches to t, and clears the key cache if t is new.
func (d *receiver) setTable(t *Table) {
	if t != d.table {
		d.table, d.entry = t, KeyEntry{}
	}
}

// message handles one message from the origin from. msg must stay valid until the batch ends. inner is set if it arrived inside a relay's
// session.
func (d *receiver) message(from netip.AddrPort, msg []byte, inner bool) {
	typ, _, ok := wire.MessageType(msg)
	if !ok {
		d.dp.Counters.Add(DropShort, 1)
		return
	}
	if typ == wire.TypeData {
		d.data(from, msg, inner)
		return
	}
	if inner && typ == wire.TypeProbe { // a probe tests a direct path
		d.dp.Counters.Add(DropShort, 1)
		return
	}
	handshake := Datagram{From: from, To: d.local, Bytes: msg, At: time.Now()}
	if d.table.stranger(from, nil) {
		if !d.dp.OfferToClients(handshake) {
			d.dp.Counters.Add(dropStranger, 1)
		}
		return
	}
	if handshake.Bytes = slices.Clone(msg); !queue.Offer(d.dp.Handshakes, handshake) {
		d.dp.Counters.Add(dropHandshakeQueue, 1)
	}
}

func (d *receiver) data(from netip.AddrPort, msg []byte, inner bool) {
	if len(msg) < wire.DataOverhead {
		d.dp.Counters.Add(DropShort, 1)
		return
	}
	d.out.Bulk = msg[wire.LightAt]&wire.LightBit == 0 // replies and relayed messages keep the class of this one
	index, _ := wire.ReceiverIndex(msg)
	e, ok := d.lookup(index)
	if !ok {
		if IsSynthetic(from) || !d.clients.open(from, d.local, index, msg) {
			d.dp.Counters.Add(dropUnknownIndex, 1)
		}
		return
	}
	plain, joined, err := d.joiner.Open(uint32(e.From.Port), e.Pair, msg)
	if err != nil {
		d.dp.Counters.Add(DropOpen, 1)
		return
	}
	d.arrived(e.From, from)
	if !joined {
		d.deliver(e.From, from, plain, inner)
	}
}

// arrived records the origin of an authenticated message, and reports a new one to the session loop.
func (d *receiver) arrived(r *Remote, from netip.AddrPort) {
	now := d.dp.Millis.Load()
	if at := r.Origin.Load(); at != nil && *at == from {
		if r.LastReceived.Load() != now {
			r.LastReceived.Store(now)
		}
		return
	}
	if r.movedAt.Load() != now && !d.table.stranger(from, r) {
		r.movedAt.Store(now)
		queue.Offer(d.dp.Moves, moved{Port: r.Port, From: from})
	}
}

func (d *receiver) lookup(index uint32) (KeyEntry, bool) {
	if d.entry.Pair != nil && d.index == index {
		return d.entry, true
	}
	e, ok := d.table.Keys[index]
	if ok {
		d.index, d.entry = index, e
	}
	return e, ok
}

// deliver passes a decrypted plaintext to the joiner, then handles heartbeats, relayed messages, floods and kernel path reports.
func (d *receiver) deliver(by *Remote, from netip.AddrPort, plain []byte, inner bool) {
	kind, fault := d.joiner.Add(uint32(by.Port), plain)
	if fault != wire.FaultNone {
		d.dp.Counters.fault(fault)
		return
	}
	switch {
	case kind == wire.KindHeartbeat:
		d.heartbeat(by, from, plain)
	case inner && (kind == wire.KindRelay || kind == wire.KindFlood):
		d.dp.Counters.Add(dropRelayUnknown, 1) // these must come directly from a neighbour
	case kind == wire.KindRelay:
		d.relayed(by, plain)
	case kind == wire.KindFlood:
		d.flooded(by, plain)
	case kind == wire.KindFast:
		queue.Offer(d.dp.FastReports, reported{Port: by.Port, Plain: append([]byte(nil), plain...)})
	}
}

// heartbeat answers a request over the path that it came by, or reports a reply to the session loop.
func (d *receiver) heartbeat(by *Remote, from netip.AddrPort, plain []byte) {
	hb, ok := wire.ParseHeartbeat(plain)
	if !ok {
		d.dp.Counters.Add(DropShort, 1)
		return
	}
	if hb.Reply {
		reply := HeartbeatReply{Port: by.Port, Seq: hb.Seq, RTT: time.Since(d.dp.Started) - time.Duration(hb.Timestamp)}
		if !by.Calm.Load() || !queue.Offer(d.dp.LaterReplies, reply) {
			queue.Offer(d.dp.HeartbeatReplies, reply)
		}
		return
	}
	if d.table.stranger(from, by) {
		d.dp.Counters.Add(dropStranger, 1)
		return
	}
	hb.Reply = true
	d.reply = wire.AppendHeartbeat(d.reply[:0], hb, 0) // unpadded: a probe tests only its own direction
	d.out.answer(by, from, d.reply)
}

// relayed unwraps a relayed message. It handles one for this host and forwards any other to the next hop.
func (d *receiver) relayed(by *Remote, plain []byte) {
	head, msg, ok := wire.ParseRelay(plain)
	if ok && head.Dst == d.dp.Self {
		d.message(RelayOrigin(head.Src), msg, true)
		return
	}
	to := d.table.Names[head.Dst]
	if !ok || to == nil || to.Hop.Load() == nil || to.Hop.Load() == by {
		d.dp.Counters.Add(dropRelayUnknown, 1)
		return
	}
	if head.Hops <= 1 {
		d.dp.Counters.Add(dropRelayHops, 1)
		return
	}
	head.Hops = min(head.Hops, relayHops) - 1
	head.Put(plain)
	hop := to.Hop.Load()
	hop.Passed.add(len(msg))
	d.dp.stir()
	d.out.OverLink(hop, plain)
}

// Packet implements wire.Sink. It writes a reassembled packet to the local ports that the switch names, never to another peer.
func (d *receiver) Packet(source uint32, parts [][]byte) {
	peer, network := wire.SplitSource(source)
	from := d.table.Remote(stack.Port(peer))
	if from == nil {
		return
	}
	sw, segment := d.dp.Switch, stack.SegmentID(network)
	if segment != 0 {
		if sw = d.dp.Segments.Of(segment); sw == nil || !from.shares(segment) {
			d.dp.Counters.Add(dropSegment, 1)
			return
		}
	}
	size := -wire.VnetLen
	for _, p := range parts {
		size += len(p)
	}
	from.Received.add(size)
	frame := parts[0][wire.VnetLen:]
	if !d.dp.Permits(segment, frame, size) {
		return
	}
	v := sw.Decide(d.dp.Stamp(), frame, from.Port)
	if v.Action == stack.Drop {
		return
	}
	ports := d.dp.Locals.Load()
	if v.Action == stack.Unicast {
		if to := ports.in(segment, v.Out); to != nil {
			d.dp.write(to, frame, size, parts)
		}
		return
	}
	for _, p := range v.Ports.Local() {
		if to := ports.in(segment, p); to != nil {
			d.dp.write(to, frame, size, parts)
		}
	}
}

// streamBatch limits the messages in one batch.
const streamBatch = 64

// streamWorker receives the data messages that arrive over control connections where UDP is blocked. It is a receiver without a socket.
type streamWorker struct {
	dp   *Dataplane
	down *receiver
}

func NewStreamWorker(dp *Dataplane, plain bool) *streamWorker {
	out := NewOutput(dp, dp.Sockets[0], ReplyArena, numberStreams)
	return &streamWorker{dp: dp, down: newReceiver(dp, nil, out, plain)}
}

// Run processes messages until ctx ends.
func (s *streamWorker) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case m := <-s.dp.Streams:
			s.down.setTable(s.dp.Table.Load())
			s.take(m)
			s.down.finish()
		}
	}
}

// take processes m and the messages that are already queued behind it.
func (s *streamWorker) take(m Streamed) {
	for range streamBatch {
		s.down.message(m.From, m.Bytes, false)
		select {
		case m = <-s.dp.Streams:
		default:
			return
		}
	}
	s.down.message(m.From, m.Bytes, false)
}
