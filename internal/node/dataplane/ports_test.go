package dataplane

import (
	"bytes"
	"testing"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer/wire"
	"weave.example/weave/tun/tuntest"
)

// Frames between two local ports need no peer, and super-frames pass unchanged. A port that is added later is served, a removed one is not,
// and a pipe that closes is reported.
func TestLocalPorts(t *testing.T) {
	first, tapFirst := tuntest.Pipe(64)
	s := newSide(t, tapFirst)
	s.run(t)
	second, tapSecond := tuntest.Pipe(64)
	s.dp.AddLocal(&datapath.LocalPort{Port: 7, Queues: []datapath.TapQueue{tapSecond}})

	small := append(make([]byte, wire.VnetLen), frame(0xff, 1, []byte("hello"))...)
	passes(t, first, second, small)
	answer := append(make([]byte, wire.VnetLen), frame(1, 2, []byte("answer"))...)
	passes(t, second, first, answer)
	passes(t, first, second, superFrame(60000, 1))

	if err := tapSecond.Close(); err != nil {
		t.Fatal(err)
	}
	select {
	case p := <-s.dp.Gone:
		if p != 7 {
			t.Errorf("port %d went", p)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("a port that closed was not noticed")
	}
	s.dp.RemoveLocal(7)
	third, tapThird := tuntest.Pipe(64)
	s.dp.AddLocal(&datapath.LocalPort{Port: 7, Queues: []datapath.TapQueue{tapThird}})
	passes(t, first, third, small)
}

// A container announces its addresses before its TAP becomes a port. That frame is not lost.
func TestFrameBeforeItsPort(t *testing.T) {
	first, tapFirst := tuntest.Pipe(64)
	s := newSide(t, tapFirst)
	s.run(t)
	announcement := append(make([]byte, wire.VnetLen), frame(0xff, 2, []byte("here"))...)
	for port := datapath.TapPort + 1; port < 200; port++ {
		container, tap := tuntest.Pipe(64)
		if err := container.WriteV([][]byte{announcement}); err != nil {
			t.Fatal(err)
		}
		s.dp.AddLocal(&datapath.LocalPort{Port: port, Queues: []datapath.TapQueue{tap}})
		if got := read(t, first); !bytes.Equal(got, announcement) {
			t.Fatalf("port %d: %x", port, got)
		}
	}
}

// passes sends a packet into one end and takes it out of the other.
func passes(t *testing.T, from, to *tuntest.End, packet []byte) {
	t.Helper()
	if err := from.WriteV([][]byte{packet}); err != nil {
		t.Fatal(err)
	}
	if got := read(t, to); !bytes.Equal(got, packet) {
		t.Fatalf("%d bytes became %d others", len(packet), len(got))
	}
}
