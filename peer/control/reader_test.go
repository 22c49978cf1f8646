package control

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

// A connection delivers its messages in order, and then the end of the stream.
func TestReaderDelivers(t *testing.T) {
	a, b := start(t, Config{Private: key("a")}), start(t, Config{Private: key("b")})
	ca, cb := join(a, b)
	for i := range uint64(3) {
		ca.Send(hello(2 * i))
		ca.Send(hello(2*i + 1))
		for want := 2 * i; want < 2*i+2; want++ {
			if got := await[Message](b).Message.GetHello().GetTiebreak(); got != want {
				t.Fatalf("message %d came as %d", want, got)
			}
		}
	}
	ca.Close("enough")
	if d := await[Down](b); d.Conn != cb || !strings.Contains(d.Err.Error(), "enough") {
		t.Errorf("down: %v", d.Err)
	}
	if d := await[Down](a); d.Conn != ca {
		t.Errorf("down: %v", d.Err)
	}
}

// The reader waits for the rest of a partial frame. The end of the stream ends the connection, and so does silence, with or without a
// partial frame.
func TestReaderEnds(t *testing.T) {
	b := start(t, Config{Private: key("b"), Limits: Limits{Heartbeat: time.Hour, Idle: 500 * time.Millisecond}})
	p := rawDial(t, b, "slow")
	c := await[Up](b).Conn
	known, err := proto.Marshal(hello(7))
	if err != nil {
		t.Fatal(err)
	}
	frame, err := p.out.seal(nil, known)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = p.Write(frame[:1])
	_, _ = p.Write(frame[1:])
	if got := await[Message](b).Message.GetHello().GetTiebreak(); got != 7 {
		t.Fatalf("hello %d", got)
	}
	_ = p.Close()
	if d := await[Down](b); d.Conn != c {
		t.Errorf("down: %v", d.Err)
	}
	for _, sent := range []int{0, 1} {
		q := rawDial(t, b, "silent")
		_, _ = q.Write(frame[:sent])
		if c, d := await[Up](b).Conn, await[Down](b); d.Conn != c || !errors.Is(d.Err, os.ErrDeadlineExceeded) {
			t.Errorf("down after %d bytes: %v", sent, d.Err)
		}
	}
}

// Messages of data sessions keep their order, also between heartbeats.
func TestReaderKeepsDataInOrder(t *testing.T) {
	got := make(chan []byte, 100)
	a := start(t, Config{Private: key("a")})
	b := start(t, Config{Private: key("b"), Data: func(d Data) { got <- d.Message }})
	ca, _ := join(a, b)
	for i := range byte(50) {
		if !a.SendData(ca.ID(), []byte{i}) {
			t.Fatal("not sent")
		}
		if i%10 == 0 {
			ca.Send(&wire.Control{Kind: &wire.Control_Heartbeat{Heartbeat: &wire.Heartbeat{}}})
		}
		if m := <-got; len(m) != 1 || m[0] != i {
			t.Fatalf("message %d came as %v", i, m)
		}
	}
}

// Heartbeats keep a quiet connection up for longer than Limits.Idle.
func TestQuietConnectionStaysUp(t *testing.T) {
	limits := Limits{Heartbeat: 50 * time.Millisecond, Idle: 500 * time.Millisecond}
	a, b := start(t, Config{Private: key("a"), Limits: limits}), start(t, Config{Private: key("b"), Limits: limits})
	ca, cb := join(a, b)
	rawDial(t, b, "silent")
	await[Down](b) // took longer than Idle: the other connection has outlived it
	cb.Send(hello(1))
	ca.Send(hello(2))
	if m := await[Message](a); m.Message.GetHello().GetTiebreak() != 1 {
		t.Errorf("%v", m.Message)
	}
	if m := await[Message](b); m.Conn != cb || m.Message.GetHello().GetTiebreak() != 2 {
		t.Errorf("%v", m.Message)
	}
	if len(a.events)+len(b.events) > 0 {
		t.Error("more events than messages")
	}
}
