package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/peer"
)

// repair is a Repair request that waits for containers to be readdressed.
type repair struct {
	id    ReqID
	until time.Time
	did   []string
}

// repair starts a Repair request.
func (c *Core) repair(id ReqID) {
	r := repair{id: id, until: c.now.Add(repairTime)}
	for _, s := range c.allShared() {
		if !s.yields.fixed {
			r.did = append(r.did, fmt.Sprintf("%s gets another address instead of %s", c.userLabel(s.yields), s.hold.CIDR.Addr()))
		}
	}
	if len(c.allShared()) > 0 {
		c.send(peer.Name{}, &WireMessage{Readdress: true})
		c.readdress()
	}
	for a, s := range c.work.conflicts {
		if s.other == nil {
			r.did = append(r.did, fmt.Sprintf("asking the owner of %s, in use by %s, for it again", a, s.hold.OwnerID))
		}
		s.reason = ""
		delete(c.work.spaceRequests, s.target())
	}
	for n, f := range c.peers.faults {
		if strings.HasPrefix(f, incompatible) {
			r.did = append(r.did, c.label(n)+" has another range: launch it again with --ipalloc-range "+c.cfg.Range.String())
		}
	}
	slices.Sort(r.did)
	c.work.woken = true
	c.gossip.soon(c.now)
	c.work.repairs = append(c.work.repairs, r)
}

// readdress opens a period in which local containers that share an address with an older one are readdressed. A period is needed because,
// of three containers with one address, two may learn of each other only after the third has moved.
func (c *Core) readdress() {
	c.work.readdress, c.work.moved = c.now.Add(repairTime), map[netip.Addr]bool{}
}

// runRepairs emits Readdress effects, and answers Repair requests that are complete or have timed out.
func (c *Core) runRepairs() {
	if c.now.Before(c.work.readdress) {
		for _, s := range c.allShared() {
			if a := s.hold.CIDR.Addr(); s.yields.peer == c.cfg.Name && !s.yields.fixed && !c.work.moved[a] {
				c.work.moved[a] = true
				c.out.Readdress = append(c.out.Readdress, s.hold)
			}
		}
	}
	if len(c.work.repairs) == 0 {
		return
	}
	done := !slices.ContainsFunc(c.allShared(), func(s shared) bool { return !s.yields.fixed })
	c.work.repairs = slices.DeleteFunc(c.work.repairs, func(r repair) bool {
		if !done && c.now.Before(r.until) {
			return false
		}
		c.reply(Reply{ID: r.id, Text: strings.Join(slices.Compact(r.did), "\n")})
		return true
	})
}

func (c *Core) repairsDue() time.Time {
	if len(c.work.repairs) == 0 {
		return time.Time{}
	}
	return c.work.repairs[0].until
}
