package peer

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// trust holds the state that decides which peers are accepted.
type trust struct {
	pins    map[Name]PublicKey
	used    map[Name]time.Time // last use of each pin, accurate to a day
	sweptAt time.Time          // time of the last sweep of pins
	warned  Name               // the peer whose key conflict was logged last; repeats are only counted

	contacts map[PublicKey]*Contact // of the other peers that are pinned or expelled
	absent   []Contact              // for views
	gone     []Name                 // for views
	ended    []Name                 // for views

	expired map[PublicKey]expiry
	overdue []Name // ephemeral peers of an earlier run that have not come back

	rulings  map[PublicKey]Ruling
	expelled [][32]byte // X25519 keys of the refusing rulings, for views
	rejected map[Name]rejected
	outdated map[Name]outdatedCaller
	repeats  uint64 // calls of repeatedRulings

	mismatchedSince map[Name]time.Time // since when each peer has had no password in common with us
	mismatchAt      time.Time          // when the next mismatchGrace ends; zero if none is running
}

func newTrust(cfg Config) trust {
	t := trust{
		pins: make(map[Name]PublicKey, len(cfg.Pins)), used: make(map[Name]time.Time, len(cfg.PinsUsed)),
		rulings: make(map[PublicKey]Ruling, len(cfg.Rulings)), rejected: make(map[Name]rejected), outdated: make(map[Name]outdatedCaller),
		mismatchedSince: make(map[Name]time.Time), contacts: make(map[PublicKey]*Contact, len(cfg.Pins)), expired: make(map[PublicKey]expiry),
	}
	maps.Copy(t.pins, cfg.Pins)
	maps.Copy(t.used, cfg.PinsUsed)
	for k, r := range cfg.Rulings {
		if r.secrets[0] == 0 { // it names no password, so the host may know any
			r = r.knowing(cfg.Secrets)
		}
		t.rulings[k] = r
	}
	for n, k := range cfg.Pins { // a pin may have no saved contact
		t.contacts[k] = &Contact{Key: k, Name: n}
	}
	for _, c := range cfg.Contacts {
		c.leads = slices.Clone(c.leads)
		t.contacts[c.Key] = &c
	}
	delete(t.contacts, cfg.Identity.PublicKey())
	t.listExpelled(slices.Collect(maps.Keys(t.rulings)))
	t.pins[cfg.Name] = cfg.Identity.PublicKey()
	return t
}

const (
	day = 24 * time.Hour
	// pinLife is how long a name stays pinned to its key after its last use.
	pinLife = 180 * day
	// crowdedPinLife replaces pinLife while more than half of maxPins are taken.
	crowdedPinLife = 7 * day
	// firstSweep is the time from the start to the first sweep of unused pins. Peers have reconnected by then.
	firstSweep = time.Hour
)

// pin pins a name to the first key seen with it. It returns the reason for refusing a record whose key is different or expelled, or "" if
// the record is acceptable.
func (m *Mesh) pin(r *Record) string {
	if m.expelled(r.Key) {
		m.counters.Expelled++
		return "peer " + Label(r.Name, r.Nickname) + textExpelled
	}
	if m.topo.expired[r.Key].left {
		return "peer " + Label(r.Name, r.Nickname) + textLeft
	}
	key, ok := m.topo.pins[r.Name]
	if ok && key == r.Key {
		return ""
	}
	if ok {
		if r.Name != m.topo.warned {
			m.topo.warned = r.Name
			m.event(LevelWarn, pinText(r), Attr{"pinned", key.String()}, Attr{"shown", r.Key.String()})
		}
		m.counters.KeyConflicts++
		return pinText(r)
	}
	if len(m.topo.pins) >= maxPins {
		m.counters.TooMany++
		return fmt.Sprintf("%d names of peers are known here, which is the limit: names are forgotten %d days after their last use",
			maxPins, crowdedPinLife/day)
	}
	m.topo.pins[r.Name] = r.Key
	m.save(pinKey(r.Name), slices.Clone(r.Key[:]))
	m.usePin(r.Name)
	delete(m.topo.expired, r.Key)
	if r.transient() && r.Key != m.cfg.Identity.PublicKey() { // the pin must expire even if the peer gets no further
		m.meet(r)
		m.topo.touchRemote(m.now)
	}
	return ""
}

func pinText(r *Record) string {
	return "peer " + Label(r.Name, r.Nickname) + " shows another key than the one known under its name:" +
		" if it was reinstalled, 'weave admit " + r.Name.String() + "' on any other host lets it in"
}

// usePin records that the peer with this name is present. It writes to disk at most once a day.
func (m *Mesh) usePin(n Name) {
	if m.now.Sub(m.topo.used[n]) < day {
		return
	}
	m.topo.used[n] = m.now
	m.save(usedKey(n), strconv.AppendInt(nil, m.now.Unix(), 10))
}

func (m *Mesh) dropPin(n Name) {
	delete(m.topo.pins, n)
	delete(m.topo.used, n)
	m.save(pinKey(n), nil)
	m.save(usedKey(n), nil)
}

// sweepPins drops pins that have been unused for pinLife, with their contacts. It runs once a day. A peer that has Vacated stays,
// because no share of the range names it to the operator.
func (m *Mesh) sweepPins() {
	t := &m.topo
	if t.sweptAt.IsZero() {
		t.sweptAt = m.now.Add(firstSweep - day)
	}
	if m.now.Before(t.sweptAt.Add(day)) {
		return
	}
	t.sweptAt = m.now
	crowded := len(t.pins) > maxPins/2
	for n, k := range t.pins {
		_, noted := t.used[n]
		switch {
		case n == m.cfg.Name:
		case t.crdt.get(n) != nil || !noted:
			m.usePin(n)
		case crowded && m.now.Sub(t.used[n]) >= crowdedPinLife:
			m.dropPin(n)
		case t.contacts[k] != nil && t.contacts[k].Vacated:
		case m.now.Sub(t.used[n]) >= pinLife:
			m.dropPin(n)
		}
	}
	for k, c := range t.contacts {
		if t.pins[c.Name] != k && !m.expelled(k) {
			m.dropContact(k)
			t.touch(m.now, 0)
		}
	}
}

// mismatchGrace is how long two peers stay connected without a common password. Passwords are changed host by host, and the new records
// take time to spread.
const mismatchGrace = 2 * time.Minute

// mismatched reports whether a peer accepts none of our passwords.
func (m *Mesh) mismatched(r *Record) bool { return !inCommon(m.cfg.Secrets, r.Secrets) }

// mismatchExpired reports whether a peer has had no password in common with us for mismatchGrace.
func (m *Mesh) mismatchExpired(n Name) bool {
	since, ok := m.topo.mismatchedSince[n]
	return ok && m.now.Sub(since) >= mismatchGrace
}

// closeMismatched tracks the peers without a common password, and disconnects them after mismatchGrace.
func (m *Mesh) closeMismatched() {
	t := &m.topo
	t.mismatchAt = time.Time{}
	for n, e := range t.crdt.records {
		if n == m.cfg.Name || !m.mismatched(&e.Record) {
			delete(t.mismatchedSince, n)
			continue
		}
		if _, ok := t.mismatchedSince[n]; !ok {
			t.mismatchedSince[n] = m.now
		}
		if !m.mismatchExpired(n) {
			t.mismatchAt = earlier(t.mismatchAt, t.mismatchedSince[n].Add(mismatchGrace))
		}
	}
	for _, c := range m.conns.joined() {
		if m.mismatchExpired(c.peer) {
			m.closeConn(c, "no password in common any more: 'weave password add' the right one")
		}
	}
}
