package networks

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// Limits of a host's local subnets.
const (
	maxLocals = 256
	maxUser   = 80 // bytes of Local.User
)

// localsKey is the key of a host's local subnets in its log. The entry has the form of a use of a network that does not exist.
var localsKey = key{strings.Repeat("0", 64), true}

// Local is a subnet that a host uses outside of weave.
type Local struct {
	Subnet netip.Prefix
	User   string // what uses it, such as "a route through eth0"
}

// HostLocals are the local subnets of one host.
type HostLocals struct {
	Name     peer.Name
	Nickname string
	Locals   []Local
}

// Reduce returns the subnets as a host announces them: sorted, without those that are part of another, and limited in number. Private
// and large subnets take precedence. Of equal subnets it keeps the first.
func Reduce(all []Local) []Local {
	all = slices.DeleteFunc(slices.Clone(all), func(l Local) bool { return !l.Subnet.IsValid() || l.Subnet.Addr().Is4In6() })
	for i, l := range all {
		all[i] = Local{l.Subnet.Masked(), spelling.Printable(l.User, maxUser, spelling.Dropped)}
	}
	slices.SortStableFunc(all, func(a, b Local) int {
		return cmp.Or(a.Subnet.Addr().Compare(b.Subnet.Addr()), cmp.Compare(a.Subnet.Bits(), b.Subnet.Bits()))
	})
	var out []Local
	var last netip.Prefix
	for _, l := range all {
		if l.Subnet != last && (!within(l.Subnet, last) || coversPool(last)) {
			out, last = append(out, l), l.Subnet
		}
	}
	if len(out) <= maxLocals {
		return out
	}
	rank := func(l Local) int {
		if l.Subnet.Addr().IsPrivate() {
			return l.Subnet.Bits()
		}
		return l.Subnet.Bits() + 128
	}
	slices.SortStableFunc(out, func(a, b Local) int { return cmp.Compare(rank(a), rank(b)) })
	return Reduce(out[:maxLocals])
}

// coversPool reports whether a subnet contains all of DefaultPool. FreeSubnet ignores such a subnet, but not the subnets within it.
func coversPool(p netip.Prefix) bool { return within(pool, p) }

// locals returns the local subnets of all hosts, ordered by host. The lists are shared with the log.
func (c *Core) locals() []HostLocals {
	var out []HostLocals
	for n, list := range c.hostLocals {
		out = append(out, HostLocals{n, c.nickname(n), list})
	}
	slices.SortFunc(out, func(a, b HostLocals) int { return a.Name.Compare(b.Name) })
	return out
}

// Taken returns the local subnets of all hosts, each once.
func (v *View) Taken() []netip.Prefix {
	var out []netip.Prefix
	seen := map[netip.Prefix]bool{}
	for _, h := range v.Hosts {
		for _, l := range h.Locals {
			if !seen[l.Subnet] {
				seen[l.Subnet], out = true, append(out, l.Subnet)
			}
		}
	}
	return out
}

// Collision returns a warning for users if a subnet of n overlaps a local subnet of some host, or "". It ignores shared networks: each host
// checks the default network's range when it launches.
func (v *View) Collision(n *Network) (warning string) {
	hosts := 0
	for _, h := range v.Hosts {
		for _, l := range h.Locals {
			subnet := n.Subnet
			if l.Subnet.Addr().Is6() {
				subnet = n.Subnet6
			}
			if n.Shared || !subnet.Overlaps(l.Subnet) {
				continue
			}
			if hosts++; hosts == 1 {
				warning = fmt.Sprintf("the subnet %v of the network %q overlaps %v, which %s uses for %s", subnet, n.Name, l.Subnet, h.Nickname, l.User)
			}
			break
		}
	}
	switch {
	case hosts == 0:
		return ""
	case hosts > 1:
		warning += fmt.Sprintf(" (%d hosts have such a subnet)", hosts)
	}
	return warning + ". Containers there cannot use both: remove that, or create the network again with another subnet"
}

func writeLocals(list []Local) (out []*WireLocal) {
	for _, l := range list {
		out = append(out, &WireLocal{Subnet: l.Subnet.String(), User: l.User})
	}
	return out
}

// readLocals decodes and validates the local subnets of another host.
func readLocals(list []*WireLocal) (out []Local, ok bool) {
	for _, w := range list {
		p, err := netip.ParsePrefix(w.Subnet)
		if err != nil || len(list) > maxLocals || len(w.User) > maxUser {
			return nil, false
		}
		out = append(out, Local{p.Masked(), spelling.Printable(w.User, spelling.NoLimit, spelling.Dropped)})
	}
	return out, true
}
