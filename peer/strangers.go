package peer

import "time"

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
