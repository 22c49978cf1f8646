package paths

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"weave.example/weave/peer"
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
