package compare

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
)

// merged returns the network's segment that one of the newcomer's becomes part of.
func (c *comparison) merged(own uint16) (segment uint16, merges bool) {
	n := c.own.Networks.At(own, netip.Addr{})
	if n == nil {
		return own, true
	}
	if twin := c.theirs.Catalogue.Networks.Twin(n); twin != nil {
		return twin.Segment, true
	}
	return 0, false
}

// holder returns who has something in the segment that one of the newcomer's becomes part of, or "".
func (c *comparison) holder(own uint16, what any) string {
	if segment, merges := c.merged(own); merges {
		return c.holders[place{segment, what}]
	}
	return ""
}

// The methods that begin with "against" return why something cannot come along, or "".

func (c *comparison) againstNetwork(n networks.Network) string {
	if c.theirs.Catalogue.Networks.Twin(&n) != nil {
		return ""
	}
	for _, s := range c.theirs.Clients.Clients {
		for _, subnet := range n.Prefixes() {
			if slices.ContainsFunc(s.Routes, subnet.Overlaps) {
				return fmt.Sprintf("%v overlaps the site of the client %s", subnet, s.Name)
			}
		}
	}
	return c.theirs.Catalogue.Objection(&n, c.theirs.Addresses.Range())
}

func (c *comparison) againstHome(i api.Interface) string { return c.dropped[i.Network] }

func (c *comparison) againstService(i api.Interface) string {
	claim, claims := c.own.Claims[i.ID]
	if rival := c.rivalOf(claim); claims && rival != "" {
		return fmt.Sprintf("%s has the service %s, which must run once", rival, claim.Service)
	}
	return ""
}

// rivalOf returns who has the service of a claim, or "".
func (c *comparison) rivalOf(claim single.Claim) string {
	if !c.own.Stranger {
		return ""
	}
	if r := c.theirs.Claims.Rival(claim); r != nil && r.Host != c.own.Self {
		return r.Name + " on " + r.Nickname
	}
	for _, network := range claim.Networks {
		segment, exists := c.theirs.segmentOf(network)
		if holder := c.holders[place{segment, service(claim.Service)}]; exists && claim.Single && holder != "" {
			return holder
		}
	}
	return ""
}

func (c *comparison) againstNames(i api.Interface) string {
	for _, n := range c.own.Names {
		if reason := c.againstName(i.Segment, n.Name); reason != "" && i.ID != api.HostOwner && names(n, i) {
			return reason
		}
	}
	return ""
}

func (c *comparison) againstName(own uint16, full string) string {
	if segment, merges := c.merged(own); merges && c.own.Stranger {
		return c.againstNameIn(segment, full)
	}
	return ""
}

// againstNameIn is like againstName for a segment of the network.
func (c *comparison) againstNameIn(segment uint16, full string) string {
	short := strings.TrimSuffix(full, "."+c.own.Domain)
	holder := c.holders[place{segment, name(full)}]
	for _, set := range c.together {
		if slices.Contains(set, segment) {
			for _, other := range set {
				holder = cmp.Or(holder, c.holders[place{other, name(full)}])
			}
		}
	}
	if segment == 0 && slices.ContainsFunc(c.theirs.Clients.Clients, func(s clients.Status) bool { return s.Name == short }) {
		holder = "a client"
	}
	if holder == "" {
		return ""
	}
	return fmt.Sprintf("%s has the name %s", holder, short)
}

func (c *comparison) againstAddresses(i api.Interface) string {
	for _, p := range i.Addresses {
		if reason := c.againstAddress(i.Segment, p.Addr()); reason != "" {
			return reason
		}
	}
	if holder := c.holder(i.Segment, mac(i.MAC)); holder != "" && i.MAC != "" {
		return fmt.Sprintf("%s has the MAC address %s", holder, i.MAC)
	}
	return c.againstLowest(i)
}

// againstLowest protects the host that has created a network. Its Docker chooses the same addresses, and cannot skip one that is in use.
func (c *comparison) againstLowest(i api.Interface) string {
	at := slices.IndexFunc(i.Addresses, func(p netip.Prefix) bool { return slices.Contains(c.own.Lowest, p) })
	own := c.own.Networks.Find(i.Network)
	if at < 0 || own == nil || !c.own.Stranger {
		return ""
	}
	twin := c.theirs.Catalogue.Networks.Twin(own)
	if twin == nil || twin.Engine != own.Engine || twin.Creator == c.own.Self {
		return ""
	}
	return fmt.Sprintf("Docker on %s needs the address %v for a later container", twin.Host, i.Addresses[at].Addr())
}

func (c *comparison) againstAddress(segment uint16, a netip.Addr) string {
	if holder := c.holder(segment, a); holder != "" {
		return fmt.Sprintf("%s has the address %v", holder, a)
	}
	if _, merges := c.merged(segment); !merges {
		return ""
	}
	if segment == 0 && c.own.OldRange.Contains(a) {
		return fmt.Sprintf("the network has the range %v, not %v", c.theirs.Addresses.Range(), c.own.OldRange)
	}
	if host, used := c.theirs.Addresses.User(a); used && segment == 0 {
		return fmt.Sprintf("%s has allocated the address %v", c.labelOf(host), a)
	}
	if host, nickname, silent := c.theirs.Addresses.SilentOwner(cmp.Or(c.own.Tickets[a], a)); silent && c.own.Stranger && host != c.own.Self {
		return fmt.Sprintf("%s is down, and may use the address %v", cmp.Or(nickname, host.String()), a)
	}
	return ""
}

func (c *comparison) labelOf(host peer.Name) string {
	for _, h := range c.theirs.Hosts {
		if h.Name == host.String() {
			return h.Label()
		}
	}
	return host.String()
}

func (c *comparison) againstClient(client clients.Client) string {
	if slices.ContainsFunc(c.theirs.Clients.Clients, func(s clients.Status) bool { return s.ID == client.ID }) {
		return ""
	}
	if (c.own.Returns || c.own.Stranger && client.Secret != 0) && !slices.Contains(c.own.Secrets, client.Secret) {
		return "its file was made for this host's old password"
	}
	if why := c.theirs.Clients.Conflict(&client); why != "" {
		return "another client has its name, key, address or site"
	}
	for _, g := range client.Networks {
		if c.own.Stranger && c.theirs.Catalogue.Networks.Find(g.Name) != nil {
			return "it would reach the other hosts' network " + g.Name
		}
	}
	taken := append(c.theirs.Catalogue.Taken(), c.theirs.Addresses.Range())
	for _, n := range c.theirs.Catalogue.Networks {
		taken = append(taken, n.Prefixes()...)
	}
	for _, site := range client.Routes {
		if slices.ContainsFunc(taken, site.Overlaps) {
			return fmt.Sprintf("the other hosts use a part of its site %v", site)
		}
	}
	return cmp.Or(c.againstAddress(0, client.Addrs[0].Addr()), c.againstName(0, client.Name+"."+c.own.Domain))
}
