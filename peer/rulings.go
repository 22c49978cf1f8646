package peer

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer/wire"
)

const (
	// maxRulings limits the stored rulings. Those that keep nobody out are evicted.
	maxRulings = 4096
	// maxRepeated limits the rulings that each periodic comparison repeats.
	maxRepeated = 512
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
	Exit     Exit

	secrets [MaxSecrets]SecretID // if Refused, the passwords that the host may know; then zeros
}

// Exit says how a peer went. All hosts drop the targets that led to a refused one, unless it was only expelled.
type Exit uint32

// The ways to go. The values are on the wire.
const (
	ExitExpelled Exit = iota
	ExitLeft          // by itself, and it has deleted its key
	ExitRemoved
	ExitReset  // it is not refused, because a backup may bring it back
	ExitUndone // it is back after ExitReset
)

// dispensable reports whether the ruling keeps nobody out of a network that accepts these passwords.
func (r Ruling) dispensable(accepted []SecretID) bool {
	return !r.Refused || r.Exit == ExitLeft || !Passwordless(accepted) && !inCommon(accepted, r.known())
}

// known returns the passwords that the refused host may know.
func (r Ruling) known() []SecretID {
	return slices.DeleteFunc(r.secrets[:], func(id SecretID) bool { return id == 0 })
}

// knowing returns a refusal with further passwords that its host may know.
func (r Ruling) knowing(ids []SecretID) Ruling {
	if len(ids) == 0 {
		ids = []SecretID{NoPassword.ID}
	}
	if r.Refused {
		others := slices.DeleteFunc(r.known(), func(id SecretID) bool { return slices.Contains(ids, id) })
		copy(r.secrets[:], slices.Concat(ids, others))
	}
	return r
}

func (r Ruling) replaces(o Ruling) bool {
	return r.At > o.At || r.At == o.At && r.Refused && (!o.Refused || r.Exit > o.Exit)
}

func (r Ruling) wire(k PublicKey) *wire.Ruling {
	w := &wire.Ruling{Key: k[:], Name: r.Name[:], Nickname: r.Nickname, Refused: r.Refused, At: r.At, Exit: uint32(r.Exit)}
	for _, id := range r.known() {
		w.Secrets = append(w.Secrets, uint64(id))
	}
	return w
}

