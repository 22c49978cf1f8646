package clients

import (
	"bytes"
	"cmp"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"time"

	"weave.example/weave/peer"
)

// Limits.
const (
	MaxClients = 4096
	MaxRoutes  = 16 // of one client
)

// Client is a stock WireGuard client, the same on all hosts.
type Client struct {
	ID   string // 32 hexadecimal digits; a name may be reused, an ID never
	Name string
	Key  [32]byte // public

	Addrs    []netip.Prefix // its addresses with the lengths of their subnets: IPv4, and perhaps IPv6
	Routes   []netip.Prefix // the site behind it
	Resolver netip.Addr     // the name server in its configuration
	Exit     bool           // it may reach the outside through its host
	Networks []Grant        // all that it may reach; none stands for the default network

	Secret  peer.SecretID // the password of its Identity; 0 in a network without one
	Salt    [16]byte      // of its Identity
	Creator peer.Name
	Created time.Time

	Expires  time.Time // zero: never
	Disabled bool
	Era      uint64 // grows when the client is enabled, which voids the timestamps of its earlier handshakes
}

// Identity names the WireGuard peer that clients connect to.
type Identity struct {
	Secret peer.SecretID // the hosts that accept this password have the key
	Home   peer.Name     // without a password, only this host has it
	Salt   [16]byte
}

// Identity returns the peer in the client's configuration.
func (c *Client) Identity() Identity {
	if c.Secret == 0 {
		return Identity{Home: c.Creator, Salt: c.Salt}
	}
	return Identity{Secret: c.Secret, Salt: c.Salt}
}

// Private derives the identity's private key from the password's key, or from the home's own key. Only hosts know the salt, so the public
// key in a client's configuration is no help in guessing the password.
func (i Identity) Private(secret [32]byte) [32]byte {
	key, err := hkdf.Key(sha256.New, secret[:], i.Salt[:], "weave clients v1", 32)
	if err != nil { // only for lengths that HKDF cannot produce
		panic("clients: " + err.Error())
	}
	return [32]byte(key)
}

// Visit is a client's latest session.
type Visit struct {
	Claim
	Update    uint64 // grows with each report under one claim
	Endpoint  netip.AddrPort
	Handshake time.Time // by the host's clock
	Received  uint64    // bytes from the client, including those of earlier visits
	Sent      uint64
	// Seats are part of the visit because hosts assign them by themselves. As a revision of the record, that could overrule a user's change.
	Seats []Seat
	Moves Moves
}

// Moves sums up how a client's endpoint has changed. Two devices with one key make it alternate.
type Moves struct {
	Previous netip.AddrPort // the endpoint before the latest change
	Changed  time.Time      // when that was
	Returns  uint32         // how many changes in a row led back to the previous endpoint
}

const (
	// returnWithin is the longest time between two changes in a row. Idle devices at different hosts take turns with each handshake.
	returnWithin = 5 * time.Minute
	// tellingReturns is more than a phone makes that leaves its Wi-Fi for a moment.
	tellingReturns = 3
)

// After returns the moves of a client once the endpoint of its visit has become to.
func (v *Visit) After(to netip.AddrPort, now time.Time) Moves {
	if to == v.Endpoint || !v.Endpoint.IsValid() {
		return v.Moves
	}
	m := Moves{Previous: v.Endpoint, Changed: now}
	if to == v.Moves.Previous && now.Sub(v.Moves.Changed) < returnWithin {
		m.Returns = v.Moves.Returns + 1
	}
	return m
}

// Alternates reports whether the endpoint keeps changing between two addresses.
func (m Moves) Alternates(now time.Time) bool {
	return m.Returns >= tellingReturns && now.Sub(m.Changed) < returnWithin
}

// Claim says which host has a client. The zero value is older than all others.
type Claim struct {
	Era   uint64   // Client.Era at the time
	Stamp [12]byte // the timestamp of the client's latest initiation
	Turn  uint64   // orders the sessions that hosts have initiated since then
	Host  peer.Name
}

// Compare returns a positive number if c is newer than o, a negative one if it is older, and otherwise 0.
func (c Claim) Compare(o Claim) int {
	return cmp.Or(cmp.Compare(c.Era, o.Era), bytes.Compare(c.Stamp[:], o.Stamp[:]), cmp.Compare(c.Turn, o.Turn), c.Host.Compare(o.Host))
}

var (
	idText = regexp.MustCompile(`^[0-9a-f]{32}$`)
	// nameText matches what is both a DNS label and a tunnel name that wg-quick and the Android app accept.
	nameText = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,13}[a-z0-9])?$`)
)

// CheckName returns an error for the user if a client cannot have this name.
func CheckName(name string) error {
	if !nameText.MatchString(name) {
		return fmt.Errorf("invalid name of a client %.64q: use 1 to 15 letters, digits and inner hyphens, such as annas-phone", name)
	}
	return nil
}

// CheckRoutes returns an error for the user if a site cannot have these subnets.
func CheckRoutes(routes []netip.Prefix) error {
	if len(routes) > MaxRoutes {
		return fmt.Errorf("a client has at most %d routes: join them into larger subnets", MaxRoutes)
	}
	for i, r := range routes {
		switch {
		case r != r.Masked():
			return fmt.Errorf("the route %s has host bits, should be %s", r, r.Masked())
		case !r.Addr().IsGlobalUnicast() || r.Addr().Is4In6() || r.Bits() < minRouteBits:
			return fmt.Errorf("%s cannot be a site: give the subnet behind the router, such as 192.168.7.0/24", r)
		}
		if k := slices.IndexFunc(routes[:i], r.Overlaps); k >= 0 {
			return fmt.Errorf("the routes %s and %s overlap: give only the larger one", routes[k], r)
		}
	}
	return nil
}

// minRouteBits keeps a site from taking over containers' default routes.
const minRouteBits = 8

// check returns an error if the client is invalid in itself.
func (c *Client) check() error {
	if err := cmp.Or(CheckName(c.Name), CheckRoutes(c.Routes), c.CheckNetworks()); err != nil {
		return err
	}
	switch {
	case !idText.MatchString(c.ID) || c.Creator.IsZero() || !c.Resolver.Is4():
		return errors.New("the client's ID, creator or name server is invalid")
	case !dualStack(c.Addrs):
		return fmt.Errorf("a client needs an IPv4 address and may have an IPv6 one, not %v", c.Addrs)
	case len(c.Addrs) == 1 && slices.ContainsFunc(c.Routes, func(r netip.Prefix) bool { return r.Addr().Is6() }):
		return errors.New("an IPv6 route needs a network with IPv6: leave it out, or add the client on a host that has IPv6")
	}
	return nil
}
