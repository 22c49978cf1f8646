package host

import (
	"sync/atomic"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

// nicID identifies the only interface of each stack.
const nicID tcpip.NICID = 1

// link is netstack's LinkEndpoint for Ethernet; it connects one stack to the Port. Any goroutine of the stack may send. Packets are queued
// without copying.
type link struct {
	mac     tcpip.LinkAddress
	mtu     uint32
	gso     bool
	resolve func(pkt *stack.PacketBuffer) tcpip.LinkAddress // if nil, netstack uses ARP and neighbour discovery
	out     *queue
	dropped *atomic.Uint64 // counts packets that found the queue full

	dispatcher atomic.Pointer[stack.NetworkDispatcher]
}

var (
	_ stack.LinkEndpoint = (*link)(nil)
	_ stack.GSOEndpoint  = (*link)(nil)
)

// deliver passes a frame to the stack, which takes a reference if it keeps it.
func (l *link) deliver(pkt *stack.PacketBuffer, kind tcpip.PacketType) {
	d := l.dispatcher.Load()
	if d == nil || !l.ParseHeader(pkt) {
		return
	}
	pkt.PktType = kind
	(*d).DeliverNetworkPacket(header.Ethernet(pkt.LinkHeader().Slice()).Type(), pkt)
}

// WritePackets implements stack.LinkWriter. A full queue is no error: the packets are dropped and counted.
func (l *link) WritePackets(pkts stack.PacketBufferList) (int, tcpip.Error) {
	for _, pkt := range pkts.AsSlice() {
		if !l.out.push(pkt) {
			l.dropped.Add(1)
		}
	}
	return pkts.Len(), nil
}

// Attach implements stack.NetworkLinkEndpoint.
func (l *link) Attach(d stack.NetworkDispatcher) {
	if d == nil {
		l.dispatcher.Store(nil)
		return
	}
	l.dispatcher.Store(&d)
}

// IsAttached implements stack.NetworkLinkEndpoint.
func (l *link) IsAttached() bool { return l.dispatcher.Load() != nil }

// Capabilities implements stack.NetworkLinkEndpoint. The stack must not verify received checksums: they may be partial, and frames are
// either authenticated or come from local memory. Transmit offload is not claimed, because netstack would then leave all checksums empty,
// not only those of TCP with GSO.
func (l *link) Capabilities() stack.LinkEndpointCapabilities {
	c := stack.CapabilityRXChecksumOffload
	if l.resolve == nil {
		c |= stack.CapabilityResolutionRequired
	}
	return c
}

// AddHeader implements stack.NetworkLinkEndpoint.
func (l *link) AddHeader(pkt *stack.PacketBuffer) {
	to := pkt.EgressRoute.RemoteLinkAddress
	if l.resolve != nil {
		to = l.resolve(pkt)
	}
	header.Ethernet(pkt.LinkHeader().Push(etherLen)).Encode(&header.EthernetFields{
		SrcAddr: l.mac, DstAddr: to, Type: pkt.NetworkProtocolNumber,
	})
}

// ParseHeader implements stack.NetworkLinkEndpoint.
func (l *link) ParseHeader(pkt *stack.PacketBuffer) bool {
	_, ok := pkt.LinkHeader().Consume(etherLen)
	return ok
}

// SupportedGSO implements stack.GSOEndpoint.
func (l *link) SupportedGSO() stack.SupportedGSO {
	if l.gso {
		return stack.HostGSOSupported
	}
	return stack.GSONotSupported
}

// The remaining methods of the two interfaces are trivial: MTU and MAC are fixed, and a link has no goroutines.

func (l *link) GSOMaxSize() uint32                      { return maxSuper }
func (l *link) MTU() uint32                             { return l.mtu }
func (l *link) MaxHeaderLength() uint16                 { return etherLen }
func (l *link) LinkAddress() tcpip.LinkAddress          { return l.mac }
func (l *link) ARPHardwareType() header.ARPHardwareType { return header.ARPHardwareEther }
func (l *link) SetMTU(uint32)                           {}
func (l *link) SetLinkAddress(tcpip.LinkAddress)        {}
func (l *link) SetOnCloseAction(func())                 {}
func (l *link) Wait()                                   {}
func (l *link) Close()                                  {}
