package firewall

import (
	"net/netip"
	"slices"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// A change of members is a few set elements, but a new generation makes the kernel validate the whole table. Only a table that has judged a
// packet of a changed address needs one, and most segments never see the addresses of another. Each generation therefore has two more sets:
//
//   - seen4-N holds the addresses of the packets that the rules have judged.
//   - unseen4-N gets a packet's protocol if its addresses do not fit. Any address may then have been judged.
//
// A packet is recorded before the rules read the members, and the daemon reads the sets after it has changed the members. A packet that was
// judged by the old members is therefore always found.

// seenSize is the size of seen4-N.
const seenSize = 1 << 14

// seeing records the addresses of a packet that the rules are about to judge.
func (p *program) seeing(f *family) {
	c := f.set("seeing")
	record := nft.Change(nft.SetAdd, p.current(f, "seen"), 0)
	p.rule(c, f.typed(), nft.Network(f.Source, f.Size, nft.R0), record, nft.Network(f.Dest, f.Size, nft.R0), record, nft.Return())
	p.rule(c, nft.L4Proto(nft.R0), nft.Change(nft.SetAdd, p.current(f, "unseen"), 0))
}

// mayHaveJudged reports whether the present generation may have judged a packet with one of the changed addresses.
func (t *policyTable) mayHaveJudged(list []runtime.PolicyChange) bool {
	conn, err := nft.Open(t.fw.ns)
	if err != nil {
		return true
	}
	defer conn.Close()
	p := t.emptyProgram()
	overflown := func(f *family) bool {
		unseen, err := conn.ElementCounters(t.table(), p.current(f, "unseen"))
		return len(unseen) > 0 || err != nil
	}
	asked := map[netip.Addr]bool{} // an address may change thousands of sides
	seen := func(c runtime.PolicyChange) bool {
		if asked[c.Addr] {
			return false
		}
		asked[c.Addr] = true
		found, err := conn.Contains(t.table(), p.current(familyOf(c.Addr), "seen"), c.Addr.AsSlice())
		return found || err != nil
	}
	return slices.ContainsFunc(families, overflown) || slices.ContainsFunc(list, seen)
}
