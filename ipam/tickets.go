package ipam

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Network drivers hold addresses under the owner IDs docker:[ADDRESS/LENGTH]#[plugin-]RANDOM, in all releases. With an address, the holding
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

// displaced returns the local tickets that must be exchanged, because another peer holds the same number for another address. A ticket
// gives way to a real address. Of two tickets, that of the number's owner stays, because claims go there.
func (c *Core) displaced() (list []Holding) {
	for _, r := range c.work.conflicts {
		if own := standsFor(r.hold.OwnerID); own.IsValid() && r.other != nil && standsFor(r.other.ownerID) != own {
			list = append(list, r.hold)
		}
	}
	isReal := func(u user) bool { return u.ownerID != "" && !standsFor(u.ownerID).IsValid() }
	for a, users := range c.users {
		if h, _ := c.held.get(toAddr(a)); standsFor(h.OwnerID).IsValid() && slices.ContainsFunc(users, isReal) {
			list = append(list, h)
		}
	}
	slices.SortFunc(list, byAddress)
	return list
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

// obstacle says why the owner refuses a local holding that has a remote user.
func (c *Core) obstacle(r *request) string {
	if standsFor(r.hold.OwnerID) == standsFor(r.other.ownerID) {
		return inUse + r.other.asHolder()
	}
	return "only its reservation collides with that of " + c.userLabel(*r.other) + ", and both keep their addresses"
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
