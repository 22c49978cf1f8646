package datapath

import (
	"testing"

	"weave.example/weave/stack"
)

// A conversation above the limit is bulk until it has been calm for loadCalm. Others stay light.
func TestLoads(t *testing.T) {
	var l loads
	const stream, question = 7, 8
	now := uint32(5000)
	for _, c := range []struct {
		name         string
		flow         uint32
		pause, bytes int // before each packet, milliseconds; its size
		packets      int
		bulk         bool // the last one
	}{
		{"questions and answers", question, 0, 130, 100, false},
		{"calls", question, 1, 1200, 1000, false},
		{"a page", question, 100, 30_000, 10, false},
		{"a stream begins", stream, 0, 14_000, 2, false},
		{"a stream", stream, 0, 64_000, 1, true},
		{"its acknowledgements", stream, 1, 66, 100, true},
		{"somebody else", question, 0, 130, 1, false},
		{"a little more of the stream", stream, loadCalm / 2, 66, 1, true},
		{"after a while", stream, loadCalm, 66, 1, false},
		{"datagrams", stream, 0, 1200, 100, true},
		{"many of them", stream, 1, 6000, 1000, true},
	} {
		bulk := false
		for range c.packets {
			now += uint32(c.pause)
			bulk = l.add(c.flow, c.bytes, now)
		}
		if bulk != c.bulk {
			t.Errorf("%s: bulk %v, want %v", c.name, bulk, c.bulk)
		}
	}
}

// written counts packets.
type written struct {
	TapQueue
	packets int
}

func (w *written) WriteV([][]byte) error {
	w.packets++
	return nil
}

// A flow is written to the queue from which its replies should be read. Light flows use the second half of the queues.
func TestWritesTellTheKernelWhoIsLight(t *testing.T) {
	dp := NewDataplane(stack.NewSwitch(stack.Config{}), nil)
	dp.Millis.Store(1000)
	queues := make([]*written, 4)
	to := &LocalPort{}
	for i := range queues {
		queues[i] = &written{}
		to.Queues = append(to.Queues, queues[i])
	}
	write := func(flow byte, size int) (at int) {
		frame := make([]byte, size)
		frame[12], frame[14], frame[23], frame[33] = 8, 0x45, 6, flow
		before := make([]int, len(queues))
		for i, q := range queues {
			before[i] = q.packets
		}
		dp.write(to, frame, size, [][]byte{frame})
		for i, q := range queues {
			if q.packets != before[i] {
				return i
			}
		}
		t.Fatal("nothing was written")
		return 0
	}
	used := map[int]bool{}
	for flow := range byte(50) {
		light := write(flow, 100)
		bulk := write(flow, 60_000)
		if light != bulk+2 || write(flow, 100) != bulk {
			t.Fatalf("flow %d: queue %d, then %d", flow, light, bulk)
		}
		used[light], used[bulk] = true, true
	}
	if len(used) != 4 {
		t.Errorf("of 4 queues %d are used", len(used))
	}
}
