package dataplane

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"

	"weave.example/weave/peer"
	"weave.example/weave/peer/wire"
	"weave.example/weave/runtime/netlink/fastdp"
)

// jobOf returns a job that can be recognized by a peer name.
func jobOf(n byte) fastJob { return fastJob{then: fastThen{moved: []peer.Name{{n}}}} }

// Jobs are executed in order, and reaped in the same order.
func TestFastQueueOrder(t *testing.T) {
	q := newFastQueue()
	for n := range byte(3) {
		if !q.put(jobOf(n)) {
			t.Fatal("refused")
		}
	}
	var got []byte
	for j, ok := q.take(); ok; j, ok = q.take() {
		q.finish(j)
	}
	<-q.ready
	for _, then := range q.reap() {
		got = append(got, then.moved[0][0])
	}
	if !slices.Equal(got, []byte{0, 1, 2}) || len(q.reap()) != 0 {
		t.Errorf("heard of %v", got)
	}
}

// A long queue drops heartbeats, and nothing else.
func TestFastQueueStaleHeartbeats(t *testing.T) {
	q := newFastQueue()
	for range 2 * staleHeartbeats {
		j := jobOf(1)
		j.heartbeat = []byte("heartbeat")
		q.put(j)
	}
	jobs, heartbeats := 0, 0
	for j, ok := q.take(); ok; j, ok = q.take() {
		jobs++
		if j.heartbeat != nil {
			heartbeats++
		}
	}
	if jobs != 2*staleHeartbeats || heartbeats != staleHeartbeats {
		t.Errorf("%d jobs with %d beats", jobs, heartbeats)
	}
}

// settle returns exactly when the last job is done. At the end no job is lost, and none is accepted after the worker has stopped.
func TestFastQueueSettles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newFastQueue()
		q.settle() // there is nothing to wait for
		q.put(jobOf(1))
		quiet := make(chan struct{})
		go func() {
			q.settle()
			close(quiet)
		}()
		j, _ := q.take()
		synctest.Wait()
		select {
		case <-quiet:
			t.Error("quiet while a job is being done")
		default:
		}
		q.finish(j)
		if q.put(jobOf(2)); q.end() {
			t.Error("ended with a job")
		}
		f := &Fastdp{queue: q}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		f.work(ctx)
		<-quiet
		if got := len(q.reap()); got != 2 {
			t.Errorf("%d jobs done", got)
		}
		if q.put(jobOf(3)) {
			t.Error("a job was taken after the end")
		}
		q.settle()
	})
}

// Waiting jobs write only the latest lists and state, before any of their moves.
func TestFastQueueAdmitsOnce(t *testing.T) {
	q := newFastQueue()
	for n, save := range [][]byte{{0}, {1}, nil} {
		j := jobOf(byte(n))
		j.admit, j.save, j.allow = true, save, make([]netip.Addr, n)
		q.put(j)
	}
	if j, _ := q.take(); !j.admit || len(j.allow) != 2 || !slices.Equal(j.save, []byte{1}) {
		t.Errorf("the first job is %+v", j)
	}
	for range 2 {
		if j, _ := q.take(); !j.quick() || len(j.then.moved) != 1 {
			t.Errorf("a later job is %+v", j)
		}
	}
}

// A heartbeat does not wait for a worker that is behind. The report that a peer is off does.
func TestHeartbeatsPassTheQueue(t *testing.T) {
	f := &Fastdp{Kernel: &fastdp.Path{}, queue: newFastQueue(), fastMemory: newFastMemory()}
	f.queue.put(jobOf(1))
	f.perform(&SessionLoop{Fast: f}, peer.FastEffects{
		Heartbeat: &wire.FastNonce{}, Reports: []peer.FastSend{{Report: wire.FastReport{State: wire.FastOn}}, {Report: wire.FastReport{State: wire.FastOff}}},
	})
	if j := f.queue.jobs[1]; j.heartbeat != nil || len(j.then.reports) != 1 || j.then.reports[0].Report.State != wire.FastOff {
		t.Errorf("the worker got %+v", j)
	}
}
