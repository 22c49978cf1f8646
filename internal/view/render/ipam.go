package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
)

// share is the address space of one peer.
type share struct {
	name, nick string
	size       uint64
	known      bool
}

// shares sums the entries by peer. The local peer comes first, and the others follow in ring order.
func shares(r api.Report) []share {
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

// Space returns the output of `weave status ipam`: one line per owner, or nothing if there is no ring yet.
func Space(r api.Report) string {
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

// SpaceCheck returns the output of `weave ipam check`: the ring and any conflicts.
func SpaceCheck(r api.Report) (string, error) {
	i := r.IPAM
	if i == nil {
		return "", notFound(api.NoAllocator)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Range %s, default subnet %s, IPv6 %s: %s\n", i.Range, i.DefaultSubnet, cmp.Or(i.RangeIPv6, "none"), i.Status)
	if len(i.Entries) == 0 {
		b.WriteString("The peers have not divided the range yet. They do when an address is needed, or at 'weave prime'.\n")
	}
	b.WriteString(Space(r))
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
	twice := append(i.Duplicates(nil), api.Texts(i.Doubles)...)
	list("Addresses that are used twice:", twice)
	for _, s := range i.Strays {
		if slices.ContainsFunc(i.Shared, func(x api.Shared) bool { return x.CIDR == s.CIDR }) {
			continue
		}
		strays = append(strays, fmt.Sprintf("%s, used by %s, belongs to %s: %s", s.CIDR, cmp.Or(s.Name, s.Ident), s.Owner, cmp.Or(s.Reason, "asking")))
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
	if len(strays)+len(i.Disagreements) > 0 || slices.ContainsFunc(i.Shared, func(s api.Shared) bool { return !s.Manual }) {
		b.WriteString("'weave ipam check --repair' settles what can be settled; connections and all other addresses work meanwhile.\n")
	} else if len(faulty)+len(twice) == 0 {
		b.WriteString("No disagreement.\n")
	}
	return b.String(), nil
}

// TakenOver returns the output of `weave rmpeer`.
func TakenOver(peer string, addresses uint64) string {
	return fmt.Sprintf("%d IPs taken over from %s\n", addresses, peer)
}

// Repaired returns the output of `weave ipam check --repair`, before that of the check.
func Repaired(done string) string { return cmp.Or(done, "Nothing to repair.") + "\n" }
