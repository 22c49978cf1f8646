package peer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer/wire"
)

// saved returns the state that a bench has saved.
func (b *bench) saved() (saved Saved) {
	b.t.Helper()
	kept := map[string][]byte{}
	for _, s := range b.all.Save {
		kept[s.Key] = s.Value
	}
	for k, v := range kept {
		if v == nil {
			continue
		}
		if err := saved.Restore(k, v); err != nil {
			b.t.Fatal(err)
		}
	}
	return saved
}

// restarted returns a bench with the state that another one saved.
func restarted(t *testing.T, b *bench, cfg Config) *bench {
	t.Helper()
	saved := b.saved()
	cfg.Pins, cfg.PinsUsed, cfg.Rulings, cfg.Version = saved.Pins, saved.PinsUsed, saved.Rulings, saved.Version
	cfg.Contacts = saved.Contacts
	return newBench(t, cfg)
}

func rulings(all ...*wire.Ruling) *wire.Control {
	return &wire.Control{Kind: &wire.Control_Rulings{Rulings: &wire.Rulings{Rulings: all}}}
}

func TestExpelledKeyIsRefused(t *testing.T) {
	b := newBench(t, testConfig(1))
	good, bad := newRemote(2), newRemote(3)
	b.join(1, good, "")
	b.join(2, bad, "")
	b.run(time.Second)
	b.step(Expel{Peer: "host3"})
	if b.fx.Ruled.Peer != bad.record.Name || b.fx.Ruled.Fault != "" {
		t.Fatalf("%+v", b.fx.Ruled)
	}
	if !strings.Contains(b.closed(2), "was expelled") || b.closed(1) != "" || len(b.view.Peers) != 2 || len(b.view.Expelled) != 1 {
		t.Fatalf("closed %q, %q; peers %d, expelled %d", b.closed(1), b.closed(2), len(b.view.Peers), len(b.view.Expelled))
	}
	for c := range ConnID(2) {
		if len(sent[*wire.Control_Rulings](b.fx, c+1)) != 1 {
			t.Errorf("connection %d is not told", c+1)
		}
	}
	b.step(Received{Conn: 1, Message: bad.publish(2)}) // through a host that does not support rulings
	b.join(3, bad, "")
	if _, version := b.m.Holds(bad.record.Name); version != 0 || !strings.Contains(b.closed(3), "was expelled") {
		t.Errorf("holds version %d; closed: %q", version, b.closed(3))
	}

	b = restarted(t, b, testConfig(1))
	b.join(1, bad, "")
	if !strings.Contains(b.closed(1), "was expelled") {
		t.Error("let in after a restart")
	}
	b.join(2, good, "")
	reported := sent[*wire.Control_Rulings](b.all, 2)
	if len(reported) != 1 || len(reported[0].Rulings.GetRulings()) != 1 {
		t.Fatalf("whoever joins is told %v", reported)
	}
	b.step(Admit{Peer: bad.record.Name.String()})
	b.join(3, bad, "")
	if b.fx.Ruled.Fault != "" || b.closed(3) != "" {
		t.Errorf("%+v; closed: %q", b.fx.Ruled, b.closed(3))
	}
	b.step(Received{Conn: 2, Message: rulings(reported[0].Rulings.GetRulings()...)}) // out of date
	if b.closed(3) != "" {
		t.Error("an old ruling replaced a later one")
	}
}

func TestRulingsOfOthers(t *testing.T) {
	b := newBench(t, testConfig(1))
	left, right, bad := newRemote(2), newRemote(3), newRemote(4)
	b.join(1, left, "")
	b.join(2, right, "")
	b.join(3, bad, "")
	ruling := func(r *remote, refused bool, at uint64) *wire.Ruling {
		return Ruling{Name: r.record.Name, Nickname: r.record.Nickname, Refused: refused, At: at}.wire(r.record.Key)
	}
	own := Ruling{Name: b.m.cfg.Name, Refused: true, At: 5}.wire(b.m.cfg.Identity.PublicKey())
	b.step(Received{Conn: 1, Message: rulings(ruling(bad, true, 5), own)})
	if b.closed(3) == "" || len(sent[*wire.Control_Rulings](b.fx, 2)) != 1 || len(sent[*wire.Control_Rulings](b.fx, 1)) != 0 {
		t.Error("not followed, or not passed on to the other neighbour alone")
	}
	if b.closed(1)+b.closed(2) != "" {
		t.Error("we cut ourselves off")
	}
	b.step(Received{Conn: 2, Message: rulings(ruling(right, true, 6))})
	if b.closed(2) == "" {
		t.Fatal("a peer may expel itself")
	}
	malformed := ruling(bad, false, maxRuledAt+1)
	b.step(Received{Conn: 1, Message: rulings(malformed)})
	if b.m.Counters().BadMessages != 1 || !b.m.expelled(bad.record.Key) {
		t.Error("a ruling beyond all time is taken")
	}
	b.step(Received{Conn: 1, Message: rulings(ruling(left, false, 7))})
	if _, known := b.m.topo.rulings[left.record.Key]; known {
		t.Error("a peer rules that it may be in the network")
	}
}

