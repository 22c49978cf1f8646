package dataplane

import (
	"testing"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/tun/tuntest"
)

// watched is a local port's queue that counts its reads.
type watched struct {
	*tuntest.End
	looks int
}

func (c *watched) TryRead(buf []byte) (int, error) {
	c.looks++
	return c.End.TryRead(buf)
}

// A long-idle device is read only after the kernel reports it ready, which is checked in one turn out of four. The other turns do not
// report the local ports as empty.
func TestQuietDevices(t *testing.T) {
	busyUser, busy := tuntest.Pipe(16)
	quietUser, end := tuntest.Pipe(16)
	s, still := newSide(t, busy), &watched{End: end}
	s.dp.AddLocal(&datapath.LocalPort{Port: datapath.TapPort + 1, Queues: []datapath.TapQueue{still}})
	workers, err := datapath.NewWorkers(s.dp, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	l := workers[0]
	turns := func(n int) (looks int, emptied uint64) {
		looks, emptied = still.looks, l.Waiter.Emptied.Load()
		for range n {
			if err := busyUser.WriteFrame(frame(0xff, 1, make([]byte, 46))); err != nil {
				t.Fatal(err)
			}
			if _, err := l.Turn(); err != nil {
				t.Fatal(err)
			}
		}
		return still.looks - looks, l.Waiter.Emptied.Load() - emptied
	}
	if looks, emptied := turns(datapath.QuietAfter); looks != datapath.QuietAfter || emptied != datapath.QuietAfter {
		t.Errorf("in the first %d turns %d looks, %d without anything left", datapath.QuietAfter, looks, emptied)
	}
	if looks, emptied := turns(10 * datapath.QuietEvery); looks != 0 || emptied != 10 {
		t.Errorf("in %d turns with nothing %d looks, %d without anything left", 10*datapath.QuietEvery, looks, emptied)
	}
	if err := quietUser.WriteFrame(frame(0xff, 2, make([]byte, 46))); err != nil {
		t.Fatal(err)
	}
	turns(datapath.QuietEvery) // it is found in one of them
	if looks, _ := turns(datapath.QuietEvery); looks != datapath.QuietEvery {
		t.Errorf("after a frame %d looks in %d turns", looks, datapath.QuietEvery)
	}
}
