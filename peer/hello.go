package peer

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"weave.example/weave/peer/wire"
)

// Reasons for refusing a connection, shown to users.
const (
	textOurself = "cannot connect to ourself"
	textNoKey   = "the record in its hello does not match the key of its connection"
	textShunned = " was launched without the network's password: 'weave stop' there, and launch it with the password"
)

func (m *Mesh) hello(c *conn) *wire.Control {
	return &wire.Control{Kind: &wire.Control_Hello{Hello: &wire.Hello{
		MinVersion: MinProtocol, MaxVersion: MaxProtocol,
		Record: m.own.signed.Wire(), Tiebreak: c.tiebreak,
	}}}
}

func goodbye(reason string) *wire.Control {
	return &wire.Control{Kind: &wire.Control_Goodbye{Goodbye: &wire.Goodbye{Reason: reason}}}
}

// verdict is the result of checking a Hello.
type verdict struct {
	refuse  string // "" = accepted
	never   bool   // do not redial the address automatically
	ourself bool   // the other end is this daemon
}

// helloReceived handles the first message on a connection.
func (m *Mesh) helloReceived(c *conn, h *wire.Hello) {
	s, v := m.checkHello(c, h)
	if v.refuse == "" && m.contested(c, s) {
		return
	}
	m.finishHello(c, s, v)
}

// finishHello joins or refuses a connection. It also refuses a peer that passed checkHello if the connection is a duplicate or exceeds the
// limit.
func (m *Mesh) finishHello(c *conn, s *Signed, v verdict) {
	if v.refuse == "" {
		m.dialler.noteLag(c, m.now)
		m.noteAddresses(c, &s.Record)
		m.sendDelayedHello(c)
		v = m.settleDuplicate(c, s)
	}
	if v.refuse == "" && m.cfg.ConnLimit > 0 && len(m.conns.byPeer) >= m.cfg.ConnLimit {
		v.refuse = fmt.Sprintf("Connection limit reached (%d)", m.cfg.ConnLimit)
	}
	if v.refuse != "" {
		m.counters.Refused++
		if c.ourself = v.ourself; v.never {
			m.dialler.never(c)
		}
		m.event(LevelInfo, c.label()+": connection shutting down due to error: "+v.refuse)
		m.closeConn(c, v.refuse)
		return
	}
	m.join(c, s)
}

// checkHello verifies a Hello without regard to other connections.
func (m *Mesh) checkHello(c *conn, h *wire.Hello) (*Signed, verdict) {
	if h.GetMinVersion() > MaxProtocol || h.GetMaxVersion() < MinProtocol {
		return nil, verdict{refuse: fmt.Sprintf("incompatible protocol versions (ours %d..%d, theirs %d..%d)",
			MinProtocol, MaxProtocol, h.GetMinVersion(), h.GetMaxVersion())}
	}
	s, err := m.open(h.GetRecord())
	if err != nil {
		return s, verdict{refuse: "hello: " + err.Error()}
	}
	if s.x25519 != c.static {
		return s, verdict{refuse: textNoKey}
	}
	r := &s.Record
	if r.Key == m.cfg.Identity.PublicKey() && r.Incarnation == m.cfg.Incarnation {
		return s, verdict{refuse: textOurself, never: true, ourself: true}
	}
	if m.sameSelf(r) {
		return s, verdict{refuse: m.meetClone(c, s)}
	}
	if r.Name == m.cfg.Name {
		return s, verdict{never: true, refuse: fmt.Sprintf("local %q and remote %q peer names collision",
			Label(m.cfg.Name, m.cfg.Nickname), Label(r.Name, r.Nickname))}
	}
	if r.Key == m.cfg.Identity.PublicKey() {
		return s, verdict{never: true, refuse: "peer " + Label(r.Name, r.Nickname) + " has a copy of our key"}
	}
	if m.isSecondDaemon(c, r) {
		return s, verdict{refuse: textSecondDaemon}
	}
	if slices.ContainsFunc(r.Secrets, func(id SecretID) bool { return slices.Contains(m.cfg.Shunned, id) }) {
		return s, verdict{refuse: "peer " + Label(m.cfg.Name, m.cfg.Nickname) + textShunned}
	}
	if s.view.Outdated && !m.expelled(r.Key) {
		return s, m.refuseOutdated(c, s.view)
	}
	if text := m.pin(r); text != "" {
		m.noteRejected(r)
		if m.expelled(r.Key) && !c.helloDelayed { // it may have been down at the time
			m.sendRulings(c, []PublicKey{r.Key})
		}
		return s, verdict{refuse: text}
	}
	return s, verdict{}
}

// settleDuplicate decides which connection survives if the peer is already connected. Both ends reach the same decision.
func (m *Mesh) settleDuplicate(c *conn, s *Signed) verdict {
	old := m.conns.byPeer[s.Record.Name]
	if old == nil {
		return verdict{}
	}
	text := fmt.Sprintf("Multiple connections to %s added to %s",
		Label(s.Record.Name, s.Record.Nickname), Label(m.cfg.Name, m.cfg.Nickname))
	if stale := m.now.Sub(old.joinedAt) >= replaceAge; stale || c.sum < old.sum {
		m.closeConn(old, text)
		return verdict{}
	}
	m.dialler.notePeer(c, s.Record.Name)
	return verdict{refuse: text}
}

// join makes the connection part of the mesh.
func (m *Mesh) join(c *conn, s *Signed) {
	c.joined, c.joinedAt = true, m.now
	c.peer, c.incarnation, c.record = s.Record.Name, s.Record.Incarnation, s
	c.usage = usage{reported: need{overlay: true}, theirs: need{overlay: true}}
	c.flow = flow{pending: make(map[Name]bool), work: bucket{level: WorkBurst, at: m.now}}
	m.conns.byPeer[c.peer] = c
	delete(m.dialler.forgotten, c.peer)
	delete(m.dialler.dropped, c.dialled)
	delete(m.topo.rejected, c.peer)
	if known := m.topo.contacts[s.Record.Key]; known != nil {
		known.absentAt = time.Time{} // the connection may end before the next recompute
	}
	m.dialler.notePeer(c, c.peer)
	m.dialler.remember(m, c)
	m.event(LevelInfo, c.label()+": connection added")
	if m.admit(s) {
		m.gossip.spread(m, s, c.id)
	}
	m.share(c)
	m.ownGained()
	m.topo.touchRemote(m.now)
	m.stale = true
	m.sendRulings(c, slices.Collect(maps.Keys(m.topo.rulings)))
	m.compare(c)
	m.resendAfterCut(c)
}
