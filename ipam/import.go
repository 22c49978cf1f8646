package ipam

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"weave.example/weave/peer"
)

// Imported is a part of the range as another allocator has divided it. It ends where the next part starts.
type Imported struct {
	Start    netip.Addr
	Owner    peer.Name
	Nickname string
	Version  uint32 // the other allocator raises it with each change
}

// ownImport is the version of the parts that a peer imports for itself. It outranks what other peers have imported about them, and any
// later change outranks it.
const ownImport = 1 << 28

// importGenesis returns the genesis of imported rings. It depends only on the range, so that peers which import at different times share
// one ring. Its seeds own nothing. They make it outrank the ring of a few new hosts, which knows nothing of the other allocator.
func importGenesis(r netip.Prefix) Genesis {
	g := Genesis{Range: r}
	for i := range byte(16) {
		g.Seeds = append(g.Seeds, peer.Name{0xfe, 0xff, 0xff, 0xff, 0xff, i})
	}
	return g
}

// importRing merges the other allocator's ring into this one. The other allocator must have stopped on this host. Neither allocates from
// the space of a peer that it cannot reach, so both can run side by side on different hosts.
func (c *Core) importRing(parts []Imported) {
	d := Delta{Genesis: importGenesis(c.cfg.Range)}
	if c.ring == nil || c.ring.genesis.ID() != d.Genesis.ID() {
		c.adopt(emptyRing(d.Genesis))
	}
	for i, p := range parts {
		e := Entry{Start: toUint(p.Start), Last: c.space.ranges.last, Version: min(p.Version, ownImport/2) + 1, Owner: Member{p.Owner, 1}}
		if i+1 < len(parts) {
			e.Last = toUint(parts[i+1].Start) - 1
		}
		switch at, found := c.ring.find(e.Start); {
		case p.Owner == c.cfg.Name:
			e.Version = ownImport
		case found && c.ring.entries[at].Owner == c.self: // given away since an earlier import
			e.Version = max(e.Version, c.ring.entries[at].Version+1)
		}
		d.Entries = append(d.Entries, e)
		if c.peers.nicks[p.Owner] == "" {
			c.learnNick(p.Owner, p.Nickname)
		}
	}
	c.mergeRing(c.cfg.Name, d)
}

// provisionalWait is how long a provisional peer waits for unreachable owners, which may just be connecting.
const provisionalWait = 2 * time.Second

// giveUpSoon tries a space request once more, and then fails the requests that wait for it.
func (c *Core) giveUpSoon(h *spaceRequest, absent []string) {
	if h.tries++; h.tries == 1 {
		h.next = c.now.Add(provisionalWait)
		return
	}
	text := fmt.Sprintf("the free addresses of %s belong to hosts that are still on Weave Net, or down: %s. "+
		"Run 'weave migrate' on one of them, or start the container there", h.target, strings.Join(absent, ", "))
	delete(c.work.spaceRequests, h.target)
	c.dropRequests(func(r *request) bool { return r.target() == h.target }, Fault(text))
}
