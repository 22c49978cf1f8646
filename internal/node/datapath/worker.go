package datapath

import (
	"context"
	"errors"
	"net"
	"os"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/queue"
)

// Each Output puts its own number into the IDs of its fragments. Transmitters count from zero.
const (
	numberHeld      = 64 // added to a transmitter's number for packets that were held back
	numberReceivers = 128
	numberStreams   = 254
	NumberSessions  = 255
)

// Worker is one goroutine of the data plane. On a host with few processors, one worker serves the local ports and the sockets. That avoids
// sleeping and waking between them, which would be most of a frame's cost. With more processors, each queue of the TAP and each pair of
// sockets has its own worker.
type Worker struct {
	dp     *Dataplane
	up     *Transmitter // nil: the worker serves sockets only
	downs  []*receiver
	spin   spin
	Waiter *waiter

	index, of int  // its share of the queues; see serve
	several   bool // there are other workers
	seen      *localPorts
	inlets    []inlet
	turns     uint // since the last sleep
	moved     int  // bytes since the last poll for quiet devices
}

// inlet is a queue of a local port that a worker reads.
type inlet struct {
	port  *LocalPort
	queue TapQueue
	quiet quiet
}

// NewWorkers returns one worker per reader of the TAP and one per pair of sockets, or a single worker if there is only one of each. plain
// is set if the TAPs have no offloads.
func NewWorkers(dp *Dataplane, readers int, plain bool) ([]*Worker, error) {
	var workers []*Worker
	for i := range readers {
		up := NewTransmitter(dp, dp.Sockets[i%len(dp.Sockets)], uint8(i))
		workers = append(workers, &Worker{dp: dp, up: up, index: i, of: readers})
	}
	for i, pair := range dp.Sockets {
		l := workers[0]
		if len(workers) > 1 || len(dp.Sockets) > 1 {
			l = &Worker{dp: dp}
			workers = append(workers, l)
		}
		out := NewOutput(dp, pair, ReplyArena, uint8(numberReceivers+i))
		for _, s := range pair {
			if s == nil {
				continue
			}
			if s.Light() != nil {
				l.downs = append(l.downs, newReceiver(dp, s.Light(), out, plain))
			}
			l.downs = append(l.downs, newReceiver(dp, s, out, plain))
		}
	}
	for _, l := range workers {
		l.several = len(workers) > 1
		var err error
		if l.Waiter, err = newWaiter(); err != nil {
			return nil, err
		}
		dp.addWaiter(l.Waiter)
		if err := l.serve(dp.Locals.Load()); err != nil {
			return nil, err
		}
	}
	return workers, nil
}

// RaiseMaxProcs raises GOMAXPROCS above the number of workers. Go's scheduler does not see their raw system calls (see peer/link),
// so busy workers would starve all other goroutines.
func RaiseMaxProcs(workers int) {
	if runtime.GOMAXPROCS(0) <= workers {
		runtime.GOMAXPROCS(workers + 1)
	}
}

// serve assigns the worker its share of the local ports' queues.
func (l *Worker) serve(ports *localPorts) error {
	l.seen, l.inlets = ports, l.inlets[:0]
	if l.up != nil {
		for _, p := range *ports {
			if p == nil {
				continue
			}
			for j := len(p.Queues) - 1; j >= 0; j-- { // the light queues first
				if (int(p.Port-TapPort)+j)%l.of == l.index {
					l.inlets = append(l.inlets, inlet{port: p, queue: p.Queues[j]})
				}
			}
		}
	}
	return l.watch()
}

// watch registers the worker's queues and sockets with its waiter. It ignores a closed queue, whose port is about to be removed.
func (l *Worker) watch() error {
	l.Waiter.clear()
	for _, in := range l.inlets {
		_ = l.Waiter.add(in.queue)
	}
	for _, d := range l.downs {
		if err := l.Waiter.add(d.recv); err != nil {
			return err
		}
	}
	return nil
}

// Run forwards frames until ctx ends or a device fails. The queues and sockets must stay open until it returns.
func (l *Worker) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, l.Waiter.wake)
	defer stop()
	for ctx.Err() == nil {
		bytes, err := l.Turn()
		if errors.Is(err, os.ErrClosed) || errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		if bytes > 0 {
			l.spin.worked(bytes)
			continue
		}
		if l.up != nil && l.up.waits() {
			l.Waiter.shortPoll(paceEvery)
			continue
		}
		switch now := time.Now(); {
		case !l.spin.again(now):
			l.sleep(now)
		case l.spin.yields(now):
			_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // it cannot fail
			l.spin.yielded(now, time.Now())
		}
	}
	return nil
}

