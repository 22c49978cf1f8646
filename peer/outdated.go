package peer

import (
	"net/netip"
	"time"
)

// An outdated host speaks an older protocol. This host refuses its connections, but may reach it through a host that accepts them. It then
// stays in the topology, so that all peers compute the same routes and nobody takes over its addresses. Of its messages only the allocator's
// are delivered, because they say which addresses it uses. The driver must exchange no frames with it.

// TextOutdated follows the name of an outdated host in messages for users.
const TextOutdated = "runs a version of weave that is too old: upgrade it to 0.6.0 first, and then to this network's version"

// outdatedFor is how long views list an outdated host after it has dialled. It exceeds the pause between its attempts.
const outdatedFor = 15 * time.Minute

// outdated reports whether the record's peer speaks an older protocol. A visitor may lack capCurrent, but no outdated host sets CapNewcomer.
func (r *Record) outdated() bool { return r.Capabilities&(capCurrent|CapNewcomer) == 0 }

// Refusal returns the cause and the remedy for an outdated peer, with its name.
func (p *PeerView) Refusal() string { return "peer " + Label(p.Name, p.Nickname) + " " + TextOutdated }

// outdatedCaller is an outdated host that has dialled this one.
type outdatedCaller struct {
	row   ConnView
	until time.Time
}

// refuseOutdated returns the verdict on an outdated host's Hello. If that host has dialled, no outbound attempt shows the refusal, so the host
// gets a row of its own.
func (m *Mesh) refuseOutdated(c *conn, p *PeerView) verdict {
	_, listed := m.topo.outdated[p.Name]
	if c.dialled == "" && (listed || len(m.topo.outdated) < maxRejected) {
		address := netip.AddrPortFrom(c.remote.Addr(), p.Port)
		row := ConnView{Address: address.String(), Expected: p.Name, State: StateFailed, Reason: p.Refusal()}
		m.topo.outdated[p.Name] = outdatedCaller{row, m.now.Add(outdatedFor)}
		m.topo.touchRemote(m.now)
	}
	return verdict{refuse: p.Refusal()}
}

// expireOutdated drops the rows of the hosts that have been upgraded, or no longer dial.
func (m *Mesh) expireOutdated() {
	for n, caller := range m.topo.outdated {
		s := m.topo.crdt.get(n)
		if s != nil && !s.view.Outdated && m.present(n) || m.passed(caller.until) {
			delete(m.topo.outdated, n)
		}
	}
}
