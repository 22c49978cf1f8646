package runtime

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// Clear text may go to a trusted subnet because of the link that leads there. When that link fails, its routes vanish, and the packets would
// follow the default route until the hosts notice. They are therefore pinned to the link's interface.

// PinLife is how long a Pin outlasts its route. The kernel path to a host that is away ends sooner.
const PinLife = 15 * time.Minute

// A Pin names the only interface by which weave's packets to a subnet may leave.
type Pin struct {
	To     netip.Prefix
	Device string    // "" if that is left to the kernel
	Lost   time.Time `json:",omitzero"` // since when there is no such route
}

// Pins returns the pins for the trusted subnets, the narrowest first. routes has no default routes, and had is the last result. chosen
// returns the interface by which the kernel now sends to an address. A route that it does not use counts as lost.
func Pins(trusted []netip.Prefix, routes []Route, chosen func(netip.Addr) string, had []Pin, now time.Time) []Pin {
	devices := map[netip.Prefix][]string{}
	for _, r := range routes {
		for _, to := range trusted {
			if !to.Overlaps(r.Prefix) {
				continue
			}
			if r.Prefix.Bits() > to.Bits() {
				to = r.Prefix
			}
			devices[to.Masked()] = append(devices[to.Masked()], r.Device)
		}
	}
	pins := map[netip.Prefix]Pin{}
	for _, p := range had {
		p.Lost = cmp.Or(p.Lost, now)
		if now.Sub(p.Lost) < PinLife && slices.ContainsFunc(trusted, p.To.Overlaps) {
			pins[p.To] = p
		}
	}
	for to, list := range devices {
		switch {
		case len(slices.Compact(list)) > 1:
			pins[to] = Pin{To: to}
		case list[0] == chosen(to.Addr()):
			pins[to] = Pin{To: to, Device: list[0]}
		case pins[to].Device == "":
			pins[to] = Pin{To: to} // so that no wider pin applies
		}
	}
	return slices.SortedFunc(maps.Values(pins), func(a, b Pin) int { return cmp.Or(b.To.Bits()-a.To.Bits(), a.To.Addr().Compare(b.To.Addr())) })
}
