package control

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

// awaitParked waits until a connection is parked.
func awaitParked(t *testing.T, c *Conn) {
	t.Helper()
	rests := func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.parked
	}
	for until := time.Now().Add(testTimeout); !rests(); runtime.Gosched() {
		if time.Now().After(until) {
			t.Fatalf("a quiet connection does not rest within %v", testTimeout)
		}
	}
}

// readers returns the goroutines that are reading from a connection.
func readers() int {
	var b bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&b, 2)
	return strings.Count(b.String(), "(*Conn).read(")
}

// An idle connection has no goroutine and no buffers, yet handles everything that an active one does: a message, a second one, a partial
// one, and the end of the stream.
func TestQuietConnectionsRest(t *testing.T) {
	a, b := start(t, Config{Private: key("a")}), start(t, Config{Private: key("b")})
	ca, cb := join(a, b)
	for i := range uint64(3) {
		awaitParked(t, ca)
		awaitParked(t, cb)
		for until := time.Now().Add(testTimeout); readers() > 0; runtime.Gosched() {
			if time.Now().After(until) {
				t.Fatalf("%d goroutines wait for connections that rest", readers())
			}
		}
		for _, c := range []*Conn{ca, cb} {
			c.mu.Lock()
			if c.parked && (c.ahead != nil || c.in.buf != nil) {
				t.Error("a connection that rests holds a buffer")
			}
			c.mu.Unlock()
		}
		ca.Send(hello(2 * i))
		ca.Send(hello(2*i + 1))
		for want := 2 * i; want < 2*i+2; want++ {
			if got := await[Message](b).Message.GetHello().GetTiebreak(); got != want {
				t.Fatalf("message %d came as %d", want, got)
			}
		}
	}
	awaitParked(t, ca)
	awaitParked(t, cb)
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
func TestRestEnds(t *testing.T) {
	b := start(t, Config{Private: key("b"), Limits: Limits{Heartbeat: time.Hour, Idle: 500 * time.Millisecond}})
	p := rawDial(t, b, "slow")
	c := await[Up](b).Conn
	awaitParked(t, c)
	known, err := proto.Marshal(hello(7))
	if err != nil {
		t.Fatal(err)
	}
	frame, err := p.out.seal(nil, known)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = p.Write(frame[:1])
	for until := time.Now().Add(testTimeout); readers() == 0; runtime.Gosched() {
		if time.Now().After(until) {
			t.Fatal("nobody reads the rest of a frame")
		}
	}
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

// Messages of data sessions keep their order whether the reader lingers or not.
func TestRestAndData(t *testing.T) {
	got := make(chan []byte, 100)
	a := start(t, Config{Private: key("a")})
	b := start(t, Config{Private: key("b"), Data: func(d Data) { got <- d.Message }})
	ca, cb := join(a, b)
	awaitParked(t, cb)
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
	awaitParked(t, cb)
}

// If epoll fails, each connection gets its own goroutine and heartbeats continue.
func TestRestNotToBeHad(t *testing.T) {
	limits := Limits{Heartbeat: 50 * time.Millisecond, Idle: 500 * time.Millisecond}
	a, b := start(t, Config{Private: key("a"), Limits: limits}), start(t, Config{Private: key("b"), Limits: limits})
	ca, cb := join(a, b)
	awaitParked(t, ca)
	awaitParked(t, cb)
	_ = a.poller.epoll.Close()
	for until := time.Now().Add(testTimeout); readers() == 0; runtime.Gosched() {
		if time.Now().After(until) {
			t.Fatal("nobody reads")
		}
	}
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
