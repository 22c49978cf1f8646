package peer

import (
	"slices"
	"testing"
	"time"
)

// withTarget returns a bench whose only target has led to host2, which is dead. The bench has restarted since, and has met host3.
func withTarget(t *testing.T) (*bench, *remote) {
	b, dead := newBench(t, testConfig(1)), newRemote(2)
	b.step(Connect{Targets: []string{"db.example"}})
	b.join(1, dead, "db.example:6783")
	b = restarted(t, b, testConfig(1))
	b.step(Connect{Targets: []string{"db.example"}})
	b.join(1, newRemote(3), "192.0.2.3:6783")
	b.run(time.Second)
	if got := b.view.Absent; len(got) != 1 || got[0].Nickname != "host2" || got[0].Address != "192.0.2.2:6783" {
		t.Fatalf("absent: %+v", got)
	}
	return b, dead
}

func (b *bench) hasTargets(want ...string) {
	b.t.Helper()
	if !slices.Equal(b.view.Targets, want) {
		b.t.Errorf("targets %q, want %q", b.view.Targets, want)
	}
}

func TestForgetByNickname(t *testing.T) {
	b, _ := withTarget(t)
	b.step(Forget{Targets: []string{"host2"}})
	b.hasTargets()
}

// A removal drops the targets also if an expulsion of the same time has arrived first.
func TestRemovalDropsTargets(t *testing.T) {
	b, dead := withTarget(t)
	r := Ruling{Name: dead.record.Name, Refused: true, At: 1}
	b.step(Received{Conn: 1, Message: rulings(r.wire(dead.record.Key))})
	b.hasTargets("db.example")
	r.Exit = ExitRemoved
	b.step(Received{Conn: 1, Message: rulings(r.wire(dead.record.Key))})
	b.hasTargets("192.0.2.3")
	b.run(time.Second)
	if len(b.view.Absent) > 0 || !slices.Equal(b.view.Gone, []Name{dead.record.Name}) {
		t.Errorf("absent %v, gone %v", b.view.Absent, b.view.Gone)
	}
}

func TestReplacementKeepsTarget(t *testing.T) {
	b, dead := withTarget(t)
	b.join(2, newRemote(4), "db.example:6783")
	b.step(Remove{Key: dead.record.Key, Name: dead.record.Name})
	b.hasTargets("db.example")
}

func TestDepartedPeerMayReturn(t *testing.T) {
	b, r := newBench(t, testConfig(1)), newRemote(2)
	for i, c := range []struct {
		departs bool
		stays   time.Duration
		gone    int
	}{{true, time.Second, 1}, {false, time.Second, 0}, {true, 2 * departureTime, 0}} {
		b.join(ConnID(i+1), r, "")
		if c.departs {
			b.step(Departed{Peer: r.record.Name})
		}
		b.run(c.stays)
		b.step(ConnDown{Conn: ConnID(i + 1)})
		b.run(2 * time.Second)
		if again := restarted(t, b, testConfig(1)); len(b.view.Gone) != c.gone || len(again.view.Gone) != c.gone {
			t.Errorf("%+v: gone %v, and after a restart %v", c, b.view.Gone, again.view.Gone)
		}
	}
}

func TestHostsThatLeftMakeRoom(t *testing.T) {
	b, dead := withTarget(t)
	for i := range maxRulings {
		b.m.topo.rulings[PublicKey{byte(i), byte(i >> 8), 1}] = Ruling{Name: Name{6, 5: 1}, Refused: true, At: uint64(i), Exit: ExitLeft}
	}
	if fx := b.step(Remove{Key: dead.record.Key, Name: dead.record.Name}); fx.Ruled.Fault != "" || len(b.m.topo.rulings) != maxRulings {
		t.Errorf("%q, with %d rulings", fx.Ruled.Fault, len(b.m.topo.rulings))
	}
}

func FuzzReadContact(f *testing.F) {
	key, golden := testIdentity(2).PublicKey().String(), []byte("02:00:00:00:00:02\ntrue\nhost2\n192.0.2.2:6783\n192.0.2.2:6783 db:6783")
	if c, ok := readContact(key, golden); !ok || !c.Gone || c.Nickname != "host2" || len(c.leads) != 2 {
		f.Fatalf("got %+v", c)
	}
	f.Add(key, golden)
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		if c, ok := readContact(key, value); ok {
			var m Mesh
			m.saveContact(&c)
			if again, ok := readContact(key, m.fx.Save[0].Value); !ok || again.Nickname != c.Nickname || !slices.Equal(again.leads, c.leads) {
				t.Errorf("%+v returns as %+v", c, again)
			}
		}
	})
}
