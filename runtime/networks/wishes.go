package networks

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weave.example/weave/peer"
)

// wishKey returns the key in Network.Wishes for one of a host's engines.
func wishKey(host peer.Name, engine string) string { return host.String() + "/" + engine }

// WantedBy reports whether one of a host's engines wants the network.
func (n Network) WantedBy(host peer.Name, engine string) bool {
	_, wants := n.Wishes[wishKey(host, engine)]
	return wants
}

// find returns the live network with an ID, or nil. It leaves out removed ones.
func (c *Core) find(id string) *network {
	for _, n := range c.live() {
		if !n.Removed && slices.ContainsFunc(n.records(), func(r *record) bool { return r.ID == id }) {
			return n
		}
	}
	return nil
}

// want begins or ends a wish of this host, in each record of a network. It does nothing if n is nil.
func (c *Core) want(n *network, engine string, wants bool) {
	if n == nil || engine == EngineSwarm { // its managers take turns, and any of them removes the network
		return
	}
	for _, r := range n.records() {
		switch {
		case r.WantedBy(c.cfg.Name, engine) == wants:
		case wants:
			wishes := map[string]string{wishKey(c.cfg.Name, engine): c.nickname(c.cfg.Name)}
			maps.Copy(wishes, r.Wishes)
			c.announce(r.change(func(w *WireNetwork) { w.Wishes = wishes }))
		default:
			c.announce(r.change(func(w *WireNetwork) { delete(w.Wishes, wishKey(c.cfg.Name, engine)) }))
		}
	}
}

func (c *Core) remove(in Remove) *Reply {
	c.want(c.find(in.ID), in.Engine, false)
	n := c.find(in.ID)
	if n == nil {
		return &Reply{Fault: fmt.Sprintf("there is no network with the id %.64q", in.ID)}
	}
	if c.removeUnwanted(n) {
		return &Reply{Network: n.Network}
	}
	for _, r := range n.records() {
		if !r.Dismissed {
			c.announce(r.change(dismiss))
		}
	}
	if len(n.use) > 0 {
		return &Reply{Fault: fmt.Sprintf("the network %q still has containers: %s. Stop them, or disconnect them, first", n.Name, c.describeUse(n.use))}
	}
	return &Reply{Fault: fmt.Sprintf("the network %q is still wanted on %s", n.Name, c.describeWishes(n))}
}

func dismiss(w *WireNetwork) { w.Dismissed = true }

// removeUnwanted removes a network that no host wants or has containers in, and reports whether it did.
func (c *Core) removeUnwanted(n *network) bool {
	if len(n.use) > 0 || len(n.wishes) > 0 {
		return false
	}
	for _, r := range n.records() {
		c.announce(r.change(func(w *WireNetwork) {
			w.Removed = c.now.UnixMilli()
			w.Remover = c.cfg.Nickname
			w.Options = nil
			w.Labels = nil
		}))
	}
	return true
}

// endWishesOfGone ends the wishes of the hosts that will not return.
func (c *Core) endWishesOfGone() {
	gone := func(key, _ string) bool {
		return slices.ContainsFunc(c.gone, func(host peer.Name) bool { return strings.HasPrefix(key, wishKey(host, "")) })
	}
	for _, r := range slices.SortedFunc(maps.Values(c.records), older) {
		wishes := maps.Clone(r.Wishes)
		maps.DeleteFunc(wishes, gone)
		if len(wishes) < len(r.Wishes) {
			c.announce(r.change(func(w *WireNetwork) { w.Wishes = wishes }))
		}
	}
}

// describeWishes lists the hosts that want a network or have containers in it, for error messages.
func (c *Core) describeWishes(n *network) string {
	hosts := slices.Collect(maps.Values(n.wishes))
	for host := range n.use {
		hosts = append(hosts, c.nickname(host))
	}
	slices.Sort(hosts)
	return strings.Join(slices.Compact(hosts), ", ")
}
