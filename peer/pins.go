package peer

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

const (
	day = 24 * time.Hour
	// pinLife is how long a name stays pinned to its key after its last use.
	pinLife = 180 * day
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
		return fmt.Sprintf("%d names of peers are known here, which is the most: names are forgotten %d days after their last use",
			maxPins, pinLife/day)
	}
	m.topo.pins[r.Name] = r.Key
	m.save(pinKey(r.Name), slices.Clone(r.Key[:]))
	m.usePin(r.Name)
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

// sweepPins drops pins that have been unused for pinLife. It runs once a day.
func (m *Mesh) sweepPins() {
	t := &m.topo
	if t.sweptAt.IsZero() {
		t.sweptAt = m.now.Add(firstSweep - day)
	}
	if m.now.Before(t.sweptAt.Add(day)) {
		return
	}
	t.sweptAt = m.now
	for n := range t.pins {
		_, noted := t.used[n] // earlier releases did not record use
		switch {
		case n == m.cfg.Name:
		case t.crdt.get(n) != nil || !noted:
			m.usePin(n)
		case m.now.Sub(t.used[n]) >= pinLife:
			m.dropPin(n)
		}
	}
}
