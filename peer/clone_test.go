package peer

import (
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer/wire"
)

const cloneDay = 24 * 60 * 60

// The machine that had the state first is the original, unless it returns long after another has replaced it.
func TestWhoIsTheOriginal(t *testing.T) {
	run := func(settled, started, incarnation uint64) *Record {
		return &Record{Incarnation: incarnation, Tenure: Tenure{Settled: settled, Started: started}}
	}
	for what, c := range map[string]struct{ original, clone *Record }{
		"copied while it ran":              {run(1000, 5000, 2), run(9000, 9000, 1)},
		"both started after the copy":      {run(1000, 9500, 2), run(9000, 9000, 1)},
		"restarted while the clone ran":    {run(1000, 9000+cloneDay/2, 2), run(9000, 9000, 1)},
		"replaced, and back after a week":  {run(9000, 9000, 2), run(1000, 9000+7*cloneDay, 1)},
		"nothing but the start tells them": {run(1000, 5000, 2), run(1000, 6000, 1)},
		"nothing tells them":               {run(1000, 5000, 1), run(1000, 5000, 2)},
	} {
		if !older(c.original, c.clone) || older(c.clone, c.original) {
			t.Errorf("%s: %+v is not older than %+v, or not only", what, c.original, c.clone)
		}
	}
}

// cloned is a bench with a connected peer and a clone of that peer.
func cloned(t *testing.T) (b *bench, original, clone *remote) {
	b = newBench(t, testConfig(1))
	original, clone = newRemote(2), newRemote(2)
	original.record.Tenure = Tenure{Settled: 1000, Started: 2000}
	clone.record.Tenure = Tenure{Settled: 9000, Started: 9000}
	clone.record.Incarnation, clone.record.Addresses = 999, []string{"192.0.2.9:6783"}
	b.join(1, original, "")
	return b, original, clone
}

// shownTo returns the record that was sent on a connection that has not joined.
func (b *bench) shownTo(c ConnID) *wire.Control {
	for _, s := range b.all.Send {
		if s.Message.GetRecords() != nil && s.Conn == c {
			return s.Message
		}
	}
	return nil
}

func (b *bench) saidHello(c ConnID) bool {
	for _, s := range b.all.Send {
		if s.Conn == c && s.Message.GetHello() != nil {
			return true
		}
	}
	return false
}

// A connected, running peer is not replaced by its clone. The clone learns nothing from us except that it is a clone.
func TestCloneIsKeptOut(t *testing.T) {
	b, original, clone := cloned(t)
	b.join(2, clone, "")
	if len(b.view.Neighbours) != 1 || b.closed(1) != "" || b.closed(2) != "" {
		t.Fatal("decided before the older one could answer")
	}
	original.record.Tenure.Rival = clone.record.Incarnation
	b.step(Received{Conn: 1, Message: original.publish(5)})
	if n := b.view.Neighbours; len(n) != 1 || n[0].Conn != 1 || b.saidHello(2) {
		t.Fatalf("%+v", n)
	}
	shown := b.shownTo(2)
	if why := b.closed(2); shown == nil || !strings.Contains(why, "host2 (192.0.2.9) is a clone of host2") {
		t.Fatalf("%v, %q", shown, why)
	}
	// That record tells the clone that it is one.
	cfg := testConfig(2)
	cfg.Incarnation, cfg.Settled = clone.record.Incarnation, time.Unix(9000, 0)
	c := newBench(t, cfg)
	c.up(1, newRemote(1), "")
	c.step(Received{Conn: 1, Message: shown})
	if !strings.Contains(c.view.CloneOf, "is a clone of host2") {
		t.Errorf("%q", c.view.CloneOf)
	}
}

// Any message shows that a peer is running, even before it names its rival. A silent peer has restarted.
func TestCloneOfASlowPeer(t *testing.T) {
	for _, lives := range []bool{true, false} {
		b, _, clone := cloned(t)
		b.join(2, clone, "")
		b.run(contestTime * 3 / 4)
		if lives {
			b.step(Received{Conn: 1, Message: &wire.Control{Kind: &wire.Control_Heartbeat{}}})
		}
		b.run(contestTime / 2)
		want := ConnID(2)
		if lives {
			want = 1
		}
		if n := b.view.Neighbours; len(n) != 1 || n[0].Conn != want {
			t.Errorf("lives %v: %+v", lives, n)
		}
	}
}

// A peer that finds itself to be a clone leaves, stays out after a restart, and returns on Rejoin.
func TestCloneRemembersItself(t *testing.T) {
	cfg := testConfig(2)
	cfg.Settled = time.Unix(9000, 0)
	b := newBench(t, cfg)
	b.step(Connect{Targets: []string{"192.0.2.1"}})
	b.join(1, newRemote(1), "192.0.2.1:6783")
	original := newRemote(2)
	original.record.Incarnation, original.record.Version = 999, 50
	original.record.Tenure = Tenure{Settled: 1000, Started: 2000}
	b.step(Received{Conn: 1, Message: records(original.id.SignRecord(original.record))})
	if b.view.CloneOf != "" {
		t.Fatal("an ended run was taken for one that lives")
	}
	original.record.Version, original.record.Tenure.Rival = 60, cfg.Incarnation
	b.step(Received{Conn: 1, Message: records(original.id.SignRecord(original.record))})
	if b.view.CloneOf == "" || len(b.view.Neighbours) != 0 || b.closed(1) != b.view.CloneOf {
		t.Fatalf("%+v", b.view)
	}
	var saved Saved
	for _, s := range b.all.Save {
		if err := saved.Restore(s.Key, s.Value); err != nil {
			t.Fatal(err)
		}
	}
	cfg.Original, cfg.Incarnation = saved.Original, 1234
	again := newBench(t, cfg)
	again.step(Connect{Targets: []string{"192.0.2.1"}})
	again.run(time.Minute)
	if again.view.CloneOf != b.view.CloneOf || len(again.all.Dial) != 0 {
		t.Fatalf("%q, dialled %v", again.view.CloneOf, again.all.Dial)
	}
	again.step(Rejoin{})
	again.run(time.Second)
	if again.view.CloneOf != "" || again.dialled("192.0.2.1:6783") != 1 {
		t.Errorf("%q, dialled %v", again.view.CloneOf, again.all.Dial)
	}
}
