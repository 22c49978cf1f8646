package dataplane

import (
	"bytes"
	"crypto/rand"
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer/session"
	"weave.example/weave/tun/tuntest"
)

func TestHandshakeBacklog(t *testing.T) {
	_, tap := tuntest.Pipe(16)
	s, other := newSide(t, tap), newSide(t, tap) // other only provides an address
	defer s.dp.CloseSockets()
	defer other.dp.CloseSockets()
	m, err := session.New(session.Config{Private: [32]byte{0, 1}, Rand: rand.Reader})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	s.sessions.add(neighbour{key: m.PublicKey()}, now)
	m.Step(now, session.AddPeer{Key: s.machine.PublicKey()})
	m.Step(now, session.Want{Key: s.machine.PublicKey()})
	next := func(age time.Duration) datapath.Datagram {
		sent := m.Step(m.Deadline(), session.Tick{}).Send[0]
		return datapath.Datagram{From: other.addr, Bytes: sent.Bytes, At: now.Add(-age)}
	}

	s.sessions.takeHandshakes(next(time.Minute))
	if len(s.sessions.Book.keys) != 0 {
		t.Fatal("answered a stale initiation")
	}

	old, newest := next(6*time.Second), next(time.Second)
	old.Bytes[50]++ // the machine would count this as damaged
	copied, forged := newest, newest
	copied.From = netip.AddrPortFrom(other.addr.Addr(), s.addr.Port())
	forged.Bytes, forged.At = bytes.Clone(old.Bytes), now
	for _, d := range []datapath.Datagram{copied, newest, forged} {
		s.dp.Handshakes <- d
	}
	s.sessions.takeHandshakes(old)
	drops := &s.dp.Counters.Handshakes
	if keys, obsolete, damaged := len(s.sessions.Book.keys), drops[session.DropReplay].Load(), drops[session.DropMAC1].Load(); keys != 1 || obsolete != 3 || damaged != 1 {
		t.Errorf("%d keys, %d obsolete and %d damaged messages; want 1, 3 and 1", keys, obsolete, damaged)
	}
}
