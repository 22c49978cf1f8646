package peer

import (
	"cmp"
	"maps"
	"math/bits"
	"time"

	"weave.example/weave/peer/wire"
)

// Neighbours compare their records when they connect and every digestInterval. With few records, each sends a list of all versions. With
// many:
//
//	A ──Summary, one sum of all──────────────► B   equal: done
//	A ◄─Summary, with a sum for each bucket─── B
//	A ──Part: all it holds in the buckets ───► B   B asks for what is newer
//	    that differ, "answer"
//	A ◄─Part: the same of B─────────────────── B   A asks for what is newer
const (
	digestInterval = 30 * time.Second
	fewRecords     = 64
	buckets        = 64
	// sumsEvery is the minimum time between two answers to the summaries of one neighbour.
	// askAgain is how long a record requested from one neighbour is not requested from others.
	sumsEvery = 2 * time.Second
	askAgain  = 2 * time.Second
)

// sums holds the sums of the hashes of all compared records, by bucket of names. It is computed on demand.
type sums struct {
	dirty   bool
	count   int
	buckets [buckets]uint64
	root    uint64
}

func bucketOf(n Name) int { return int(mix(n.number()) % buckets) }

// comparable reports whether a peer's record takes part in comparisons. Records of unreachable peers do not, so that neighbours do not keep
// handing dead peers back to each other.
func (m *Mesh) comparable(n Name) bool {
	return m.present(n) || n == m.cfg.Name
}

// present reports whether a peer is in the network. A neighbour that has just joined may not be in any record yet.
func (m *Mesh) present(n Name) bool { return m.topo.crdt.reaches(n) || m.conns.byPeer[n] != nil }

func (m *Mesh) sums() *sums {
	s := &m.gossip.sums
	if !s.dirty && s.count > 0 {
		return s
	}
	*s = sums{}
	for n, r := range m.topo.crdt.records {
		if r.found(&m.topo.crdt) || m.comparable(n) {
			s.count++
			s.buckets[bucketOf(n)] += r.hash()
		}
	}
	for i, b := range s.buckets {
		s.root += mix(b ^ uint64(i))
	}
	return s
}

func (m *Mesh) summary(detailed bool) *wire.Control {
	s := m.sums()
	out := &wire.Summary{Count: uint32(s.count), Root: s.root}
	if detailed {
		out.Sums = make([]uint32, buckets)
		for i, b := range s.buckets {
			out.Sums[i] = uint32(mix(b))
		}
	}
	return &wire.Control{Kind: &wire.Control_Summary{Summary: out}}
}

// compare starts a comparison with a neighbour that has just joined.
func (m *Mesh) compare(c *conn) {
	m.gossip.sums.dirty = true
	m.send(c.id, m.opening(true))
}

// compareInTurn starts a comparison with the next max(8, 2·log2 n) of n neighbours, which keeps the cost of a large mesh near linear.
func (m *Mesh) compareInTurn() {
	maps.DeleteFunc(m.gossip.asked, func(_ Name, r request) bool { return m.now.After(r.until) })
	all := m.conns.joined()
	if len(all) == 0 {
		return
	}
	one := m.opening(false)
	count := min(len(all), max(8, 2*bits.Len(uint(len(all)))))
	ruled := m.rulingsMessage(m.topo.repeatedRulings())
	for i := range count {
		c := all[(m.gossip.turn+i)%len(all)]
		m.send(c.id, one)
		if ruled != nil {
			m.send(c.id, ruled)
		}
	}
	m.gossip.turn = (m.gossip.turn + count) % len(all)
}

func entryOf(s *Signed) *wire.Digest_Entry {
	return &wire.Digest_Entry{Name: s.Record.Name[:], Uid: s.Record.Incarnation, Version: s.Record.Version}
}

