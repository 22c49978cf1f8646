package peer

import (
	"slices"
	"time"

	"weave.example/weave/peer/wire"
)

const (
	// announceDelay is how long announcements wait. By then the neighbour has usually announced the record itself, and nothing is left to
	// send.
	announceDelay = 500 * time.Millisecond
	// graftDelay is how long an announced record may take to arrive before it is requested.
	graftDelay = 400 * time.Millisecond
	// A neighbour becomes lazy once it has sent lateLimit more duplicate records than new ones.
	lateLimit = 3
)

// absent is a record that was announced but has not arrived.
type absent struct {
	from ConnID
	at   time.Time // when to request it
}

func (m *Mesh) announce(c *conn) {
	var a wire.Announce
	for _, n := range sortedNames(c.flow.pending) {
		if s := m.topo.crdt.get(n); s != nil {
			a.Entries = append(a.Entries, entryOf(s))
		}
	}
	m.send(c.id, &wire.Control{Kind: &wire.Control_Announce{Announce: &a}})
}

// becomeLazy asks a neighbour whose records arrive late to send only announcements, unless it is the last one that sends full records.
func (m *Mesh) becomeLazy(c *conn) {
	if !m.overlay.sparse || c.flow.lazy {
		return
	}
	for _, o := range m.conns.byPeer {
		if o != c && !o.flow.lazy {
			c.flow.lazy, c.flow.late = true, 0
			m.send(c.id, &wire.Control{Kind: &wire.Control_Prune{Prune: &wire.Prune{}}})
			m.gossip.queue(m, c)
			return
		}
	}
}

// lost handles the end of a connection. If only lazy flows remain, they all send full records again until the fastest has emerged.
func (g *gossip) lost(m *Mesh) {
	for _, c := range m.conns.byPeer {
		if !c.flow.lazy {
			return
		}
	}
	for _, c := range m.conns.byPeer {
		c.flow.lazy = false
		g.waiting = true
	}
}

// arrived records that a peer's new record has arrived.
func (g *gossip) arrived(n Name) {
	delete(g.missing, n)
	delete(g.asked, n)
}

// announceReceived records the announced versions that we lack. They should soon arrive through another neighbour.
func (m *Mesh) announceReceived(c *conn, entries []*wire.Digest_Entry) {
	g := &m.gossip
	for _, e := range entries {
		n, newer := m.newer(c, e)
		if !newer {
			delete(c.flow.pending, n)
			continue
		}
		if old, ok := g.missing[n]; ok && m.conns.byID[old.from] != nil {
			continue
		}
		if len(g.missing) >= maxListed {
			m.counters.TooMany++
			return
		}
		g.missing[n] = absent{from: c.id, at: m.now.Add(graftDelay)}
		g.graftAt = earlier(g.graftAt, m.now.Add(graftDelay))
	}
}

// graft requests overdue records from the neighbours that announced them.
func (m *Mesh) graft() {
	g := &m.gossip
	g.graftAt = time.Time{}
	ask := make(map[ConnID][]Name)
	for n, a := range g.missing {
		if m.now.Before(a.at) {
			g.graftAt = earlier(g.graftAt, a.at)
			continue
		}
		delete(g.missing, n)
		ask[a.from] = append(ask[a.from], n)
	}
	for _, c := range m.conns.joined() {
		names := ask[c.id]
		if len(names) == 0 {
			continue
		}
		slices.SortFunc(names, Name.Compare)
		c.flow.lazy = false
		m.send(c.id, &wire.Control{Kind: &wire.Control_Graft{Graft: &wire.Graft{Names: m.ask(c, names)}}})
		m.gossip.queue(m, c)
	}
}
