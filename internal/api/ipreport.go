package api

import (
	"slices"
)

// IPAM describes the address range and its division among peers.
type IPAM struct {
	Paxos            *Paxos // nil unless the peers are electing the first ring
	Range            string
	RangeNumIPs      int
	ActiveIPs        int // in use on this host
	DefaultSubnet    string
	Entries          []IPAMEntry // nil until there is a ring
	PendingClaims    []PendingClaim
	PendingAllocates []string // "id cidr"
	Status           string
	RangeIPv6        string       `json:",omitempty"`
	Waiting          []string     `json:",omitempty"` // why requests are waiting
	Disagreements    []string     `json:",omitempty"` // with other peers
	Strays           []Stray      `json:",omitempty"`
	Shared           []Shared     `json:",omitempty"`
	Doubles          []Double     `json:",omitempty"` // of all hosts, without those in Shared
	Removed          []string     `json:",omitempty"` // removed peers, with their successors
	Unrecorded       []Unrecorded `json:",omitempty"`
	Borrowers        []Borrower   `json:",omitempty"`
}

// Borrower is a peer that uses addresses in other peers' space, with their consent.
type Borrower struct {
	Peer        string
	Nickname    string
	Addresses   int
	IsKnownPeer bool // it is reachable
}

// Unrecorded is an address on an interface of this host that does not agree with weave's records.
type Unrecorded struct {
	CIDR      string
	Interface string // the bridge, or its port
	Segment   uint16 `json:",omitempty"`
	Fault     string `json:",omitempty"` // "" if the address is in use once, and kept from allocation
}

// Paxos shows the progress of the election of the first ring.
type Paxos struct {
	Elector    bool
	KnownNodes int
	Quorum     int
}

// IPAMEntry is a part of the range and its owner.
type IPAMEntry struct {
	Token       string // its first address
	Size        uint32
	Peer        string
	Nickname    string
	IsKnownPeer bool // the peer is reachable
	Version     uint32
}

// PendingClaim is a waiting claim.
type PendingClaim struct {
	Ident string
	CIDR  CIDR
}

// CIDR is an address with the length of its subnet's prefix.
type CIDR struct {
	Addr      string
	PrefixLen int
}

// Stray is an address in use here that belongs to another peer.
type Stray struct {
	Ident  string
	Name   string `json:",omitempty"` // the holder's display name
	CIDR   string
	Owner  string // name(nickname)
	Reason string // why the owner refuses it; "" = not known yet
}

// Shared is an address that containers on two hosts use.
type Shared struct {
	Ident  string // the local holder's owner ID
	Name   string // the local holder's display name
	CIDR   string
	Other  string // the remote holder: NAME on HOST
	Yields bool   // the local holder must get another address
	Manual bool   `json:",omitempty"` // a repair cannot change the address; Text has the commands
	Text   string // a full description, with the remedy
}

// Duplicates describes the shared addresses of some containers, or all of them if only is nil.
func (i *IPAM) Duplicates(only []Container) (texts []string) {
	for _, s := range i.Shared {
		if only == nil || slices.ContainsFunc(only, func(c Container) bool { return slices.Contains(Texts(c.Addresses), s.CIDR) }) {
			texts = append(texts, s.Text)
		}
	}
	return texts
}
