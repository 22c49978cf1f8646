package peer

import (
	"fmt"
	"testing"
	"time"
)

// meetRack joins the bench to a neighbour that is connected to the hosts from first to last, and returns those. Each has a second address.
func meetRack(b *bench, first, last byte) (rack []*remote) {
	hub := newRemote(100)
	b.join(100, hub, "")
	links := []byte{b.m.cfg.Name[5]}
	for i := first; i <= last; i++ {
		r := newRemote(i)
		r.record.Addresses = []string{secondAddress(r)}
		b.step(Received{Conn: 100, Message: r.publish(100)})
		links = append(links, i)
		rack = append(rack, r)
	}
	b.step(Received{Conn: 100, Message: hub.publish(links...)})
	return rack
}

func secondAddress(r *remote) string { return fmt.Sprintf("[2001:db8::%d]:6783", r.record.Name[5]) }

// runAnswered is like run, but each dial has its TCP connection at once.
func (b *bench) runAnswered(d time.Duration) {
	for end := b.now.Add(d); b.now.Before(end); b.run(10 * time.Millisecond) {
		for _, dial := range b.all.Dial {
			b.step(DialAnswered(dial))
		}
	}
}

// lagBy lets an inbound connection take d for its Hello.
func (b *bench) lagBy(d time.Duration) {
	slow := newRemote(99)
	b.up(99, slow, "")
	b.run(d)
	b.step(Received{Conn: 99, Message: slow.hello(0)})
}

func TestFewDialsAreUnderWay(t *testing.T) {
	b := newBench(t, testConfig(1))
	rack := meetRack(b, 2, 21)
	b.runAnswered(2 * time.Second)
	if len(b.all.Dial) != maxUnderWay {
		t.Fatalf("dialled %v", b.all.Dial)
	}
	for _, r := range rack {
		if address := r.addr().String(); address == b.all.Dial[0].Address {
			b.join(1, r, address)
		}
	}
	if len(b.all.Dial) != maxUnderWay+1 {
		t.Fatalf("after one has joined: dialled %v", b.all.Dial)
	}
	b.runAnswered(20 * time.Second) // stalled peers lose their places
	for _, r := range rack {
		if b.dialled(r.addr().String())+b.dialled(secondAddress(r)) != 1 {
			t.Errorf("%s was not dialled exactly once: %v", r.record.Nickname, b.all.Dial)
		}
	}
}

func TestDeadAddressesHoldUpLittle(t *testing.T) {
	b := newBench(t, testConfig(1))
	rack := meetRack(b, 2, 21)
	b.run(3 * time.Second)
	if len(b.all.Dial) != 2*len(rack) {
		t.Errorf("dialled %d of %d addresses", len(b.all.Dial), 2*len(rack))
	}
}

func TestNextAddressFollowsAFailedHandshake(t *testing.T) {
	b := newBench(t, testConfig(1))
	r := meetRack(b, 2, 2)[0]
	b.runAnswered(5 * time.Second)
	b.step(DialFailed{Address: r.addr().String(), Reason: "no weave handshake"})
	if len(b.all.Dial) != 2 || b.all.Dial[1].Address != secondAddress(r) {
		t.Errorf("dialled %v", b.all.Dial)
	}
}

func TestGreetingPeerIsNotDialled(t *testing.T) {
	b := newBench(t, testConfig(1))
	b.up(1, newRemote(2), "")
	meetRack(b, 2, 2)
	b.run(greetingTimeout - time.Second)
	if len(b.all.Dial) > 0 {
		t.Errorf("dialled %v", b.all.Dial)
	}
	b.run(time.Second)
	if len(b.all.Dial) == 0 {
		t.Error("the peer is not dialled after its greeting has failed")
	}
}

func TestTargetsNeedNoPlace(t *testing.T) {
	b := newBench(t, testConfig(1))
	var targets []string
	for i := range 3 * maxUnderWay {
		targets = append(targets, fmt.Sprintf("192.0.2.%d", i+2))
	}
	if fx := b.step(Connect{Targets: targets}); len(fx.Dial) != len(targets) {
		t.Errorf("dialled %v", fx.Dial)
	}
}

func TestLagStretchesPoliteness(t *testing.T) {
	b := newBench(t, testConfig(50))
	b.lagBy(2 * time.Second)
	meetRack(b, 2, 2)
	b.run(3 * politeDelay)
	if len(b.all.Dial) > 0 {
		t.Errorf("dialled %v", b.all.Dial)
	}
	b.run(6 * politeDelay)
	if len(b.all.Dial) == 0 {
		t.Error("the peer is not dialled")
	}
}

// Where a connection takes many seconds, the next sample of the lag is as far away.
func TestLongLagLasts(t *testing.T) {
	b := newBench(t, testConfig(50))
	b.lagBy(lagMax)
	meetRack(b, 2, 2)
	b.run(3 * lagMax)
	if len(b.all.Dial) > 0 {
		t.Errorf("dialled %v", b.all.Dial)
	}
	b.run(2 * lagMax)
	if len(b.all.Dial) == 0 {
		t.Error("the peer is not dialled")
	}
}

func TestLagStretchesGreetings(t *testing.T) {
	b := newBench(t, testConfig(1))
	b.lagBy(5 * time.Second)
	b.up(1, newRemote(2), "")
	b.run(29 * time.Second)
	if b.closed(1) != "" {
		t.Errorf("closed early: %q", b.closed(1))
	}
	b.run(time.Second)
	if b.closed(1) != "no hello within 30s" {
		t.Errorf("silent: %q", b.closed(1))
	}
}
