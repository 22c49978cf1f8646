package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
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
	Removed          []string     `json:",omitempty"` // removed peers, with their successors
	Unrecorded       []Unrecorded `json:",omitempty"`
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
	Text   string // a full description, with the remedy
}

// sharedTexts describes the shared addresses of the named containers, or of all if names is empty.
func sharedTexts(i *IPAM, names []string) (texts []string) {
	if i == nil {
		return nil
	}
	for _, s := range i.Shared {
		c := Candidate{ID: s.Ident, Names: []string{s.Name}}
		if len(names) == 0 || slices.ContainsFunc(names, func(n string) bool { return c.match(n, MinIDPrefix) != NoMatch }) {
			texts = append(texts, s.Text)
		}
	}
	return texts
}

// renderSpace writes the ipam section of status.
func renderSpace(line func(label, value string), i *IPAM) {
	line("Status", i.Status)
	line("Range", i.Range)
	line("DefaultSubnet", i.DefaultSubnet)
	for _, s := range i.Shared {
		line("Conflict", s.Text)
	}
	for _, d := range i.Disagreements {
		line("Disagreement", d)
	}
}

// Problems lists what keeps this host from allocating addresses, or needs `weave ipam check`.
func (i *IPAM) Problems() (all []string) {
	for _, text := range i.Waiting {
		all = append(all, "waiting for an address: "+text)
	}
	for _, text := range slices.Concat(sharedTexts(i, nil), i.Disagreements) {
		all = append(all, text+"; see 'weave ipam check'")
	}
	return all
}

// share is the address space of one peer.
type share struct {
	name, nick string
	size       uint64
	known      bool
}

// shares sums the entries by peer. The local peer comes first, and the others follow in ring order.
func shares(r Report) []share {
	index := map[string]int{r.Router.Name: 0}
	out := []share{{name: r.Router.Name, nick: r.Router.NickName, known: true}}
	for _, e := range r.IPAM.Entries {
		i, there := index[e.Peer]
		if !there {
			i = len(out)
			index[e.Peer] = i
			out = append(out, share{name: e.Peer, nick: e.Nickname, known: e.IsKnownPeer})
		}
		out[i].size += uint64(e.Size)
	}
	return out
}

// RenderSpace returns the output of `weave status ipam`: one line per owner, or nothing if there is no ring yet.
func RenderSpace(r Report) string {
	if r.IPAM == nil || len(r.IPAM.Entries) == 0 {
		return ""
	}
	var b strings.Builder
	for i, s := range shares(r) {
		info := ""
		switch {
		case i == 0:
			info = fmt.Sprintf("(%d active)", r.IPAM.ActiveIPs)
		case !s.known:
			info = "- unreachable!"
		}
		fmt.Fprintf(&b, "%-37s %8d IPs (%04.1f%% of total) %s\n", s.name+"("+s.nick+")", s.size,
			100*float64(s.size)/float64(max(1, r.IPAM.RangeNumIPs)), info)
	}
	return b.String()
}

// RenderSpaceCheck returns the output of `weave ipam check`: the ring and any conflicts.
func RenderSpaceCheck(r Report) string {
	i := r.IPAM
	if i == nil {
		return "Addresses are not allocated here.\n"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Range %s, default subnet %s, IPv6 %s: %s\n", i.Range, i.DefaultSubnet, cmp.Or(i.RangeIPv6, "none"), i.Status)
	if len(i.Entries) == 0 {
		b.WriteString("It is not shared yet; the first command that needs an address has that done, or 'weave prime'.\n")
	}
	b.WriteString(RenderSpace(r))
	list := func(title string, lines []string) {
		if len(lines) > 0 {
			b.WriteString(title + "\n")
		}
		for _, l := range lines {
			b.WriteString("   " + l + "\n")
		}
	}
	list("Removed peers:", i.Removed)
	list("Waiting:", i.Waiting)
	var strays []string
	twice := sharedTexts(i, nil)
	list("Addresses that are used twice:", twice)
	for _, s := range i.Strays {
		if slices.ContainsFunc(i.Shared, func(x Shared) bool { return x.CIDR == s.CIDR }) {
			continue
		}
		strays = append(strays, fmt.Sprintf("%s, used by %s, belongs to %s: %s", s.CIDR, s.Ident, s.Owner, cmp.Or(s.Reason, "asking")))
	}
	list("Addresses in use here that belong to other peers:", strays)
	var kept, faulty []string
	for _, u := range i.Unrecorded {
		if text := u.CIDR + " on " + u.Interface; u.Fault == "" {
			kept = append(kept, text)
		} else {
			faulty = append(faulty, text+": "+u.Fault)
		}
	}
	list("Addresses on interfaces without a record, not allocated while they are there (restart their containers, or repeat the attach):", kept)
	list("Addresses on interfaces that contradict the records (detach or restart their containers):", faulty)
	list("Disagreements:", i.Disagreements)
	if len(twice)+len(strays)+len(i.Disagreements) > 0 {
		b.WriteString("'weave ipam check --repair' settles what can be settled; connections and all other addresses work meanwhile.\n")
	} else if len(faulty) == 0 {
		b.WriteString("No disagreement.\n")
	}
	return b.String()
}
