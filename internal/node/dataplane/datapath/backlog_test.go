package datapath

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
	"weave.example/weave/stack/filter"
)

// sharedQueue is a worker that switches from a container with one queue to another container.
type sharedQueue struct {
	*testing.T
	*Worker
	port             *LocalPort
	sender, receiver *PipeEnd
}

// The UDP ports of two flows.
const bulkFlow, lightFlow = 1, 2

func newSharedQueue(t *testing.T) *sharedQueue {
	dp := NewDataplane(stack.NewSwitch(stack.Config{}), session.NewClock(time.Now()))
	dp.Sockets = []SocketPair{{}}
	add := func() (*LocalPort, *PipeEnd) {
		own, container, err := NewPipe()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = errors.Join(own.Close(), container.Close()) })
		p := &LocalPort{Queues: []TapQueue{own}, ReadAhead: true}
		dp.AddNext(p)
		return p, container
	}
	q := &sharedQueue{T: t}
	q.port, q.sender = add()
	_, q.receiver = add()
	workers, err := NewWorkers(dp, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	q.Worker = workers[0]
	return q
}

// send queues numbered datagrams of a flow.
func (q *sharedQueue) send(flow uint16, count, size int) {
	for i := range count {
		packet := make([]byte, wire.VnetLen+size)
		frame := packet[wire.VnetLen:]
		copy(frame, []byte{2, 0, 0, 0, 0, 2, 2, 0, 0, 0, 0, 1, 8, 0, 0x45, 23: 17, 26: 10, 0, 0, 1, 10, 0, 0, 2})
		binary.BigEndian.PutUint16(frame[34:], flow)
		binary.BigEndian.PutUint16(frame[42:], uint16(i))
		if err := q.sender.WriteV([][]byte{packet}); err != nil {
			q.Fatal(err)
		}
	}
}

// step takes one turn, and returns the number of bytes moved.
func (q *sharedQueue) step() int {
	n, err := q.Turn()
	if err != nil {
		q.Fatal(err)
	}
	return n
}

// finish takes turns until nothing moves, and returns the flow of each packet that has arrived. The packets of a flow must be in order.
func (q *sharedQueue) finish() (flows []uint16) {
	for q.step() > 0 {
	}
	if q.up.waits() {
		q.Error("the worker cannot sleep")
	}
	next, buf := map[uint16]uint16{}, make([]byte, wire.MaxPacket)
	for n, _ := q.receiver.TryRead(buf); n > 0; n, _ = q.receiver.TryRead(buf) {
		flow, number := binary.BigEndian.Uint16(buf[wire.VnetLen+34:]), binary.BigEndian.Uint16(buf[wire.VnetLen+42:])
		if number != next[flow] {
			q.Fatalf("flow %d has packet %d in place of %d", flow, number, next[flow])
		}
		next[flow]++
		flows = append(flows, flow)
	}
	return flows
}

// Reading ahead begins when a light packet has waited behind a stream, and not for a stream alone.
func TestReadingAheadNeedsLightPackets(t *testing.T) {
	for light := range 2 {
		q := newSharedQueue(t)
		q.send(bulkFlow, 8, 60000)
		q.send(lightFlow, light, 100)
		q.finish()
		if begun := q.port.backlog.until > 0; begun != (light > 0) || begun != (q.up.spares.memory != nil) {
			t.Errorf("with %d light packets, reading ahead has begun: %v, with %d bytes of buffers", light, begun, len(q.up.spares.memory))
		}
	}
}

// A light packet overtakes a stream in their common queue. The stream loses nothing, even if it exceeds the worker's buffers.
func TestLightPacketsOvertake(t *testing.T) {
	for _, c := range []struct{ count, size, overtaken int }{{60, 60000, 30}, {4 * aheadPackets, 1400, aheadPackets / 2}} {
		q := newSharedQueue(t)
		q.port.backlog.until = time.Hour
		q.send(bulkFlow, c.count, c.size)
		q.send(lightFlow, 1, 100)
		flows := q.finish()
		if at := slices.Index(flows, lightFlow); len(flows) != c.count+1 || at < 0 || c.count-at < c.overtaken {
			t.Errorf("%+v: %d packets have arrived, the light one at %d", c, len(flows), at)
		}
	}
}

// A light packet does not wait for a turn of the backlog. Light packets alone do not keep the worker reading ahead.
func TestLightPacketsGoFirst(t *testing.T) {
	const count, size = 8, burstBytes / 4
	q := newSharedQueue(t)
	q.port.backlog.until = time.Hour
	q.send(bulkFlow, count, size)
	before := q.step() / size
	q.send(lightFlow, 1, 100)
	if at := slices.Index(q.finish(), lightFlow); at != before {
		t.Errorf("the light packet has arrived after %d others; want %d", at, before)
	}
	q.port.backlog.until = time.Hour
	q.send(lightFlow, 1, 100)
	if q.finish(); q.port.backlog.until != time.Hour {
		t.Error("a light packet without a stream has changed the time of reading ahead")
	}
}

// Packets that have been read ahead keep the worker awake. They do not pass a later guard, and end with their port.
func TestBacklogFollowsItsPort(t *testing.T) {
	for name, change := range map[string]func(*sharedQueue){
		"guard":   func(q *sharedQueue) { q.port.Guard.Store(filter.NewGuard([6]byte{2, 5: 9}, []netip.Addr{})) },
		"removal": func(q *sharedQueue) { q.dp.RemoveLocal(q.port.Port) },
	} {
		const count, size = 8, burstBytes / 4
		q := newSharedQueue(t)
		q.port.backlog.until = time.Hour
		q.send(bulkFlow, count, size)
		before := q.step() / size
		if before == count || !q.up.waits() || q.Waiter.Emptied.Load() > 0 {
			t.Fatalf("%s: %d packets are forwarded, and no others wait", name, before)
		}
		change(q)
		if flows := q.finish(); len(flows) != before {
			t.Errorf("%s: %d packets have arrived; want %d", name, len(flows), before)
		}
	}
}
