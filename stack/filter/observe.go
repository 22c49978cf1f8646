package filter

import (
	"net/netip"

	"weave.example/weave/stack/tally"
)

// key returns the entry for a flow in the direction of its first packet.
func (t *tuple) key(kind tally.Kind, segment uint16) tally.Key {
	k := tally.Key{Kind: kind, Segment: segment, Proto: t.proto, From: t.src, To: t.dst}
	if hasPorts(t.proto) {
		k.Port = t.dport
	}
	return k
}

// requests reports whether the packet is a TCP segment with data, from an ephemeral port to a lower one.
func (p *packet) requests() bool {
	return p.flags&(tcpFIN|tcpSYN|tcpRST|tcpPSH) == tcpPSH && p.tuple.sport >= tally.FirstEphemeral && p.tuple.dport < tally.FirstEphemeral
}

// Observe counts a frame in the entry of its client and service. Its arguments are those of Filter.Judge. Of ICMP it counts only echoes,
// and of a fragmented packet only the first fragment.
//
// TCP's handshake and ICMP's type reveal the client. Any other packet belongs to a known entry in either direction. Failing that, an
// ephemeral port marks the client, and at last the sender is taken for it.
func Observe(in *tally.Table, now Stamp, segment uint16, frame []byte, size int) {
	p := parse(frame)
	if p.kind != kindPacket || p.tuple.proto == protoIGMP {
		return
	}
	t, at, bytes := &p.tuple, uint32(now), size-etherLen
	reply := t.reverse()
	forth, back := t.key(tally.Seen, segment), reply.key(tally.Seen, segment)
	isICMP, isTCP := t.proto == protoICMP || t.proto == protoICMPv6, t.proto == protoTCP
	fromHigh, toHigh := t.sport >= tally.FirstEphemeral, t.dport >= tally.FirstEphemeral
	events := 1
	if isTCP {
		events = 0
	}
	switch {
	case p.opens(), isICMP && t.dport == echoRequest:
		in.Create(at, &forth, 1, bytes)
	case isICMP:
		if t.dport == echoReply {
			in.Create(at, &back, 0, bytes)
		}
	case in.Add(at, &forth, events, bytes), in.Add(at, &back, 0, bytes), p.ends():
	case p.flags&tcpSYN != 0, !fromHigh && toHigh:
		in.Create(at, &back, 0, bytes)
	case !isTCP, fromHigh && !toHigh:
		in.Create(at, &forth, events, bytes)
	default:
		forth.Kind, forth.FromPort = tally.Midway, t.sport
		in.Create(at, &forth, 1, bytes)
	}
}

// Essential reports whether an entry is for a query to the name server in service or for DHCP, which need no rule.
func Essential(k tally.Key, service netip.Prefix) bool {
	if k.Port == 53 && service.Contains(k.To) {
		return true
	}
	return k.Proto == protoUDP && (k.To.Is4() && (k.Port == 67 || k.Port == 68) || k.To.Is6() && (k.Port == 546 || k.Port == 547))
}
