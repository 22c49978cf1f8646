package peer

import "time"

// mismatchGrace is how long two peers stay connected without a common password. Passwords are changed host by host, and the new records
// take time to spread.
const strangerGrace = 2 * time.Minute

// mismatched reports whether a peer accepts none of our passwords.
func (m *Mesh) strange(r *Record) bool { return !inCommon(m.cfg.Secrets, r.Secrets) }

// mismatchExpired reports whether a peer has had no password in common with us for mismatchGrace.
func (m *Mesh) estranged(n Name) bool {
	since, ok := m.topo.strangers[n]
	return ok && m.now.Sub(since) >= strangerGrace
}

// closeMismatched tracks the peers without a common password, and disconnects them after mismatchGrace.
func (m *Mesh) partStrangers() {
	t := &m.topo
	t.partAt = time.Time{}
	for n, e := range t.crdt.records {
		if n == m.cfg.Name || !m.strange(&e.Record) {
			delete(t.strangers, n)
			continue
		}
		if _, ok := t.strangers[n]; !ok {
			t.strangers[n] = m.now
		}
		if !m.estranged(n) {
			t.partAt = earlier(t.partAt, t.strangers[n].Add(strangerGrace))
		}
	}
	for _, c := range m.conns.joined() {
		if m.estranged(c.peer) {
			m.closeConn(c, "no password in common any more: 'weave password add' the right one")
		}
	}
}
