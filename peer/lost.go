package peer

import (
	"slices"
	"time"
)

// The record of an unreachable peer is dropped after peerGrace, but an outage may last longer, and no target need lead across it. The last
// maxLost neighbours that vanished are therefore dialled for up to lostFor.
const (
	maxLost = 16
	lostFor = 7 * 24 * time.Hour

	textOtherHost = "another host has this address now"
)

// lostPeer is a neighbour whose connection ended although it did not shut down.
type lostPeer struct {
	name    Name
	key     PublicKey
	static  [32]byte
	address string
	at      time.Time
}

// noteLost records the peer of a joined connection as lost.
func (k *dialler) noteLost(c *conn, now time.Time) {
	if addr := c.bookAddress(); addr != "" {
		k.dropLost(addr)
		k.lost = append(k.lost, lostPeer{c.peer, c.record.Record.Key, c.static, addr, now})
		k.lost = k.lost[max(len(k.lost)-maxLost, 0):]
	}
}

func (k *dialler) dropLost(address string) {
	k.lost = slices.DeleteFunc(k.lost, func(l lostPeer) bool { return l.address == address })
}

// lostAddresses returns the address of each lost peer, unless the operator has forgotten it.
func (k *dialler) lostAddresses() map[Name]string {
	if len(k.lost) == 0 {
		return nil
	}
	all := make(map[Name]string, len(k.lost))
	for _, l := range k.lost {
		if !k.dropped[l.address] {
			all[l.name] = l.address
		}
	}
	return all
}

// wantLost marks the addresses of lost peers as wanted once their records are gone, unless they are wanted already.
func (m *Mesh) wantLost() {
	k := &m.dialler
	k.lost = slices.DeleteFunc(k.lost, func(l lostPeer) bool {
		age := m.now.Sub(l.at)
		back := m.conns.byPeer[l.name] != nil || age > peerGrace && m.topo.crdt.reaches(l.name)
		return back || age > lostFor || k.forgotten[l.name] || m.expelled(l.key)
	})
	for _, l := range k.lost {
		if a := k.attempts[l.address]; m.topo.crdt.get(l.name) == nil && (a == nil || !a.wanted) {
			k.want(l.address, m.now).only = l.static
		}
	}
}

// seeksLost reports whether the address is dialled only because a lost peer had it.
func (a *attempt) seeksLost() bool { return a.only != [32]byte{} }

// foundOther reports whether c was dialled for a lost peer and led to another host, and then gives that peer up. The host must get no
// Hello, or it would draw us into its network.
func (k *dialler) foundOther(c *conn) bool {
	a := k.attempts[c.dialled]
	if a == nil || !a.seeksLost() || a.only == c.static {
		return false
	}
	k.dropLost(c.dialled)
	return true
}