// sleep waits until a device is readable.
func (l *Worker) sleep(now time.Time) {
	if !l.shortPolls() || !l.Waiter.shortPoll(shortPollLimit) {
		if l.up != nil && l.up.held != nil {
			l.up.held.queue.trim()
		}
		l.Waiter.wait()
		if l.several {
			handOffPoller()
		}
	}
	l.spin.slept(time.Since(now))
	l.turns = 0 // a quiet device may have woken it; the next turn also advances the clocks
}

// handOffPoller makes another thread take over the runtime's network poller. Only one thread polls, and it runs the goroutine that it wakes. The
// scheduler does not notice that a worker keeps that thread through short polls, so the other workers would not be woken.
func handOffPoller() { go func() {}() } // a new goroutine makes the scheduler wake a thread

// shortPolls reports whether frames arrive often enough for a short poll before sleeping. If the process runs its own TCP/IP stack, only
// bulk traffic qualifies: otherwise published ports were slower in some runs, for an unknown reason.
func (l *Worker) shortPolls() bool { return l.spin.often() && (l.spin.loaded || !l.dp.OwnStack) }

// Turn serves each device once and returns the number of bytes moved. It skips quiet devices unless a poll finds them readable.
func (l *Worker) Turn() (bytes int, err error) {
	if ports := l.dp.Locals.Load(); ports != l.seen {
		if err := l.serve(ports); err != nil {
			return 0, err
		}
	}
	asked, all := l.turns%QuietEvery == 0 || l.moved > quietBytes, false
	if l.turns++; asked {
		l.dp.Advance(time.Now())
		l.moved = 0
		all = !l.pollQuiet()
	}
	for _, d := range l.downs {
		if d.quiet.is() && !all {
			continue
		}
		n, err := d.turn()
		if err != nil {
			return 0, err
		}
		d.quiet.found(n)
		bytes += n
	}
	n, err := l.readPorts(asked, all)
	bytes += n
	l.moved += bytes
	return bytes, err
}

// pollQuiet clears the quiet state of all readable devices. It reports false if it cannot tell which they are.
func (l *Worker) pollQuiet() bool {
	list, ok := l.Waiter.readable()
	for _, e := range list {
		switch i := int(e.Fd) - 1; {
		case i < 0: // wake
		case i < len(l.inlets):
			l.inlets[i].quiet = 0
		default:
			l.downs[i-len(l.inlets)].quiet = 0
		}
	}
	return ok
}

// readPorts serves the local ports for Turn. asked is set if this turn polled the quiet devices, and all if that poll failed.
func (l *Worker) readPorts(asked, all bool) (bytes int, err error) {
	emptied := true
	for i := 0; i < len(l.inlets); i++ {
		in := &l.inlets[i]
		if in.quiet.is() && !all {
			emptied = emptied && asked
			continue
		}
		n, err := l.up.turn(in)
		if err == nil {
			in.quiet.found(n)
			bytes, emptied = bytes+n, emptied && n < burstBytes
			continue
		}
		if in.port.Vital {
			return 0, err
		}
		queue.Offer(l.dp.Gone, in.port.Port)
		l.inlets = slices.Delete(l.inlets, i, i+1)
		i--
		if err := l.watch(); err != nil {
			return 0, err
		}
	}
	if l.up != nil && l.up.held != nil {
		bytes += l.up.pace()
	}
	if emptied && (l.up == nil || !l.up.waits()) {
		l.Waiter.Emptied.Add(1)
	}
	return bytes, nil
}

const (
	// QuietAfter is the number of consecutive empty turns after which a device counts as quiet.
	QuietAfter = 32
	// QuietEvery is the number of turns between polls for all quiet devices at once. Reading each would cost a system call per device, and
	// a rootless host has one TAP per container. A frame on a quiet device waits at most three turns.
	QuietEvery = 4
	// quietBytes is the traffic after which a turn polls early, because moving that much takes longer than the poll.
	quietBytes = 64 << 10
)

// quiet counts a device's consecutive empty turns, up to QuietAfter.
type quiet uint8

// is reports whether the device is quiet.
func (q quiet) is() bool { return q == QuietAfter }

// found records how many bytes the device had in this turn.
func (q *quiet) found(bytes int) {
	if bytes > 0 {
		*q = 0
	} else if !q.is() {
		*q++
	}
}
