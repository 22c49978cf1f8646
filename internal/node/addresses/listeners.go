package addresses

import (
	"context"
	"net/netip"

	"weave.example/weave/ipam"
)

// listeners are the parts that hold addresses. They subscribe before any loop runs.
type listeners struct {
	onChoose  []func(last map[netip.Addr]bool)
	onClaim   []func(netip.Addr) error
	onRefresh []func(context.Context)
	onTaken   []func(context.Context) (freed bool)
	onYield   []func(context.Context, ipam.Holding)
}

// OnChoose subscribes to the choice of addresses. f adds those that are to be allocated last.
func (l *listeners) OnChoose(f func(last map[netip.Addr]bool)) { l.onChoose = append(l.onChoose, f) }

// OnClaim subscribes to the claims of addresses that their holder does not have yet. f refuses one by returning an error.
func (l *listeners) OnClaim(f func(netip.Addr) error) { l.onClaim = append(l.onClaim, f) }

// OnRefresh subscribes to Refresh. f calls KeepFound with the addresses on this host's interfaces.
func (l *listeners) OnRefresh(f func(context.Context)) { l.onRefresh = append(l.onRefresh, f) }

// OnTaken subscribes to the claims that fail because of a local holder. f releases the holders that have vanished.
func (l *listeners) OnTaken(f func(context.Context) (freed bool)) { l.onTaken = append(l.onTaken, f) }

// OnYield subscribes to the holdings that must give way to an older one on another host. f gives the holder another address.
func (l *listeners) OnYield(f func(context.Context, ipam.Holding)) { l.onYield = append(l.onYield, f) }

// avoided returns the addresses that are allocated last.
func (l *listeners) avoided() map[netip.Addr]bool {
	all := map[netip.Addr]bool{}
	for _, add := range l.onChoose {
		add(all)
	}
	return all
}
