package peer

import (
	"bytes"
	"slices"
	"strings"

	"weave.example/weave/peer/wire"
)

const (
	// maxRulings limits the stored rulings. Those that keep nobody out are evicted.
	maxRulings = 512
	// maxRejected limits the rejected peers that are remembered for Admit.
	maxRejected = 256
	// maxRuledAt limits Ruling.At. It is beyond any real clock and far from overflow.
	maxRuledAt       = 1 << 62
	maxRuledNickname = 64

	textExpelled = " was expelled from the network: 'weave admit' on one of its hosts lets it in again"
)

// Ruling is an operator's decision about a key. All peers converge on the same ruling: the later one wins, and on a tie the refusal.
//
//	Expel ──► refused ──Admit──► may be in the network ──Expel──► refused …
type Ruling struct {
	Name     Name // of the peer that has the key
	Nickname string
	Refused  bool
	At       uint64 // Unix time in milliseconds; greater than that of the ruling it replaced
	Exit     Exit   // if Refused
}

// Exit says how a refused peer went. All hosts drop the targets that led to it, unless it was only expelled.
type Exit uint32

// The ways to go. The values are on the wire.
const (
	ExitExpelled Exit = iota
	ExitLeft          // by itself, and it has deleted its key
	ExitRemoved
)

// dispensable reports whether the ruling keeps nobody out.
func (r Ruling) dispensable() bool { return !r.Refused || r.Exit == ExitLeft }

func (r Ruling) replaces(o Ruling) bool {
	return r.At > o.At || r.At == o.At && r.Refused && (!o.Refused || r.Exit > o.Exit)
}

func (r Ruling) wire(k PublicKey) *wire.Ruling {
	return &wire.Ruling{Key: k[:], Name: r.Name[:], Nickname: r.Nickname, Refused: r.Refused, At: r.At, Exit: uint32(r.Exit)}
}

func readRuling(w *wire.Ruling) (k PublicKey, r Ruling, ok bool) {
	if len(w.GetKey()) != KeyLen || w.GetAt() > maxRuledAt {
		return k, r, false
	}
	r = Ruling{Nickname: printable(w.GetNickname(), maxRuledNickname), Refused: w.GetRefused(), At: w.GetAt(), Exit: Exit(w.GetExit())}
	r.Name, ok = nameFromBytes(w.GetName())
	return PublicKey(w.GetKey()), r, ok
}

// rejected is a peer that tried to join and was refused because of its key.
type rejected struct {
	key      PublicKey
	nickname string
}

// noteRejected remembers a refused peer, so that Admit can find its key.
func (m *Mesh) noteRejected(r *Record) {
	if _, ok := m.topo.rejected[r.Name]; ok || len(m.topo.rejected) < maxRejected {
		m.topo.rejected[r.Name] = rejected{r.Key, strings.Clone(r.Nickname)}
	}
}

// expelled reports whether a key is banned from the network. Our own key is never banned locally.
func (m *Mesh) expelled(k PublicKey) bool {
	return m.topo.rulings[k].Refused && k != m.cfg.Identity.PublicKey()
}

// decision is a ruling with its key.
type decision struct {
	key PublicKey
	Ruling
}

// applyRulings stores the new rulings, sends them to all neighbours except from, and enforces them. An expelled neighbour gets the ruling
// before it is disconnected, as it may be the only route to other peers.
func (m *Mesh) applyRulings(from ConnID, all ...decision) {
	var news []PublicKey
	for _, d := range all {
		if m.storeRuling(d) {
			news = append(news, d.key)
		}
	}
	if len(news) == 0 {
		return
	}
	m.topo.listExpelled()
	m.stale = true
	m.dialler.retry(func(a *attempt) bool { return a.state == attemptWaiting }) // a dial that was refused may succeed now
	for _, c := range m.conns.joined() {
		if c.id != from {
			m.sendRulings(c, news)
		}
	}
	for _, k := range news {
		r := m.topo.rulings[k]
		switch {
		case !r.Refused:
			m.event(LevelInfo, "peer "+Label(r.Name, r.Nickname)+" may join the network again")
		case k == m.cfg.Identity.PublicKey() && r.Exit == ExitLeft:
		case k == m.cfg.Identity.PublicKey():
			m.event(LevelWarn, "this host"+textExpelled)
		case r.Exit != ExitExpelled:
			m.event(LevelInfo, "peer "+Label(r.Name, r.Nickname)+" is no longer in the network")
			m.removeKey(k)
			m.forgetHost(k)
		default:
			m.event(LevelWarn, "peer "+Label(r.Name, r.Nickname)+textExpelled)
			m.removeKey(k)
		}
	}
}

