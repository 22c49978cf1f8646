package peer

import (
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer/wire"
)

func (b *bench) counts(gone, ended int) {
	b.t.Helper()
	b.run(2 * time.Second)
	if len(b.view.Gone) != gone || len(b.view.Ended) != ended {
		b.t.Fatalf("gone %v, ended %v; want %d and %d", b.view.Gone, b.view.Ended, gone, ended)
	}
}

func TestVacatedPeerStaysMember(t *testing.T) {
	b := newBench(t, testConfig(1))
	r := newRemote(2)
	b.join(1, r, "")
	b.step(ConnDown{Conn: 1})
	b.step(Vacated{Peer: r.record.Name})
	b = restarted(t, b, testConfig(1))
	b.now = b.now.Add(2 * pinLife)
	b.step(Tick{})
	b.counts(1, 0)
	b.step(Remove{Key: r.record.Key, Name: r.record.Name})
	b.counts(1, 1)
}

func TestResetSpreadsAndIsUndone(t *testing.T) {
	away, r := withTarget(t)
	b := newBench(t, testConfig(3))
	tell := func() {
		away.step(Received{Conn: 1, Message: b.m.rulingsMessage([]PublicKey{r.record.Key})})
	}
	b.join(1, r, "")
	b.step(Received{Conn: 1, Message: rulings(resetNotice(r.record.Name).wire(r.record.Key))})
	b.step(ConnDown{Conn: 1})
	b.counts(1, 1)
	tell()
	away.step(Vacated{Peer: r.record.Name})
	away.counts(1, 1)

	b.join(2, r, "")
	b.counts(0, 0)
	tell()
	away.counts(0, 0)

	away.step(Remove{Key: r.record.Key, Name: r.record.Name})
	b.step(Reset{Peer: r.record.Name})
	tell()
	if !away.m.expelled(r.record.Key) {
		t.Error("a reset has lifted a refusal")
	}
}

func TestVisitLeavesContact(t *testing.T) {
	b, r := withTarget(t)
	b.step(Vacated{Peer: r.record.Name})
	r.record.Nickname = ""
	b.join(2, r, "")
	b.counts(1, 0)
	b.step(ConnDown{Conn: 2})
	b.counts(1, 0)
	if got := b.view.Absent; len(got) != 1 || got[0].Nickname != "host2" {
		t.Errorf("absent: %+v", got)
	}
}

func TestOnlyRotationFreesRefusals(t *testing.T) {
	cfg := testConfig(1)
	cfg.Secrets = []SecretID{1}
	b := newBench(t, cfg)
	flood := func(round byte) {
		var list []*wire.Ruling
		r := Ruling{Name: Name{6, 5: 1}, Refused: true, At: uint64(b.now.UnixMilli()) + uint64(round)}
		for i := range maxRulings {
			list = append(list, r.wire(PublicKey{round, byte(i), byte(i >> 8)}))
		}
		b.join(1, newRemote(9), "")
		b.step(Received{Conn: 1, Message: rulings(list...)})
	}
	remove := func(r *remote) string { return b.step(Remove{Key: r.record.Key, Name: r.record.Name}).Ruled.Fault }
	keptOut := func(r *remote) {
		t.Helper()
		if x, _ := r.record.Key.X25519(); !b.m.expelled(r.record.Key) || !slices.Contains(b.view.Expelled, x) {
			t.Fatalf("a flood has let %s in", r.record.Nickname)
		}
	}
	remove(newRemote(2))
	flood(1)
	keptOut(newRemote(2))
	b.step(Secrets{IDs: []SecretID{1, 2}})
	if fault := remove(newRemote(3)); !strings.Contains(fault, "weave password rotate") {
		t.Fatalf("while the old password is valid: %q", fault)
	}
	cfg.Secrets = []SecretID{2}
	b = restarted(t, b, cfg)
	if fault := remove(newRemote(3)); fault != "" {
		t.Fatal(fault)
	}
	flood(2)
	keptOut(newRemote(3))
	if fault := b.step(Remove{Key: cfg.Identity.PublicKey(), Name: cfg.Name}).Ruled.Fault; fault != "" {
		t.Errorf("leave: %s", fault)
	}
}

func TestCrowdedNamesExpireEarly(t *testing.T) {
	b := newBench(t, testConfig(1))
	for i := range maxPins / 2 {
		n := Name{4, 1, byte(i), byte(i >> 8), 1}
		b.m.topo.pins[n] = PublicKey{1}
		b.m.topo.used[n] = b.now
	}
	b.now = b.now.Add(crowdedPinLife)
	b.step(Tick{})
	if len(b.m.topo.pins) != 1 {
		t.Errorf("%d pins", len(b.m.topo.pins))
	}
}