func readRuling(w *wire.Ruling) (k PublicKey, r Ruling, ok bool) {
	if len(w.GetKey()) != KeyLen || w.GetAt() > maxRuledAt {
		return k, r, false
	}
	r = Ruling{Nickname: spelling.Printable(w.GetNickname(), maxRuledNickname, spelling.ControlsMarked), Refused: w.GetRefused(), At: w.GetAt(), Exit: Exit(w.GetExit())}
	for i, id := range w.GetSecrets()[:min(len(w.GetSecrets()), MaxSecrets)] {
		r.secrets[i] = SecretID(id)
	}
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
	if m.topo.expired[r.Key].left {
		return
	}
	if len(m.topo.rejected) >= maxRejected {
		clear(m.topo.rejected) // those that still matter dial again
	}
	m.topo.rejected[r.Name] = rejected{r.Key, r.Nickname}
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
	news := m.storeRulings(all)
	if len(news) == 0 {
		return
	}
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
		case !r.Refused && r.Exit >= ExitReset:
			m.followReset(k, r.Exit == ExitReset)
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

// storeRulings stores the rulings that are new and fit, and returns their keys.
func (m *Mesh) storeRulings(all []decision) (news []PublicKey) {
	t := &m.topo
	var added []PublicKey
	fresh := map[PublicKey]bool{}
	for _, d := range all {
		held, known := t.rulings[d.key]
		if known && !d.replaces(held) {
			continue
		}
		if d.secrets[0] == 0 || t.pins[d.Name] == d.key { // the issuer may have missed a rotation
			d.Ruling = d.knowing(m.cfg.Secrets)
		}
		if !known {
			added = append(added, d.key)
		}
		if !fresh[d.key] {
			news = append(news, d.key)
		}
		fresh[d.key] = true
		t.rulings[d.key] = d.Ruling
	}
	if len(news) == 0 {
		return nil
	}
	evicted := m.evictRulings(added)
	news = slices.DeleteFunc(news, func(k PublicKey) bool { return !t.ruled(k) })
	for _, k := range news {
		m.save(rulingKey(k), marshal(t.rulings[k].wire(k)))
	}
	t.listExpelled(slices.Concat(news, evicted))
	return news
}

func (t *trust) ruled(k PublicKey) bool {
	_, ok := t.rulings[k]
	return ok
}

// evictRulings deletes the rulings beyond the limit, and returns the keys of those that were saved. Dispensable ones go first, in the same
// order on all peers. Then the added ones go, so that no flood lifts a refusal. The ruling on our own key stays.
func (m *Mesh) evictRulings(added []PublicKey) (saved []PublicKey) {
	t := &m.topo
	if len(t.rulings) <= maxRulings {
		return nil
	}
	var order []decision
	for k, r := range t.rulings {
		if r.dispensable(m.cfg.Secrets) {
			order = append(order, decision{k, r})
		}
	}
	slices.SortFunc(order, func(a, b decision) int { return cmp.Or(cmp.Compare(a.At, b.At), compareKeys(a.key, b.key)) })
	unsaved := map[PublicKey]bool{}
	for _, k := range slices.Backward(added) {
		unsaved[k] = true
		order = append(order, decision{k, t.rulings[k]})
	}
	own := m.cfg.Identity.PublicKey()
	room := maxRulings
	if t.ruled(own) {
		room++
	}
	for _, d := range order {
		if len(t.rulings) <= room || d.key == own || !t.ruled(d.key) {
			continue
		}
		delete(t.rulings, d.key)
		if !unsaved[d.key] {
			saved = append(saved, d.key)
			m.save(rulingKey(d.key), nil)
			continue
		}
		m.counters.TooMany++
		if d.Exit == ExitLeft {
			m.followReset(d.key, true)
		}
	}
	return saved
}

func compareKeys[K ~[32]byte](a, b K) int { return bytes.Compare(a[:], b[:]) }

// listExpelled updates the list of expelled keys after their rulings have changed. It copies the list because published views share it.
func (t *trust) listExpelled(changed []PublicKey) {
	t.expelled = slices.Clone(t.expelled)
	for _, k := range changed {
		x, err := k.X25519()
		if err != nil {
			continue
		}
		twin := k
		twin[KeyLen-1] ^= 0x80 // the negated point has the same X25519 form
		refused := t.rulings[k].Refused || t.rulings[twin].Refused
		switch at, listed := slices.BinarySearchFunc(t.expelled, x, compareKeys); {
		case refused && !listed:
			t.expelled = slices.Insert(t.expelled, at, x)
		case !refused && listed:
			t.expelled = slices.Delete(t.expelled, at, at+1)
		}
	}
}

// repeatedRulings returns the keys of the rulings that a periodic comparison repeats: all, or a changing part of a long list.
func (t *trust) repeatedRulings() []PublicKey {
	keys := slices.SortedFunc(maps.Keys(t.rulings), compareKeys)
	if len(keys) <= maxRepeated {
		return keys
	}
	parts := slices.Collect(slices.Chunk(keys, maxRepeated))
	t.repeats++
	return parts[mix(t.repeats)%uint64(len(parts))] // not in turn, because the neighbours are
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
		} else if r == resetNotice(c.peer) {
			m.reset(c.peer)
		}
	}
	all = slices.DeleteFunc(all, func(d decision) bool { return m.followEphemeral(c.id, d) })
	m.applyRulings(c.id, all...)
}

// rulingsMessage returns a message with the rulings about the keys, or nil if keys is empty.
func (m *Mesh) rulingsMessage(keys []PublicKey) *wire.Control {
	if len(keys) == 0 {
		return nil
	}
	slices.SortFunc(keys, compareKeys)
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
