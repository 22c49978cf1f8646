package clients

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/peer"
)

// DefaultNetwork is the name of the network that the allocator's range belongs to.
const DefaultNetwork = "weave"

// Limits of a client's networks. They keep its items below maxItem.
const (
	MaxNetworks  = 16
	maxNameBytes = 1024 // of all names together
	maxNetworkID = 64
)

// Grant gives a client the network with a name, whenever there is one.
type Grant struct {
	Name    string
	Subnets []netip.Prefix // what the user was told to put into the client's file; none for the default network
}

// Seat holds a client's addresses in a separate network. It is void once that network is gone.
type Seat struct {
	Network string         // ID
	Addrs   []netip.Prefix // IPv4, and perhaps IPv6
}

// Equal reports whether two seats are the same.
func (s Seat) Equal(o Seat) bool { return s.Network == o.Network && slices.Equal(s.Addrs, o.Addrs) }

// Apart reports whether the client was given networks, and the default one is not among them.
func (c *Client) Apart() bool {
	return len(c.Networks) > 0 && !slices.ContainsFunc(c.Networks, func(g Grant) bool { return g.Name == DefaultNetwork })
}

// CheckNetworks returns an error for the user if the client cannot have its networks.
func (c *Client) CheckNetworks() error {
	size := 0
	for _, g := range c.Networks {
		if size += len(g.Name); g.Name == "" || len(g.Subnets) > 0 && !dualStack(g.Subnets) {
			return errors.New("the name or the subnets of a client's network are invalid")
		}
	}
	switch {
	case len(c.Networks) > MaxNetworks || size > maxNameBytes:
		return fmt.Errorf("a client has at most %d networks, with %d characters in their names: leave some out", MaxNetworks, maxNameBytes)
	case len(c.Routes) > 0 && c.Apart():
		return fmt.Errorf("a site belongs to the default network, so its router needs that too: add --network %s", DefaultNetwork)
	}
	return nil
}

// dualStack reports whether a list has one IPv4 prefix and at most one IPv6 prefix after it, and only unicast addresses.
func dualStack(list []netip.Prefix) bool {
	for i, p := range list {
		if a := p.Addr(); !p.IsValid() || !a.IsGlobalUnicast() || a.Is4In6() || a.Is4() != (i == 0) {
			return false
		}
	}
	return len(list) == 1 || len(list) == 2
}

// setNetworks replaces a record's networks with those of c, which is the record's client. See WireApart.
func (w *WireClient) setNetworks(c *Client) {
	w.Networks, w.Secret, w.Creator, w.Apart = nil, uint64(c.Secret), c.Creator[:], nil
	for _, g := range c.Networks {
		w.Networks = append(w.Networks, &WireGrant{Name: g.Name, Subnets: texts(g.Subnets)})
	}
	if c.Apart() {
		w.Apart = &WireApart{Secret: w.Secret, Creator: w.Creator}
		w.Secret, w.Creator = 0, bytes.Repeat([]byte{0xff}, len(peer.Name{}))
	}
}
