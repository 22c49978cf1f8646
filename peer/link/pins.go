package link

import (
	"net/netip"
	"sync/atomic"
)

// A Pin makes the datagrams to a subnet leave by one interface, or not at all.
type Pin struct {
	To    netip.Prefix
	Index int32 // of the interface; 0 leaves the choice to the kernel
}

// Pins is a list of which the first match applies. It is safe for concurrent use. A nil or zero Pins has none.
type Pins struct{ list atomic.Pointer[[]Pin] }

// Set replaces the list, which must not change afterwards.
func (p *Pins) Set(list []Pin) { p.list.Store(&list) }

// of returns the index of the interface for an address, or 0.
func (p *Pins) of(to netip.Addr) int32 {
	if p == nil {
		return 0
	}
	if list := p.list.Load(); list != nil {
		for _, pin := range *list {
			if pin.To.Contains(to.Unmap()) {
				return pin.Index
			}
		}
	}
	return 0
}
