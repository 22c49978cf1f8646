package peer

import (
	"testing"
	"time"

	"weave.example/weave/peer/wire"
)

const testTimeout = 5 * time.Minute

// withEphemeral returns a mesh with a lasting neighbour on connection 1, and an ephemeral one on connection 2.
func withEphemeral(t *testing.T) (*bench, *remote) {
	b := newBench(t, testConfig(1))
	r := newRemote(2)
	r.record.Ephemeral = testTimeout
	r.record.Addresses = []string{r.addr().String()}
	b.join(1, newRemote(3), "192.0.2.3:6783")
	b.join(2, r, "")
	b.counts(0, 0)
	return b, r
}

// knowsNothingOf checks the memory and the saved state.
func (b *bench) knowsNothingOf(r *remote) {
	b.t.Helper()
	for _, m := range []*Mesh{b.m, restarted(b.t, b, testConfig(1)).m} {
		_, pinned := m.topo.pins[r.record.Name]
		if pinned || m.topo.contacts[r.record.Key] != nil || m.topo.ruled(r.record.Key) {
			b.t.Fatalf("pins %v, contacts %v, rulings %v", m.topo.pins, m.topo.contacts, m.topo.rulings)
		}
	}
}

func (r *remote) farewell() *wire.Control {
	return rulings(Ruling{Name: r.record.Name, Refused: true, At: farewellAt, Exit: ExitLeft}.wire(r.record.Key))
}

func TestEphemeralPeerExpiresAndReturns(t *testing.T) {
	b, r := withEphemeral(t)
	b.step(ConnDown{Conn: 2})
	b.run(testTimeout - 3*time.Second)
	b.counts(0, 0)
	if len(b.all.Dial)+len(b.view.Lost)+len(b.view.Scope.Excluded) > 0 || b.view.Counters.Terminations > 0 {
		t.Errorf("dials %v, view %+v", b.all.Dial, b.view)
	}
	b.counts(1, 1)
	b.knowsNothingOf(r)
	if !b.view.Scope.Excludes(r.record.Name) {
		t.Error("it keeps the kernel path")
	}
	b.join(3, r, "")
	b.counts(0, 0)
	if b.view.Peer(r.record.Name) == nil || b.view.Scope.Excludes(r.record.Name) {
		t.Error("it cannot return")
	}
}

func TestEphemeralMarkSurvivesRestart(t *testing.T) {
	b, r := withEphemeral(t)
	b = restarted(t, b, testConfig(1))
	b.run(testTimeout / 10)
	b.counts(0, 0)
	if !b.view.Scope.Excludes(r.record.Name) {
		t.Error("it keeps the kernel path")
	}
	b.run(testTimeout * 9 / 10)
	b.counts(1, 1)
	b.run(expiredFor)
	b.counts(0, 0)
}

func TestEphemeralPeerBecomesLasting(t *testing.T) {
	b, r := withEphemeral(t)
	b.step(ConnDown{Conn: 2})
	r.record.Ephemeral = 0
	r.record.Incarnation++
	r.record.Version++
	b.join(3, r, "")
	b = restarted(t, b, testConfig(1))
	b.run(2 * testTimeout)
	if len(b.view.Absent) != 2 {
		t.Errorf("absent: %+v", b.view.Absent)
	}
}

func TestFarewellIsPassedOnButNotStored(t *testing.T) {
	b, r := withEphemeral(t)
	b.step(Reset{Peer: r.record.Name})
	b.step(Received{Conn: 1, Message: rulings(Ruling{Name: r.record.Name, At: 1, Exit: ExitReset}.wire(r.record.Key))})
	b.step(Received{Conn: 2, Message: r.farewell()})
	b.step(Received{Conn: 1, Message: r.publish(3)}) // it was on its way
	b.counts(1, 1)
	b.knowsNothingOf(r)
	b.run(expiredFor)
	b.join(3, newRemote(4), "")
	b.step(Received{Conn: 1, Message: r.farewell()}) // a neighbour repeats it
	b.counts(0, 0)
	b.knowsNothingOf(r)
	sent := 0
	for _, s := range b.all.Send {
		sent += len(s.Message.GetRulings().GetRulings())
	}
	if sent != 1 {
		t.Errorf("%d rulings were sent", sent)
	}
}

func TestRemovedEphemeralPeerStaysRefused(t *testing.T) {
	for _, in := range []Input{Expel{Peer: "host2"}, Remove{Key: testIdentity(2).PublicKey(), Name: Name{2, 5: 2}}} {
		b, r := withEphemeral(t)
		b.step(in)
		b.step(Received{Conn: 1, Message: r.farewell()})
		b.run(2 * testTimeout)
		b.join(3, r, "")
		if b.closed(3) == "" {
			t.Errorf("it is back after %T", in)
		}
	}
}

func TestEphemeralPeerIsNoLastingTarget(t *testing.T) {
	b, _ := withEphemeral(t)
	b.step(Connect{Targets: []string{"192.0.2.3"}})
	b.step(Remove{Key: testIdentity(3).PublicKey(), Name: Name{2, 5: 3}})
	b.hasTargets()
	b.step(ConnDown{Conn: 2})
	b.run(2 * testTimeout)
	if !b.saved().HadPeer {
		t.Error("the host would start as a newcomer")
	}

	b, _ = withEphemeral(t)
	b.step(Connect{Targets: []string{"192.0.2.2"}})
	b.step(ConnDown{Conn: 1})
	b.step(ConnDown{Conn: 2})
	b.run(2 * testTimeout)
	b.hasTargets("192.0.2.3:6783")
}

func TestOnlyVisitsOfStrangersExpire(t *testing.T) {
	b, member := withTarget(t)
	stranger := newRemote(4)
	for _, r := range []*remote{member, stranger} {
		r.record.Nickname = ""
		r.record.Capabilities = CapNewcomer
		b.join(2, r, "")
		b.step(ConnDown{Conn: 2})
	}
	again := restarted(t, b, testConfig(1))
	for _, one := range []*bench{b, again} {
		one.run(visitTimeout)
		one.counts(0, 0)
		one.knowsNothingOf(stranger)
	}
	if got := b.view.Absent; len(got) != 1 || got[0].Nickname != "host2" {
		t.Errorf("absent: %+v", got)
	}
}

// A newcomer becomes a member when it enters. If it vanishes before that, nobody dials it or lists it by name.
func TestNewcomerIsMemberOnceEntered(t *testing.T) {
	for _, enters := range []bool{false, true} {
		b := newBench(t, testConfig(1))
		r := newRemote(2)
		r.record.Capabilities = CapNewcomer
		r.record.Addresses = []string{r.addr().String()}
		b.join(1, r, "")
		if enters {
			r.record.Capabilities = capsRequired
			b.step(Received{Conn: 1, Message: r.publish(1)})
		}
		b.step(ConnDown{Conn: 1})
		b.run(visitTimeout / 2)
		saved := b.saved()
		for what, got := range map[string]bool{
			"dialled":  len(b.all.Dial) > 0,
			"booked":   len(saved.Addresses) > 0,
			"named":    b.view.Absent[0].Nickname != "",
			"a member": len(saved.Members()) > 0,
		} {
			if got != enters {
				t.Errorf("entered: %v, %s: %v", enters, what, got)
			}
		}
	}
}
