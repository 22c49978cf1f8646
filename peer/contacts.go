package peer

import (
	"cmp"
	"encoding/hex"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer/wire"
)

const (
	maxContactAddresses = 4
	// departureTime is how long a peer may stay reachable after it has Departed. One that stays longer has come back.
	departureTime = time.Minute

	markVacated   = "vacated"
	markVisitor   = "visitor"
	markEphemeral = "ephemeral " // followed by the timeout
)

// A Contact is what a peer remembers of another beyond its record, and across restarts.
type Contact struct {
	Key      PublicKey
	Name     Name
	Gone     bool   // it has Departed, and has not been back
	Vacated  bool   // it has only Vacated, and has not been back
	Nickname string // "" if it has only visited, or nothing but its pin is saved
	Address  string // "ip:port" at which it last listened for this peer, preferably IPv4; or ""

	Ephemeral time.Duration `json:",omitempty"` // see Config.Ephemeral

	leads    []string  // the addresses, "host:port", that led to it and to no other peer since
	leaving  time.Time // until when it stays Gone or Vacated although it is reachable
	visitor  bool      // it has only visited
	met      bool      // this run has seen a record of it
	absentAt time.Time // since when it has been unreachable in this run, if it has a timeout
}

func (m *Mesh) saveContact(c *Contact) {
	lines := []string{c.Name.String(), strconv.FormatBool(c.Gone), c.Nickname, c.Address, strings.Join(c.leads, " ")}
	if c.Vacated {
		lines = append(lines, markVacated)
	}
	if c.visitor {
		lines = append(lines, markVisitor)
	}
	if c.Ephemeral > 0 {
		lines = append(lines, markEphemeral+c.Ephemeral.String())
	}
	m.save(keyContact+c.Key.String(), joinLines(lines))
}

// readContact decodes what saveContact has stored for a key. It ignores unknown marks.
func readContact(key string, value []byte) (c Contact, ok bool) {
	raw, _ := hex.DecodeString(key)
	lines := splitLines(value)
	if len(raw) != KeyLen || len(lines) < 5 {
		return c, false
	}
	name, err := ParseName(lines[0])
	c = Contact{Key: PublicKey(raw), Name: name, Gone: lines[1] == "true", Nickname: lines[2], Address: lines[3], leads: strings.Fields(lines[4])}
	marks := lines[5:]
	c.Vacated = slices.Contains(marks, markVacated)
	c.visitor = slices.Contains(marks, markVisitor)
	for _, mark := range marks {
		if text, ok := strings.CutPrefix(mark, markEphemeral); ok {
			c.Ephemeral, _ = time.ParseDuration(text) // otherwise it lasts
		}
	}
	return c, err == nil
}

func (m *Mesh) dropContact(k PublicKey) {
	delete(m.topo.contacts, k)
	m.save(keyContact+k.String(), nil)
}

// meet updates and returns the contact of a pinned peer.
func (m *Mesh) meet(r *Record) *Contact {
	c := m.topo.contacts[r.Key]
	if c == nil {
		c = &Contact{Key: r.Key, visitor: r.visits()}
		m.topo.contacts[r.Key] = c
	}
	c.met = true
	changed := !r.visits() && (c.visitor || c.Ephemeral != r.Ephemeral)
	if changed {
		c.visitor = false
		c.Ephemeral = r.Ephemeral
		c.absentAt = time.Time{}
	}
	nickname := c.Nickname
	if !c.visitor {
		nickname = cmp.Or(spelling.Printable(r.Nickname, maxNickname, spelling.ControlsMarked), nickname)
	}
	if changed || c.Name != r.Name || c.Nickname != nickname {
		c.Name, c.Nickname = r.Name, nickname
		m.saveContact(c)
	}
	return c
}

// listensAt returns the address at which the peer of a connection takes others. ok is false if it has dialled through NAT.
func (c *conn) listensAt(r *Record) (at netip.AddrPort, ok bool) {
	if c.dialled != "" {
		return c.remote, true
	}
	at = netip.AddrPortFrom(c.remote.Addr(), r.Port)
	return at, slices.Contains(r.Addresses, at.String())
}

// noteAddresses records that the addresses of a connection lead to the peer with the record r.
func (m *Mesh) noteAddresses(c *conn, r *Record) {
	at, ok := c.listensAt(r)
	if !ok {
		return
	}
	own := m.meet(r)
	changed := own.Address != at.String() && (at.Addr().Is4() || !slices.Contains(r.Addresses, own.Address))
	if changed {
		own.Address = at.String()
	}
	for _, addr := range []string{at.String(), c.dialled} {
		if addr == "" || slices.Contains(own.leads, addr) {
			continue
		}
		if other := m.topo.contactAt(addr); other != nil {
			other.leads = slices.DeleteFunc(other.leads, func(a string) bool { return a == addr })
			m.saveContact(other)
		}
		own.leads, changed = append(own.leads[max(len(own.leads)+1-maxContactAddresses, 0):], addr), true
	}
	if changed {
		m.saveContact(own)
	}
}

// contactAt returns the peer that an address last led to, or nil.
func (t *trust) contactAt(address string) *Contact {
	for _, c := range t.contacts {
		if slices.Contains(c.leads, address) {
			return c
		}
	}
	return nil
}

// targetsOf returns the targets that last led to a peer.
func (m *Mesh) targetsOf(c *Contact) (targets []string) {
	for _, t := range m.dialler.targets {
		if slices.ContainsFunc(m.dialler.addressesOf(t), func(addr string) bool { return slices.Contains(c.leads, addr) }) {
			targets = append(targets, t)
		}
	}
	return targets
}