// storeRuling stores a ruling and reports whether it was new.
func (m *Mesh) storeRuling(d decision) bool {
	held, known := m.topo.rulings[d.key]
	if known && !d.replaces(held) || !known && !m.roomForRuling(d.Ruling) {
		return false
	}
	m.topo.rulings[d.key] = d.Ruling
	m.save(rulingKey(d.key), marshal(d.wire(d.key)))
	return true
}

// listExpelled rebuilds the list of expelled keys. It allocates a new slice because published views share the old one.
func (t *trust) listExpelled() {
	t.expelled = nil
	for k, r := range t.rulings {
		if x, err := k.X25519(); r.Refused && err == nil {
			t.expelled = append(t.expelled, x)
		}
	}
	slices.SortFunc(t.expelled, func(a, b [32]byte) int { return bytes.Compare(a[:], b[:]) })
}

// roomForRuling reports whether another ruling fits. At the limit it evicts the oldest dispensable one, which may be the new one.
func (m *Mesh) roomForRuling(next Ruling) bool {
	if len(m.topo.rulings) < maxRulings {
		return true
	}
	var oldest PublicKey
	found := false
	for k, r := range m.topo.rulings {
		if r.dispensable() && (!found || r.At < m.topo.rulings[oldest].At) {
			oldest, found = k, true
		}
	}
	if !found || next.dispensable() && next.At <= m.topo.rulings[oldest].At {
		m.counters.TooMany++
		return false
	}
	delete(m.topo.rulings, oldest)
	m.save(rulingKey(oldest), nil)
	return true
}

// removeKey disconnects and forgets the peers with the key k, and unpins their names.
func (m *Mesh) removeKey(k PublicKey) {
	for n, pinned := range m.topo.pins {
		if pinned != k {
			continue
		}
		m.dropPin(n)
		m.forgetPeer(n)
		if c := m.conns.byPeer[n]; c != nil {
			m.closeConn(c, "peer "+Label(n, c.record.Record.Nickname)+textExpelled)
		}
	}
	m.topo.touch(m.now, 0)
}

// rulingsReceived applies a neighbour's rulings. A neighbour cannot readmit its own key.
func (m *Mesh) rulingsReceived(c *conn, in *wire.Rulings) {
	all := make([]decision, 0, RoundCapacity(len(in.GetRulings())))
	for _, w := range in.GetRulings() {
		k, r, ok := readRuling(w)
		if !ok {
			m.badMessage(c)
			return
		}
		if r.Refused || k != c.record.Record.Key {
			all = append(all, decision{k, r})
		}
	}
	m.applyRulings(c.id, all...)
}

// rulingsMessage returns a message with the rulings about the keys, or nil if keys is empty.
func (m *Mesh) rulingsMessage(keys []PublicKey) *wire.Control {
	if len(keys) == 0 {
		return nil
	}
	slices.SortFunc(keys, func(a, b PublicKey) int { return bytes.Compare(a[:], b[:]) })
	out := &wire.Rulings{}
	for _, k := range keys {
		out.Rulings = append(out.Rulings, m.topo.rulings[k].wire(k))
	}
	return &wire.Control{Kind: &wire.Control_Rulings{Rulings: out}}
}

func (m *Mesh) sendRulings(c *conn, keys []PublicKey) {
	if msg := m.rulingsMessage(keys); msg != nil {
		m.send(c.id, msg)
	}
}
