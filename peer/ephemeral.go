package peer

import (
	"slices"
	"time"

	"weave.example/weave/peer/wire"
)

// Each peer forgets an ephemeral peer on its own clock, and stores nothing about it afterwards. It forgets a visitor in the same way: a peer
// that has not entered the network.
//
//	reachable ◄──► absent ──its timeout──► expired ──expiredFor──► unknown
//	    └─────────────── farewell ────────────▲
//
// Nobody dials an absent one. It comes back by dialling, from any state.
const (
	// visitTimeout is the timeout of a peer that has only visited.
	visitTimeout = time.Minute
	// expiredFor is how long views list a forgotten peer as gone, so that their readers can drop it too.
	expiredFor = time.Minute
	// farewellAt is the Ruling.At with which an ephemeral peer leaves. No such ruling on another peer is stored.
	// It is above the counts of ruleReset, and below the time of any operator's ruling.
	farewellAt = 1 << 20

	textLeft = " has left the network"
)

// expiry is what stays in memory of a forgotten peer.
type expiry struct {
	name  Name
	until time.Time
	left  bool // its records, which may still be on their way, are ignored
}

// visits reports whether the record is a visitor's. Its join may still fail, so it is no member yet.
func (r *Record) visits() bool { return r.Capabilities&CapNewcomer != 0 }

// transient reports whether the record's peer is expected to vanish.
func (r *Record) transient() bool { return r.Ephemeral > 0 || r.visits() }

// timeout returns the absence after which a contact is forgotten, or 0.
func (c *Contact) timeout() time.Duration {
	if c.visitor {
		return visitTimeout
	}
	return c.Ephemeral
}

// ephemeral reports whether a name is pinned to an ephemeral peer.
func (t *trust) ephemeral(n Name) bool {
	c := t.contacts[t.pins[n]]
	return c != nil && c.Ephemeral > 0
}

// worthDialling reports whether the peer of a record may be dialled. The address of one that has vanished is soon another host's.
func (t *membership) worthDialling(e *entry) bool {
	return e.found(&t.crdt) || !e.Record.transient()
}

// passed reports whether a time has come, and otherwise schedules a recompute for it.
func (m *Mesh) passed(at time.Time) bool {
	if !m.now.Before(at) {
		return true
	}
	m.topo.gcAt = earlier(m.topo.gcAt, at)
	return false
}

// expireContacts forgets the peers whose time is up, and lists those that must lose the kernel path.
func (m *Mesh) expireContacts() {
	t := &m.topo
	t.overdue = nil
	var due []PublicKey
	for k, c := range t.contacts {
		if c.timeout() == 0 || t.pins[c.Name] != k {
			continue
		}
		if m.present(c.Name) {
			c.absentAt = time.Time{}
			continue
		}
		if c.absentAt.IsZero() {
			c.absentAt = m.now
		}
		switch {
		case c.Gone || m.passed(c.absentAt.Add(c.timeout())):
			due = append(due, k)
		case !c.met && m.passed(c.absentAt.Add(c.timeout()/10)): // the others may have been counting since before our start
			t.overdue = append(t.overdue, c.Name)
		}
	}
	slices.SortFunc(due, compareKeys)
	for _, k := range due {
		m.expire(t.contacts[k], false)
	}
	for k, e := range t.expired {
		if m.passed(e.until) {
			delete(t.expired, k)
		}
	}
}

// expiredNames returns the forgotten peers whose names are not in use again.
func (t *trust) expiredNames() (names []Name) {
	for _, e := range t.expired {
		if _, taken := t.pins[e.name]; !taken {
			names = append(names, e.name)
		}
	}
	return names
}

// expire forgets a pinned peer that has no connection.
func (m *Mesh) expire(c *Contact, left bool) {
	t := &m.topo
	m.dropPin(c.Name)
	m.forgetPeer(c.Name)
	delete(m.dialler.forgotten, c.Name)
	delete(t.rejected, c.Name)
	if c.visitor && !left { // it may be a member that only others know, so it is not gone
		m.dropContact(c.Key)
		return
	}
	m.event(LevelInfo, "ephemeral peer "+Label(c.Name, c.Nickname)+" is forgotten")
	if len(t.expired) < maxPins {
		t.expired[c.Key] = expiry{name: c.Name, until: m.now.Add(expiredFor), left: left}
	}
	if len(t.pins) == 1 && m.cfg.Capabilities&CapNewcomer == 0 {
		m.save(keyHadPeer, []byte("true"))
	}
	had := m.dialler.targets
	m.forgetHost(c.Key)
	if len(had) > 0 && len(m.dialler.targets) == 0 {
		m.setTargets(m.wayBack(had))
	}
}

// wayBack returns the targets of a peer that has forgotten its last one and has no spare. It may be the one that is cut off.
func (m *Mesh) wayBack(had []string) []string {
	for _, n := range sortedNames(m.topo.pins) {
		c := m.topo.contacts[m.topo.pins[n]]
		if c != nil && c.timeout() == 0 && !c.Gone && c.Address != "" && !m.cfg.NoDiscovery && !m.dialler.forgotten[n] {
			return []string{c.Address}
		}
	}
	if m.cfg.Ephemeral > 0 { // nobody will dial it
		return had
	}
	return nil
}

// followEphemeral applies a ruling that only announces an ephemeral peer's departure, and reports whether d is one.
func (m *Mesh) followEphemeral(from ConnID, d decision) bool {
	_, expired := m.topo.expired[d.key]
	switch {
	case d.key == m.cfg.Identity.PublicKey():
		return false
	case d.Refused && d.At == farewellAt:
		m.farewell(from, d)
		return true
	}
	// An ephemeral peer's reset needs no ruling: its own notice or its timeout has the same effect.
	return !d.Refused && d.Exit >= ExitReset && d.At < farewellAt && (expired || m.topo.ephemeral(d.Name))
}

// farewell forgets a peer that leaves. It passes the ruling on only if it knew the peer, which ends the flood.
func (m *Mesh) farewell(from ConnID, d decision) {
	t := &m.topo
	if held, ok := t.rulings[d.key]; ok {
		if held.Refused || !d.replaces(held) {
			return
		}
		delete(t.rulings, d.key)
		m.save(rulingKey(d.key), nil)
		t.touch(m.now, 0)
	}
	e := t.expired[d.key]
	switch c := t.contacts[d.key]; {
	case c != nil && t.pins[c.Name] == d.key:
		if open := m.conns.byPeer[c.Name]; open != nil {
			m.closeConn(open, "peer "+Label(c.Name, c.Nickname)+textLeft)
		}
		m.expire(c, true)
		t.touch(m.now, 0)
	case !e.until.IsZero() && !e.left:
		e.left = true
		t.expired[d.key] = e
	default:
		return
	}
	msg := &wire.Control{Kind: &wire.Control_Rulings{Rulings: &wire.Rulings{Rulings: []*wire.Ruling{d.wire(d.key)}}}}
	for _, c := range m.conns.joined() {
		if c.id != from {
			m.send(c.id, msg)
		}
	}
}
