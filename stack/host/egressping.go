package host

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"
)

// pingKey identifies a ping session by its addresses and echo identifier.
type pingKey struct {
	src, dst netip.Addr
	id       uint16
}

// pings relays containers' echo requests through the kernel's sockets.
type pings struct {
	e     *egress
	tally *tally

	mu sync.Mutex
	of map[pingKey]*pingSession
}

type pingSession struct {
	key      pingKey
	mac      tcpip.LinkAddress
	to       netip.Addr // the address to send to
	requests chan []byte
	last     atomic.Int64 // time of the last message in either direction, in Unix nanoseconds
}

// echoRequest extracts the echo request from a frame.
func echoRequest(frame []byte) (key pingKey, msg []byte, ok bool) {
	ip := frame[etherLen:]
	kind := byte(header.ICMPv4Echo)
	if ip[0]>>4 == 4 {
		h := header.IPv4(ip)
		if !h.IsValid(len(ip)) {
			return key, nil, false
		}
		key.src, key.dst = netip.AddrFrom4([4]byte(ip[12:16])), netip.AddrFrom4([4]byte(ip[16:20]))
		msg = ip[h.HeaderLength():h.TotalLength()]
	} else {
		h := header.IPv6(ip)
		if !h.IsValid(len(ip)) {
			return key, nil, false
		}
		kind = byte(header.ICMPv6EchoRequest)
		key.src, key.dst = netip.AddrFrom16([16]byte(ip[8:24])), netip.AddrFrom16([16]byte(ip[24:40]))
		msg = ip[header.IPv6MinimumSize:][:h.PayloadLength()]
	}
	if len(msg) < echoHeader || msg[0] != kind || msg[1] != 0 {
		return key, nil, false
	}
	key.id = binary.BigEndian.Uint16(msg[4:])
	return key, msg, true
}

// take relays an echo request, or drops and counts it. It returns false if the frame holds none.
func (p *pings) take(frame []byte) bool {
	key, msg, ok := echoRequest(frame)
	if !ok {
		return false
	}
	owner, to, ok := p.e.allowed("icmp", key.src, key.dst, 0)
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.of[key]
	if s == nil {
		if !ok || !p.tally.take(owner) {
			p.e.h.count.droppedOthers.Add(1)
			return true
		}
		s = &pingSession{key: key, mac: linkAddress(frame[6:12]), to: to.Addr(), requests: make(chan []byte, 16)}
		if !p.e.h.start(func(ctx context.Context) { p.run(ctx, s, owner) }) {
			p.tally.release(owner)
			return true
		}
		p.of[key] = s
	}
	select {
	case s.requests <- slices.Clone(msg):
	default: // queue full: drop
	}
	return true
}

func (p *pings) run(ctx context.Context, s *pingSession, owner string) {
	defer p.tally.release(owner)
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.of, s.key)
	}()
	c, err := dialPing(s.to)
	if err != nil {
		return
	}
	s.last.Store(time.Now().UnixNano())
	done := make(chan struct{})
	go func() {
		defer close(done)
		receiveUntilIdle(c, pingIdle, &s.last, func(msg []byte) { p.e.reply(s, msg) })
	}()
	s.send(ctx, c, done)
	c.Close()
	<-done
}

// send writes requests to the socket until ctx ends or the session is idle.
func (s *pingSession) send(ctx context.Context, c net.Conn, idle <-chan struct{}) {
	for {
		select {
		case msg := <-s.requests:
			s.last.Store(time.Now().UnixNano())
			_, _ = c.Write(msg)
		case <-idle:
			return
		case <-ctx.Done():
			return
		}
	}
}

// reply sends an echo reply from the socket to the container.
func (e *egress) reply(s *pingSession, msg []byte) {
	v4 := s.key.dst.Is4()
	kind, size := byte(header.ICMPv4EchoReply), header.IPv4MinimumSize
	if !v4 {
		kind, size = byte(header.ICMPv6EchoReply), header.IPv6MinimumSize
	}
	if len(msg) < echoHeader || msg[0] != kind {
		return
	}
	if size+len(msg) > int(e.link.mtu) {
		e.h.count.droppedTooBig.Add(1)
		return
	}
	frame := make([]byte, etherLen+size+len(msg))
	etherHeader(frame, s.mac, e.link.mac, protocolOf(s.key.dst))
	ip, out := frame[etherLen:], frame[etherLen+size:]
	copy(out, msg)
	binary.BigEndian.PutUint16(out[4:], s.key.id)
	binary.BigEndian.PutUint16(out[2:], 0)
	from, to := s.key.dst, s.key.src
	if v4 {
		h := header.IPv4(ip)
		h.Encode(&header.IPv4Fields{
			TotalLength: uint16(len(ip)), TTL: 64, Protocol: uint8(header.ICMPv4ProtocolNumber), SrcAddr: from, DstAddr: to,
		})
		h.SetChecksum(^h.CalculateChecksum())
		binary.BigEndian.PutUint16(out[2:], ^checksum.Checksum(out, 0))
	} else {
		header.IPv6(ip).Encode(&header.IPv6Fields{
			PayloadLength: uint16(len(msg)), TransportProtocol: header.ICMPv6ProtocolNumber, HopLimit: 64, SrcAddr: from, DstAddr: to,
		})
		header.ICMPv6(out).SetChecksum(header.ICMPv6Checksum(header.ICMPv6ChecksumParams{Header: out, Src: from, Dst: to}))
	}
	e.h.sendFrame(frame)
}
