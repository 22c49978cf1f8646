package dataplane

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/stack"
)

// fastJob holds changes that may block on a disk sync or a kernel lock. They are made in the order of the fields.
type fastJob struct {
	save              []byte // state to store, or nil
	admit             bool   // allow and heartbeats have changed
	allow, heartbeats []netip.Addr
	moves             []fastMove
	share             *fastShare
	repeat            bool   // the changes that have failed
	heartbeat         []byte // payload to send, or nil
	knocks            []peer.FastKnock
	learn             *fastStation
	inspect           bool
	then              fastThen
}

// fastMove is a move with its peer. p is nil if the peer is unknown.
type fastMove struct {
	peer.FastMove
	p *peerState
}

// fastStation is a MAC address behind a peer's address.
type fastStation struct {
	mac     stack.MAC
	segment stack.SegmentID
	at      netip.Addr
}

// fastThen is the session loop's work after a job. Reports of a change and the removal of encryption must not come earlier.
type fastThen struct {
	lower         []netip.Addr
	opened, moved []peer.Name
	reports       []peer.FastSend
	inspected     *peer.FastInspected // set by the worker
}

func (j *fastJob) empty() bool { return j.quick() && j.heartbeat == nil && j.then.empty() }

// quick reports whether the job has nothing that blocks, as with heartbeats and most reports.
func (j *fastJob) quick() bool {
	return j.save == nil && !j.admit && len(j.moves)+len(j.knocks) == 0 && j.share == nil && j.learn == nil && !j.inspect && !j.repeat
}

func (t *fastThen) empty() bool {
	return len(t.lower)+len(t.opened)+len(t.moved)+len(t.reports) == 0 && t.inspected == nil
}

// staleHeartbeats is the queue length from which heartbeats are dropped. A late heartbeat proves nothing.
const staleHeartbeats = 8

// fastQueue passes jobs from the session loop to the worker and back, in order. It is safe for concurrent use.
//
//	session loop ── put ──► jobs ──► take · Fastdp.do · finish ──► done ── reap ──► session loop
type fastQueue struct {
	wake  chan struct{} // signals new jobs
	ready chan struct{} // signals finished jobs

	mu    sync.Mutex
	idle  sync.Cond // signals that no job is queued or running
	jobs  []fastJob
	done  []fastThen
	busy  bool
	ended bool
}

func newFastQueue() *fastQueue {
	q := &fastQueue{wake: make(chan struct{}, 1), ready: make(chan struct{}, 1)}
	q.idle.L = &q.mu
	return q
}

// put adds a job. It reports false if the worker has ended. The state to save and the lists of addresses replace those of a waiting job,
// so that a host with many new peers writes them only a few times.
func (q *fastQueue) put(j fastJob) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended {
		return false
	}
	if len(q.jobs) >= staleHeartbeats {
		j.heartbeat, j.knocks = nil, nil
	}
	if i := slices.IndexFunc(q.jobs, func(o fastJob) bool { return o.admit }); i >= 0 && j.admit {
		first := &q.jobs[i]
		first.allow, first.heartbeats = j.allow, j.heartbeats
		if j.save != nil {
			first.save = j.save
		}
		j.save, j.admit, j.allow, j.heartbeats = nil, false, nil, nil
	}
	q.jobs = append(q.jobs, j)
	queue.Wake(q.wake)
	return true
}

// take returns the next job, or false if there is none.
func (q *fastQueue) take() (fastJob, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busy = len(q.jobs) > 0; !q.busy {
		q.idle.Broadcast()
		return fastJob{}, false
	}
	j := q.jobs[0]
	q.jobs = q.jobs[1:]
	return j, true
}

// finish records that a job is done.
func (q *fastQueue) finish(j fastJob) {
	if j.then.empty() {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.done = append(q.done, j.then)
	queue.Wake(q.ready)
}

// reap returns the follow-up work of the jobs finished since the last call, in order.
func (q *fastQueue) reap() []fastThen {
	q.mu.Lock()
	defer q.mu.Unlock()
	done := q.done
	q.done = nil
	return done
}

// settle waits until all jobs are done.
func (q *fastQueue) settle() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for (q.busy || len(q.jobs) > 0) && !q.ended {
		q.idle.Wait()
	}
}

// quiet reports whether no job is queued, running, or finished but not yet reaped.
func (q *fastQueue) quiet() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.busy && len(q.jobs) == 0 && len(q.done) == 0
}

// end makes the queue refuse further jobs. If jobs are still queued it does nothing and reports false.
func (q *fastQueue) end() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ended = len(q.jobs) == 0
	if q.ended {
		q.idle.Broadcast()
	}
	return q.ended
}

// work executes jobs until ctx ends and the queue is empty.
func (f *Fastdp) work(ctx context.Context) {
	for {
		for j, ok := f.queue.take(); ok; j, ok = f.queue.take() {
			f.do(&j)
			f.queue.finish(j)
		}
		select {
		case <-f.queue.wake:
		case <-ctx.Done():
			if f.queue.end() {
				return
			}
		}
	}
}
