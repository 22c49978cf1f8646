package ipam

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net/netip"
	"strings"
)

// Network drivers hold addresses under the owner IDs docker:[ADDRESS/LENGTH]#[plugin-]RANDOM, which peers parse. With an address, the holding
// is a ticket: it is on no interface, and stands for that address outside the range.
const (
	driverPrefix = "docker:"
	pluginMark   = "#plugin-"
)

// hostOwner is the owner ID, or the display name, of a host's own addresses.
const hostOwner = "weave:expose"

// standsFor returns the address that an owner's ticket stands for. It is invalid for other owners.
func standsFor(ownerID string) netip.Prefix {
	rest, driver := strings.CutPrefix(ownerID, driverPrefix)
	if !driver {
		return netip.Prefix{}
	}
	text, _, _ := strings.Cut(rest, "#")
	p, _ := netip.ParsePrefix(text)
	return p
}

// Address returns the address on the holder's interface. It differs from CIDR if that only stands for an address outside the range.
func (h Holding) Address() netip.Prefix { return cmp.Or(standsFor(h.OwnerID), h.CIDR) }

// Ticket returns the address of the range that stands for an address, which has the length of its subnet's prefix. An address of a subnet
// that overlaps the range stands for itself. IPv4 tickets are spread evenly over the range, and IPv6 tickets by a hash:
//
//	subnet of 4 addresses   0       1       2       3
//	range of 16             .x...x...x...x..      the offset of x depends on the subnet, so that two subnets rarely collide
//
// The owner of the first ticket, for which after is 0, judges the address. If it cannot lend, the holder takes the next after a collision.
func Ticket(within, a netip.Prefix, after uint32) netip.Addr {
	const leap = 0x9e3779b1 // odd, so that its multiples reach all numbers below a power of two
	if within.Overlaps(a) {
		return a.Addr()
	}
	whole := spanOf(within)
	hash := fnv.New32a()
	var at uint32
	if a.Addr().Is6() {
		b := a.Addr().As16()
		_, _ = hash.Write(b[:])
		at = hash.Sum32()
	} else {
		b := a.Masked().Addr().As4()
		_, _ = hash.Write([]byte{b[0], b[1], b[2], b[3], byte(a.Bits())})
		stride := uint32(1) << max(a.Bits()-within.Bits(), 0)
		at = toUint(a.Addr())*stride + hash.Sum32()%stride
	}
	return toAddr(whole.first + (at+after*leap)&(whole.last-whole.first))
}

// collides reports whether the other user of a conflicting number has it for another address. That is no fault.
func (r *request) collides() bool {
	return r.other != nil && standsFor(r.other.ownerID) != standsFor(r.hold.OwnerID)
}

// title returns a user's name without its host.
func (u user) title() string {
	if strings.HasPrefix(u.ownerID, driverPrefix) {
		return cmp.Or(u.name, "a container")
	}
	return cmp.Or(u.name, shortID(u.ownerID), "a container")
}

// asHolder describes a user in the refusal of a claim. An owner ID stays in it, unless a driver has made it up.
func (u user) asHolder() string {
	switch p := standsFor(u.ownerID); {
	case p.IsValid():
		return fmt.Sprintf("%s, for which it reserves %s", u.title(), p.Addr())
	case strings.HasPrefix(u.ownerID, driverPrefix):
		return u.title()
	case u.name != "" && u.name != u.ownerID:
		return u.ownerID + " (" + u.name + ")"
	}
	return u.ownerID
}

// remedy tells how the yielding user of a shared address gets another.
func (c *Core) remedy(s shared) string {
	u := s.yields
	where := cmp.Or(c.where(u), " here")
	switch {
	case !u.fixed:
		return c.userLabel(u) + " gets another when it next starts, or at once by 'weave ipam check --repair'"
	case !strings.HasPrefix(u.ownerID, driverPrefix):
		return fmt.Sprintf("attach %s with another: run 'weave detach %s %s' and 'weave attach %[3]s'%s", c.userLabel(u), s.hold.CIDR, u.title(), where)
	case u.name == "":
		return "restart the container that 'weave ps' lists with that address" + where
	case u.name == hostOwner:
		return "run 'weave hide --network NAME' and 'weave expose --network NAME'" + where
	case strings.Contains(u.ownerID, pluginMark):
		return fmt.Sprintf("run 'podman restart %s'%s, or delete it if it is a pod", u.name, where)
	}
	return fmt.Sprintf("run 'docker restart %s'%s; if Docker insists on the address, create the container and its network again, "+
		"as 'docker compose down' and 'docker compose up' do", u.name, where)
}