// A host that is reinstalled repeatedly has a new key each time. Only the latest may use its name.
func TestReinstalledPeer(t *testing.T) {
	b := newBench(t, testConfig(1))
	r := newRemote(2)
	b.join(1, r, "")
	keys := []PublicKey{r.record.Key}
	for i := range ConnID(4) {
		b.step(ConnDown{Conn: i + 1, Reason: "reinstalled"})
		b.run(time.Second)
		r.id = testIdentity(byte(10 + i))
		r.record.Key, r.record.Incarnation = r.id.PublicKey(), uint64(1000+i)
		if i%2 == 0 { // otherwise it has not tried to connect here
			b.join(100+i, r, "")
			if !strings.Contains(b.closed(100+i), "shows another key") {
				t.Fatalf("closed: %q", b.closed(100+i))
			}
		}
		if b.step(Admit{Peer: r.record.Name.String()}); b.fx.Ruled.Fault != "" {
			t.Fatal(b.fx.Ruled.Fault)
		}
		b.join(i+2, r, "")
		if b.closed(i+2) != "" || b.m.pinned(r.record.Name) != r.record.Key {
			t.Fatalf("closed: %q", b.closed(i+2))
		}
		for _, old := range keys {
			if !b.m.expelled(old) {
				t.Errorf("after %d times an old key may be in the network", i+1)
			}
		}
		keys = append(keys, r.record.Key)
	}
}

func TestOperatorsAreTold(t *testing.T) {
	b := newBench(t, testConfig(1))
	a, twin := newRemote(2), newRemote(3)
	twin.record.Nickname = a.record.Nickname
	b.join(1, a, "")
	b.join(2, twin, "")
	b.run(time.Second)
	for in, want := range map[Input]string{
		Expel{Peer: "host2"}:                "2 hosts are called host2: name one of 02:00:00:00:00:02(host2), 02:00:00:00:00:03(host2)",
		Expel{Peer: "host1"}:                "this is the host itself",
		Expel{Peer: "::9"}:                  "no host is known here as ::9",
		Admit{Peer: "::9"}:                  "no host known as ::9 is refused here",
		Admit{Peer: "::2"}:                  "no host known as ::2 is refused here",
		Admit{Peer: a.record.Name.String()}: "02:00:00:00:00:02(host2) is in the network",
	} {
		if b.step(in); !strings.HasPrefix(b.fx.Ruled.Fault, want) || len(b.fx.Close) > 0 {
			t.Errorf("%+v: %q", in, b.fx.Ruled.Fault)
		}
	}
}

// A second "admit" just after the host has returned does not expel it again.
func TestAdmittedTwice(t *testing.T) {
	b := newBench(t, testConfig(1))
	r := newRemote(2)
	b.join(1, r, "")
	b.step(Admit{Peer: r.record.Name.String()})
	if !strings.Contains(b.fx.Ruled.Fault, "is in the network") || b.closed(1) != "" {
		t.Errorf("%+v; closed: %q", b.fx.Ruled, b.closed(1))
	}
}

func TestRulingsAreBounded(t *testing.T) {
	b := newBench(t, testConfig(1))
	r := newRemote(2)
	b.join(1, r, "")
	var batch []*wire.Ruling
	for i := range maxRulings + 10 {
		k := PublicKey{1, byte(i), byte(i >> 8)}
		batch = append(batch, Ruling{Name: Name{2, 9, byte(i), byte(i >> 8)}, Refused: i > 0, At: uint64(i)}.wire(k))
		if i >= maxRulings-10 {
			b.step(Received{Conn: 1, Message: rulings(batch...)})
			b.run(50 * time.Millisecond)
			batch = nil
		}
	}
	if n := len(b.m.topo.rulings); n != maxRulings {
		t.Errorf("%d rulings", n)
	}
	if b.step(Expel{Peer: "host2"}); !strings.Contains(b.fx.Ruled.Fault, fmt.Sprint(maxRulings)) || b.closed(1) != "" {
		t.Errorf("%+v", b.fx.Ruled)
	}
}

// A name that has long been unused is free for another key. A name in use is not.
func TestUnusedNamesExpire(t *testing.T) {
	b := newBench(t, testConfig(1))
	lives, gone := newRemote(2), newRemote(3)
	b.join(1, lives, "")
	b.join(2, gone, "")
	b.step(ConnDown{Conn: 2, Reason: "gone"})
	for range pinLife/day + 2 {
		b.now = b.now.Add(day)
		b.step(Tick{})
	}
	if b.m.pinned(lives.record.Name) != lives.record.Key || b.m.pinned(gone.record.Name) != (PublicKey{}) {
		t.Error("the name in use is forgotten, or the other is not")
	}
	if next := restarted(t, b, testConfig(1)); len(next.m.topo.pins) != 2 || len(next.m.topo.used) != 1 {
		t.Errorf("kept %d pins, %d uses", len(next.m.topo.pins), len(next.m.topo.used))
	}
}

func TestTooManyNames(t *testing.T) {
	cfg := testConfig(1)
	cfg.Pins = make(map[Name]PublicKey, maxPins)
	for i := range maxPins {
		cfg.Pins[Name{4, 1, byte(i), byte(i >> 8), 1}] = PublicKey{1}
	}
	b := newBench(t, cfg)
	b.join(1, newRemote(2), "")
	if !strings.Contains(b.closed(1), "names of peers are known here, which is the limit") {
		t.Errorf("closed: %q", b.closed(1))
	}
}