// departed records that a peer has lost its addresses, and with ended also its membership.
func (m *Mesh) departed(n Name, ended bool) {
	c := m.topo.contacts[m.topo.pins[n]]
	if c == nil || c.Name != n {
		return
	}
	c.Gone = c.Gone || ended
	c.Vacated = !c.Gone
	if m.present(n) {
		c.leaving = m.now.Add(departureTime)
	}
	m.saveContact(c)
	m.topo.touch(m.now, 0)
}

// reset spreads the reset of a peer. No peer may rule on its own key, so this one only gives notice to its neighbours.
func (m *Mesh) reset(n Name) {
	if n == m.cfg.Name {
		notice := &wire.Rulings{Rulings: []*wire.Ruling{resetNotice(n).wire(m.cfg.Identity.PublicKey())}}
		for _, c := range m.conns.joined() {
			m.send(c.id, &wire.Control{Kind: &wire.Control_Rulings{Rulings: notice}})
		}
		return
	}
	m.departed(n, true)
	if c := m.topo.contacts[m.topo.pins[n]]; c != nil {
		m.ruleReset(c, true)
	}
}

// resetNotice returns what a peer says of itself before its reset. Unlike a stored ruling, it has no time.
func resetNotice(n Name) Ruling { return Ruling{Name: n, Exit: ExitReset} }

// ruleReset tells all peers that a peer was reset, or is back from a backup. The ruling is only just later than the one before, so that it
// loses to a refusal that has not arrived yet.
func (m *Mesh) ruleReset(c *Contact, reset bool) {
	held := m.topo.rulings[c.Key]
	if reset && c.Ephemeral > 0 || held.Refused || held.At >= maxRuledAt || (held.Exit == ExitReset) == reset {
		return
	}
	next := Ruling{Name: c.Name, Nickname: spelling.Printable(c.Nickname, maxRuledNickname, spelling.ControlsMarked), At: held.At + 1, Exit: ExitUndone}
	if reset {
		next.Exit = ExitReset
	}
	m.applyRulings(0, decision{c.Key, next})
}

// followReset applies a ruling of ruleReset to the contact of its key.
func (m *Mesh) followReset(k PublicKey, reset bool) {
	switch c := m.topo.contacts[k]; {
	case c == nil || m.topo.pins[c.Name] != k:
	case reset:
		m.departed(c.Name, true)
	case !c.Gone:
		return
	default:
		c.Gone = false
		m.saveContact(c)
	}
	m.topo.touch(m.now, 0)
}

// attends reports whether a contact is reachable. A visit does not end the absence of a member.
func (t *membership) attends(c *Contact) bool {
	return t.crdt.reaches(c.Name) && (c.Nickname == "" || !t.crdt.get(c.Name).view.Visitor())
}

// reviewContacts lists the absent, gone and ended peers. It allocates new slices because published views share the old ones.
func (m *Mesh) reviewContacts() {
	t := &m.topo
	t.absent = nil
	t.gone = nil
	t.ended = t.expiredNames()
	for k, c := range t.contacts {
		switch reached := t.attends(c); {
		case reached && !c.Gone && !c.Vacated, t.pins[c.Name] != k:
		case !reached:
			c.leaving = time.Time{}
			t.absent = append(t.absent, Contact{
				Key: k, Name: c.Name, Gone: c.Gone, Vacated: c.Vacated, Nickname: c.Nickname, Address: c.Address, Ephemeral: c.Ephemeral,
			})
			if c.Gone {
				t.ended = append(t.ended, c.Name)
			} else if c.Vacated {
				t.gone = append(t.gone, c.Name)
			}
		case m.passed(c.leaving):
			c.Gone = false
			c.Vacated = false
			m.saveContact(c)
			m.ruleReset(c, false)
		}
	}
	for _, r := range t.rulings {
		if _, taken := t.pins[r.Name]; (r.Refused || r.Exit == ExitReset) && !taken {
			t.ended = append(t.ended, r.Name)
		}
	}
	t.gone = append(t.gone, t.ended...)
	slices.SortFunc(t.absent, func(a, b Contact) int { return a.Name.Compare(b.Name) })
	slices.SortFunc(t.gone, Name.Compare)
	slices.SortFunc(t.ended, Name.Compare)
}

// forgetHost drops the contact, the addresses and the targets of a peer that has left or was removed.
func (m *Mesh) forgetHost(key PublicKey) {
	c, k := m.topo.contacts[key], &m.dialler
	if c == nil {
		return
	}
	m.dropContact(key)
	booked := len(k.book)
	for _, addr := range c.leads {
		k.dropFromBook(addr)
	}
	if len(k.book) < booked {
		m.save(keyAddresses, joinLines(k.book))
	}
	dropped := m.targetsOf(c)
	targets := slices.DeleteFunc(slices.Clone(k.targets), func(t string) bool { return slices.Contains(dropped, t) })
	if len(dropped) > 0 && len(targets) == 0 && !m.cfg.NoDiscovery {
		targets = m.spareTarget()
	}
	m.setTargets(targets)
}

// spareTarget returns one target in place of the last, if a lasting neighbour can be dialled. Only targets are dialled for ever, so hosts without
// any could miss each other after an outage. All choose the lowest name, which keeps them in one group.
func (m *Mesh) spareTarget() []string {
	for _, c := range m.conns.joined() {
		switch at, ok := c.listensAt(&c.record.Record); {
		case !ok || c.record.Record.transient():
		case at.Port() == m.dialler.port:
			return []string{at.Addr().String()} // an inbound connection serves a target without a port
		default:
			return []string{at.String()}
		}
	}
	return nil
}
