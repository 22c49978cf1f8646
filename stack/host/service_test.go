package host

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"

	"gvisor.dev/gvisor/pkg/tcpip/header"
)

// datagram is a UDP datagram for port 53 of an address, from 10.32.0.9.
func datagram(from *Host, to netip.Addr) []byte {
	const size = header.IPv4MinimumSize + header.UDPMinimumSize
	frame := make([]byte, etherLen+size)
	etherHeader(frame, from.link.mac, peerMAC, header.IPv4ProtocolNumber)
	ip := header.IPv4(frame[etherLen:])
	ip.Encode(&header.IPv4Fields{
		TotalLength: size, TTL: 64, Protocol: uint8(header.UDPProtocolNumber),
		SrcAddr: netip.MustParseAddr("10.32.0.9"), DstAddr: to,
	})
	ip.SetChecksum(^ip.CalculateChecksum())
	header.UDP(ip.Payload()).Encode(&header.UDPFields{SrcPort: 5353, DstPort: 53, Length: header.UDPMinimumSize})
	return packet(frame)
}

// A client that sends just as the host adds the address gets no "port unreachable".
func TestListenServiceRefusesNobody(t *testing.T) {
	h := newHost(t, 1, Config{}, addrA)
	p := h.Port()
	var current atomic.Pointer[[]byte]
	stop := make(chan struct{})
	var asking sync.WaitGroup
	asking.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			if ask := current.Load(); ask != nil {
				_ = p.WriteV([][]byte{*ask})
			}
		}
	})
	for i := range 100 {
		at := netip.AddrPortFrom(netip.AddrFrom4([4]byte{169, 254, 90, byte(i + 1)}), 53)
		ask := datagram(h, at.Addr())
		current.Store(&ask)
		packets, streams, err := h.ListenService(at)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := packets.ReadFrom(make([]byte, 1)); err != nil {
			t.Error(err)
		}
		current.Store(nil)
		defer packets.Close()
		defer streams.Close()
	}
	close(stop)
	asking.Wait()
	if n := h.stack.Stats().UDP.UnknownPortErrors.Value(); n > 0 {
		t.Errorf("%d datagrams were refused", n)
	}
	if _, _, err := h.ListenService(netip.MustParseAddrPort("10.32.0.7:53")); err == nil {
		t.Error("a service listens at an address that is not link-local")
	}
}