// opening returns the message that starts a comparison: the versions of all reachable peers' records if they are few, or else a summary.
func (m *Mesh) opening(detailed bool) *wire.Control {
	if m.topo.crdt.Len() > fewRecords {
		return m.summary(detailed)
	}
	return &wire.Control{Kind: &wire.Control_Digest{Digest: &wire.Digest{Entries: m.entries(^uint64(0))}}}
}

// entries lists the record versions in the buckets that mask selects.
func (m *Mesh) entries(mask uint64) []*wire.Digest_Entry {
	var out []*wire.Digest_Entry
	for _, n := range sortedNames(m.topo.crdt.records) {
		if mask>>bucketOf(n)&1 == 1 && m.comparable(n) {
			out = append(out, entryOf(m.topo.crdt.records[n].Signed))
		}
	}
	return out
}

func (m *Mesh) part(mask uint64, answer bool) *wire.Control {
	return &wire.Control{Kind: &wire.Control_Part{Part: &wire.Part{
		Buckets: mask, Entries: m.entries(mask), Answer: answer,
	}}}
}

func (m *Mesh) summaryReceived(c *conn, s *wire.Summary) {
	own := m.sums()
	if s.GetRoot() == own.root || m.now.Before(c.flow.sumsAt) {
		return
	}
	c.flow.sumsAt = m.now.Add(sumsEvery)
	if len(s.GetSums()) != buckets {
		m.send(c.id, m.summary(true))
		return
	}
	var mask uint64
	for i, sum := range s.GetSums() {
		if sum != uint32(mix(own.buckets[i])) {
			mask |= 1 << i
		}
	}
	if mask != 0 {
		m.send(c.id, m.part(mask, true))
	}
}

func (m *Mesh) partReceived(c *conn, p *wire.Part) {
	m.wantNewer(c, p.GetEntries())
	if p.GetAnswer() {
		m.send(c.id, m.part(p.GetBuckets(), false))
	}
}

// newer returns the name in a digest entry and reports whether the entry is newer than our record. The name is zero if the entry is
// malformed.
func (m *Mesh) newer(c *conn, e *wire.Digest_Entry) (n Name, newer bool) {
	n, ok := nameFromBytes(e.GetName())
	if !ok {
		m.badMessage(c)
		return Name{}, false
	}
	held := m.topo.crdt.get(n)
	if held == nil {
		return n, true
	}
	r := &held.Record
	return n, cmp.Or(cmp.Compare(e.GetVersion(), r.Version), cmp.Compare(e.GetUid(), r.Incarnation)) > 0
}

// wantNewer requests the listed records that are newer than ours. The neighbour does the same with our list.
func (m *Mesh) wantNewer(c *conn, entries []*wire.Digest_Entry) {
	var names []Name
	for _, e := range entries {
		n, newer := m.newer(c, e)
		if r := m.gossip.asked[n]; newer && (m.conns.byID[r.conn] == nil || m.now.After(r.until)) {
			names = append(names, n)
		}
	}
	if len(names) > 0 {
		m.send(c.id, &wire.Control{Kind: &wire.Control_Want{Want: &wire.Want{Names: m.ask(c, names)}}})
	}
}

// request is a request for a record. It is not repeated before until, unless its connection ends.
type request struct {
	conn  ConnID
	until time.Time
}

// ask marks the names as requested from c and returns them in wire form.
func (m *Mesh) ask(c *conn, names []Name) [][]byte {
	g := &m.gossip
	out := make([][]byte, 0, len(names))
	for i := range names {
		if len(g.asked) < maxListed {
			g.asked[names[i]] = request{c.id, m.now.Add(askAgain)}
		}
		out = append(out, names[i][:])
	}
	return out
}

func (m *Mesh) sendWanted(c *conn, wanted [][]byte) {
	names := make(map[Name]bool, len(wanted))
	for _, b := range wanted {
		n, ok := nameFromBytes(b)
		if !ok {
			m.badMessage(c)
			continue
		}
		names[n] = true
		delete(c.flow.pending, n)
	}
	m.sendRecords(c, sortedNames(names))
}
