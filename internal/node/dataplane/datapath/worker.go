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

	"weave.example/weave/internal/util/queue"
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

	index, of int       // its share of the queues; see serve
	woke      time.Time // when the last long wait ended; zero after handOffPoller
	several   bool      // there are other workers
	seen      *localPorts
	inlets    []inlet
	quiet     []quiet // of the devices: downs, then inlets
	turns     uint    // since the last sleep
	moved     int     // bytes since the last poll for quiet devices
}

// inlet is a queue of a local port that a worker reads.
type inlet struct {
	port  *LocalPort
	queue TapQueue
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
	for _, in := range l.inlets {
		if ports.Of(in.port.Port) != in.port {
			l.up.discard(in.port)
		}
	}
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

// watch registers the worker's sockets and queues with its waiter. It ignores a closed queue, whose port is about to be removed.
func (l *Worker) watch() error {
	l.Waiter.clear()
	l.quiet = make([]quiet, len(l.downs)+len(l.inlets))
	for _, d := range l.downs {
		if err := l.Waiter.add(d.recv); err != nil {
			return err
		}
	}
	for _, in := range l.inlets {
		_ = l.Waiter.add(in.queue)
	}
	return nil
}

// Run forwards frames until ctx ends or a device fails. The queues and sockets must stay open until it returns.
func (l *Worker) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, l.Waiter.wake)
	defer stop()
	var only []int
	for ctx.Err() == nil {
		bytes, err := l.turn(only)
		if errors.Is(err, os.ErrClosed) || errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		if only = nil; bytes > 0 {
			if l.spin.worked(bytes); l.spin.loaded {
				continue
			}
		}
		switch now, held := time.Now(), l.up != nil && l.up.waits(); {
		case bytes > 0 && (held || !l.spin.wanted(now) && !l.shortPolls()): // look for more, unless spinning or a short poll does that
		case held:
			l.Waiter.poll(paceEvery)
		case l.spin.again(now):
			_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // it cannot fail
			l.spin.yielded(now, time.Now())
		default:
			if ready := l.sleep(); !l.spin.loaded {
				only = ready
			}
			l.spin.slept(time.Since(now))
			l.turns = 0 // a quiet device may have woken it; the next turn also advances the clocks
		}
	}
	return nil
}

// sleep waits for readable devices and returns them. It may return none.
func (l *Worker) sleep() []int {
	if l.shortPolls() {
		if ready := l.Waiter.poll(shortPollLimit); len(ready) > 0 || l.Waiter.woken {
			return ready
		}
	}
	if l.up != nil {
		l.up.trim()
	}
	ready := l.Waiter.wait()
	if l.woke = time.Now(); l.several { // the other workers cannot wait for keepPoller
		l.handOffPoller()
	}
	return ready
}

// keepPoller is how long a single worker keeps the thread that has woken it. A lone frame thus wakes only one thread.
const keepPoller = time.Millisecond

// handOffPoller makes another thread take over the runtime's network poller. Only one thread polls, and it runs the goroutine that it wakes. The
// scheduler does not notice that a worker keeps that thread while frames arrive, so no other goroutine would get its messages or ticks.
func (l *Worker) handOffPoller() {
	l.woke = time.Time{}
	go func() {}() // a new goroutine makes the scheduler wake a thread
}

// shortPolls reports whether frames arrive often enough for a short poll before sleeping. If the process runs its own TCP/IP stack, only
// bulk traffic qualifies: otherwise published ports were slower in some runs, for an unknown reason.
func (l *Worker) shortPolls() bool { return l.spin.often() && (l.spin.loaded || !l.dp.OwnStack) }

// Turn serves each device once and returns the number of bytes moved. It skips quiet devices unless a poll finds them readable.
func (l *Worker) Turn() (bytes int, err error) { return l.turn(nil) }

// turn is like Turn. If only names devices, it skips all others: a small frame that has ended a sleep is usually alone.
func (l *Worker) turn(only []int) (bytes int, err error) {
	if ports := l.dp.Locals.Load(); ports != l.seen {
		if err := l.serve(ports); err != nil {
			return 0, err
		}
		only = nil // the devices have new indexes
	}
	asked, ready := l.turns%QuietEvery == 0 || l.moved > quietBytes, only
	if l.turns++; asked {
		now := time.Now()
		l.dp.Advance(now)
		if !l.woke.IsZero() && now.Sub(l.woke) > keepPoller {
			l.handOffPoller()
		}
		if l.moved = 0; len(only) == 0 {
			ready = l.Waiter.look()
		}
	}
	for _, i := range ready {
		l.quiet[i] = 0
	}
	emptied := true
	first := l.firstDevice()
	for k := range l.quiet {
		i := (first + k) % len(l.quiet)
		local := i >= len(l.downs)
		if l.quiet[i].is() || len(only) > 0 && !slices.Contains(only, i) {
			emptied = emptied && (asked || !local)
			continue
		}
		n, err := l.read(i)
		if err != nil && (!local || l.inlets[i-len(l.downs)].port.Vital) {
			return 0, err
		}
		if err != nil {
			return bytes, l.drop(i - len(l.downs))
		}
		l.quiet[i].found(n)
		bytes, emptied = bytes+n, emptied && (n < burstBytes || !local)
	}
	if l.up != nil && l.up.held != nil {
		bytes += l.up.pace()
	}
	if emptied && (l.up == nil || !l.up.waits()) {
		l.Waiter.Emptied.Add(1)
	}
	l.moved += bytes
	return bytes, nil
}

// firstDevice returns the device with which a turn begins. The sockets come first, because the kernel answers many frames at once. While
// the worker spins, they come last: it then yields right after it has delivered a request, and looks for the application's answer first.
func (l *Worker) firstDevice() int {
	if l.spin.spinning() {
		return len(l.downs)
	}
	return 0
}

// read serves device i once.
func (l *Worker) read(i int) (bytes int, err error) {
	if i < len(l.downs) {
		return l.downs[i].turn()
	}
	return l.up.turn(&l.inlets[i-len(l.downs)])
}

// drop stops serving an inlet that has failed, and reports its port.
func (l *Worker) drop(inlet int) error {
	queue.Offer(l.dp.Gone, l.inlets[inlet].port.Port)
	l.inlets = slices.Delete(l.inlets, inlet, inlet+1)
	return l.watch()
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
