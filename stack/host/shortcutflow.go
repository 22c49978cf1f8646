package host

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/header"

	"weave.example/weave/internal/util/wait"
)

// TCP flags (RFC 9293, section 3.1).
const tcpFIN, tcpSYN, tcpRST, tcpACK = 1, 2, 4, 16

// segments is a template of the frame headers for one direction of a connection. The policy inspects nothing else.
type segments []byte

func newSegments(from, to netip.AddrPort) segments {
	s := make(segments, etherLen, etherLen+header.IPv6MinimumSize+header.TCPMinimumSize)
	etherHeader(s, "", "", protocolOf(from.Addr()))
	if from.Addr().Is4() {
		s = s[:etherLen+header.IPv4MinimumSize]
		header.IPv4(s[etherLen:]).Encode(&header.IPv4Fields{
			Protocol: uint8(header.TCPProtocolNumber), SrcAddr: from.Addr(), DstAddr: to.Addr(),
		})
	} else {
		s = s[:etherLen+header.IPv6MinimumSize]
		header.IPv6(s[etherLen:]).Encode(&header.IPv6Fields{
			TransportProtocol: header.TCPProtocolNumber, SrcAddr: from.Addr(), DstAddr: to.Addr(),
		})
	}
	s = binary.BigEndian.AppendUint16(s, from.Port())
	s = binary.BigEndian.AppendUint16(s, to.Port())
	return s[:len(s)+header.TCPMinimumSize-4]
}

// next returns the headers with these flags, and the length of a frame with this much payload.
func (s segments) next(flags byte, payload int) ([]byte, int) {
	s[len(s)-header.TCPMinimumSize+header.TCPFlagsOffset] = flags
	return s, len(s) + payload
}

// Timers that mimic TCP when the policy drops segments. A sender retransmits with exponential backoff and finally gives up (RFC 6298;
// tcp_retries2 in Documentation/networking/ip-sysctl.rst). An idle connection ends after unanswered keep-alives, as set by keepAlive.
const (
	firstSYN, firstAgain = time.Second, 200 * time.Millisecond
	lastAgain            = 2 * time.Minute
	sendTimeout          = 15 * time.Minute
	keepAliveTime        = 15 * time.Second
	keepAlivesLost       = 9
)

// permitted waits until the policy lets a segment pass.
func (s *shortcut) permitted(ctx context.Context, of segments, flags byte, payload int, again time.Duration) error {
	for waited := time.Duration(0); !s.h.shortcuts.Permits(of.next(flags, payload)); again = min(2*again, lastAgain) {
		if waited >= sendTimeout {
			return os.ErrDeadlineExceeded
		}
		if !wait.Sleep(ctx, again) {
			return ctx.Err()
		}
		waited += again
	}
	return nil
}

// sendFirst writes b before carry begins, once the policy lets it pass. If it fails, it ends the shortcut.
func (s *shortcut) sendFirst(ctx context.Context, b []byte) error {
	err := s.permitted(ctx, s.to, tcpACK, len(b), firstAgain)
	if err == nil {
		_, err = s.Write(b)
	}
	if err != nil {
		abort(s.TCPConn)
		s.h.shortcuts.Permits(s.to.next(tcpRST, 0))
		s.h.stack.ReleasePort(s.held)
	}
	return err
}

// carry relays between client and the shortcut, like splice, but the bytes stay in the kernel.
func (s *shortcut) carry(ctx context.Context, client *net.TCPConn) {
	defer s.h.stack.ReleasePort(s.held)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.until, cancel)()
	stop := context.AfterFunc(ctx, func() { abort(client); abort(s.TCPConn) })
	var moved atomic.Uint64
	half := func(to, from *net.TCPConn, of segments) {
		if err := s.half(ctx, to, from, of, &moved); err != nil {
			cancel()
		}
	}
	go s.keepAlive(ctx, cancel, slices.Clone(s.to), slices.Clone(s.of), &moved)
	var wg sync.WaitGroup
	wg.Go(func() { half(s.TCPConn, client, s.to) })
	half(client, s.TCPConn, s.of)
	wg.Wait()
	if !stop() { // aborted: let the policy see a reset
		s.h.shortcuts.Permits(s.to.next(tcpRST, 0))
		return
	}
	client.Close()
	s.TCPConn.Close()
}

// half relays one direction until it ends.
func (s *shortcut) half(ctx context.Context, to, from *net.TCPConn, of segments, moved *atomic.Uint64) error {
	m, err := newMover(s.h.pipes, to, from)
	if err != nil {
		return err
	}
	defer m.close()
	for {
		n, err := m.take()
		if err != nil {
			return err
		}
		flags := byte(tcpACK)
		if n == 0 {
			flags |= tcpFIN
		}
		if err := s.permitted(ctx, of, flags, n, firstAgain); err != nil {
			return err
		}
		if n == 0 {
			return to.CloseWrite()
		}
		if err := m.give(); err != nil {
			return err
		}
		moved.Add(1)
	}
}

// keepAlive keeps an idle connection in the policy's flow table until ctx ends. It calls end if the policy has long forbidden the
// connection.
func (s *shortcut) keepAlive(ctx context.Context, end func(), to, of segments, moved *atomic.Uint64) {
	var last uint64
	for lost := 0; lost < keepAlivesLost; {
		if !wait.Sleep(ctx, keepAliveTime) {
			return
		}
		if now := moved.Load(); now != last || s.h.shortcuts.Permits(to.next(tcpACK, 0)) && s.h.shortcuts.Permits(of.next(tcpACK, 0)) {
			last, lost = now, 0
		} else {
			lost++
		}
	}
	end()
}
