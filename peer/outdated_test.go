package peer

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

// outdatedRemote returns a host with all capabilities below capCurrent and CapNewcomer.
func outdatedRemote(b byte) *remote {
	r := newRemote(b)
	r.record.Capabilities = CapNewcomer - 1
	return r
}

// refusals returns the rows of "status connections" that name host2 as outdated.
func (b *bench) refusals() []ConnView {
	return slices.DeleteFunc(slices.Clone(b.view.Connections), func(c ConnView) bool {
		return !strings.Contains(c.Info(), "(host2) "+TextOutdated)
	})
}

// The bits are on the wire, and peers require them.
func TestAnnouncedCapabilities(t *testing.T) {
	for own, want := range map[Capability]Capability{0: 0x29f0, CapFast: 0x2bf2, CapNewcomer | CapStopping: 0xadf0} {
		cfg := testConfig(1)
		cfg.Capabilities = own
		if got := newBench(t, cfg).view.Self.Capabilities; got != want {
			t.Errorf("with %#x: announced %#x, want %#x", own, got, want)
		}
	}
}

// An outdated host is refused whichever end dials. The view, the log and the Goodbye give the cause and the remedy.
func TestOutdatedHostIsRefused(t *testing.T) {
	for _, dialled := range []string{"", "192.0.2.2:6783"} {
		b := newBench(t, testConfig(1))
		if dialled != "" {
			b.step(Connect{Targets: []string{dialled}})
		}
		b.join(1, outdatedRemote(2), dialled)
		if told := sent[*wire.Control_Goodbye](b.fx, 1); len(told) != 1 || !strings.HasSuffix(told[0].Goodbye.GetReason(), TextOutdated) {
			t.Errorf("dialled %q: sent %v, want a Goodbye with the remedy", dialled, told)
		}
		if !slices.ContainsFunc(b.fx.Events, func(e Event) bool { return strings.Contains(e.Text, "(host2) "+TextOutdated) }) {
			t.Errorf("dialled %q: logged %v, want the refusal", dialled, b.fx.Events)
		}
		b.run(200 * time.Millisecond)
		if rows := b.refusals(); len(rows) != 1 || rows[0].Address != "192.0.2.2:6783" || rows[0].Outbound != (dialled != "") {
			t.Errorf("dialled %q: got %+v, want one refusal", dialled, b.view.Connections)
		}
		if len(b.view.Peers) != 1 || len(b.view.Absent) > 0 {
			t.Errorf("dialled %q: got the peers %v and %v, want no trace of the host", dialled, b.view.Peers, b.view.Absent)
		}
	}
}

func TestRowOfOutdatedHostEnds(t *testing.T) {
	for why, end := range map[string]func(*bench){
		"it no longer dials": func(b *bench) { b.run(outdatedFor) },
		"it was upgraded":    func(b *bench) { b.join(2, newRemote(2), "") },
	} {
		b := newBench(t, testConfig(1))
		b.join(1, outdatedRemote(2), "")
		b.run(retryMax)
		if len(b.refusals()) != 1 {
			t.Fatalf("got %+v before the host's next attempt, want the refusal", b.view.Connections)
		}
		end(b)
		b.run(time.Second)
		if rows := b.refusals(); len(rows) > 0 {
			t.Errorf("%s: got %+v, want no refusal", why, rows)
		}
	}
}

// A visitor may announce nothing but that it is new and answers calls.
func TestVisitorIsNotOutdated(t *testing.T) {
	b := newBench(t, testConfig(1))
	visitor := newRemote(2)
	visitor.record.Nickname = ""
	visitor.record.Capabilities = CapNewcomer | 1<<7
	b.join(1, visitor, "")
	if why := b.closed(1); why != "" {
		t.Errorf("the visitor was refused: %s", why)
	}
}

// An outdated host behind a neighbour stays reachable, and only its allocator is heard.
func TestOutdatedHostBehindNeighbour(t *testing.T) {
	b := newBench(t, testConfig(1))
	outdated := outdatedRemote(2)
	between := newRemote(3)
	b.join(1, between, "")
	b.step(Received{Conn: 1, Message: between.publish(1, 2)})
	b.step(Received{Conn: 1, Message: outdated.publish(3)})
	b.run(time.Second)
	name := outdated.record.Name
	if p := b.view.Peer(name); p == nil || !p.Outdated {
		t.Fatalf("got %+v, want a reachable, outdated peer", p)
	}
	if _, listed := b.view.Incarnations()[name]; listed {
		t.Error("the outdated host counts as one that shares logs")
	}
	for channel := ChannelIPAM; channel <= ChannelRetired; channel++ {
		raw, err := proto.Marshal(&wire.Content{Channel: uint32(channel), From: name[:], Uid: outdated.record.Incarnation, Seq: uint64(channel)})
		if err != nil {
			t.Fatal(err)
		}
		message := &wire.SubsystemMessage{Content: raw, Signature: outdated.id.Sign(append([]byte(messagePrefix), raw...)), Hops: 2}
		fx := b.step(Received{Conn: 1, Message: &wire.Control{Kind: &wire.Control_SubsystemMessage{SubsystemMessage: message}}})
		if delivered := len(fx.Received) > 0; delivered != (channel == ChannelIPAM) {
			t.Errorf("channel %d: delivered is %v", channel, delivered)
		}
	}
}
