package peer

import (
	"testing"
	"time"

	"weave.example/weave/peer/wire"
)

func (b *bench) messagesTo(c ConnID) int { return len(sent[*wire.Control_SubsystemMessage](b.fx, c)) }

func TestResendAfterCut(t *testing.T) {
	b, r := newBench(t, testConfig(1)), newRemote(2)
	b.join(1, r, "")
	b.step(SendMessage{Data: []byte("old")})
	b.run(resendFor)
	b.step(SendMessage{Data: []byte("swallowed")})
	b.run(13 * time.Second)
	b.step(ConnDown{Conn: 1, Reason: "timeout"})
	if b.join(2, r, ""); b.messagesTo(2) != 1 {
		t.Errorf("%d messages are sent again, want 1", b.messagesTo(2))
	}
	b.step(ConnDown{Conn: 2, Reason: "reset"})
	r.record.Incarnation++
	r.record.Version++
	if b.join(3, r, ""); b.messagesTo(3) != 0 {
		t.Error("a new run gets messages from before its time")
	}
	for range 3 * resendCount {
		b.step(SendMessage{Data: make([]byte, 64<<10)})
	}
	if b.m.messages.bytes > resendBytes {
		t.Errorf("%d bytes are kept", b.m.messages.bytes)
	}
}

func TestResendAround(t *testing.T) {
	b, from, to := newBench(t, testConfig(1)), newRemote(2), newRemote(3)
	b.join(1, from, "")
	b.join(2, to, "")
	b.step(Received{Conn: 1, Message: from.publish(1, 3)})
	if b.step(Received{Conn: 1, Message: from.message(1, Name{}, "x")}); b.messagesTo(2) != 0 {
		t.Error("passed on to a neighbour of its sender")
	}
	b.run(13 * time.Second)
	for _, want := range []int{1, 0} {
		if b.step(Received{Conn: 1, Message: from.publish(1)}); b.messagesTo(2) != want {
			t.Errorf("%d messages are passed on, want %d", b.messagesTo(2), want)
		}
	}
}
