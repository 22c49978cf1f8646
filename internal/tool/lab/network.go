package lab

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/stack/faults"
	"weave.example/weave/tun"
)

// readBatch is how many frames are read from one node before the others, and due frames, have their turn.
const readBatch = 16

// network moves frames between the nodes' TAP devices and the switch.
type network struct {
	nodes []*node // by port, and then the name server, which the switch does not know
	poll  int     // epoll descriptor. An event's Fd is the port, or timerEvent
	timer int     // a timerfd. Go's timers are rounded to a millisecond

	// mu is held while frames move. A write to a TAP device runs the receiver's IP stack, so no frame is on its way once mu is free.
	mu       sync.Mutex
	fabric   *faults.Switch
	captures *captures
	armed    time.Time // when timer fires
	buffer   []byte
	parts    [][]byte // for writes: an empty virtio-net header, and the frame
}

const timerEvent = -1

func newNetwork(nodes []*node, names *node, seed uint64, captures *captures) (w *network, err error) {
	w = &network{nodes: append(slices.Clip(nodes), names), captures: captures, buffer: make([]byte, tun.MaxPacket), parts: [][]byte{make([]byte, tun.HeaderLen), nil}}
	w.fabric = faults.NewSwitch(len(nodes), seed, w.deliver)
	if w.poll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, os.NewSyscallError("epoll_create", err)
	}
	if w.timer, err = unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC); err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	watch := func(fd int, events uint32, event int) {
		err = errors.Join(err, unix.EpollCtl(w.poll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: events, Fd: int32(event)}))
	}
	watch(w.timer, unix.EPOLLIN|unix.EPOLLET, timerEvent)
	for port, n := range nodes {
		w.fabric.Learn(n.mac, port)
	}
	for port, n := range w.nodes {
		_ = n.tap.Queues()[0].Control(func(fd uintptr) { watch(int(fd), unix.EPOLLIN, port) }) // it is open
	}
	return w, os.NewSyscallError("epoll_ctl", err)
}

// run moves frames until the process ends.
func (w *network) run() {
	events := make([]unix.EpollEvent, len(w.nodes)+1)
	for {
		ready, _ := unix.EpollWait(w.poll, events, -1) // only EINTR is possible
		w.mu.Lock()
		for _, e := range events[:max(ready, 0)] {
			if e.Fd != timerEvent {
				w.read(int(e.Fd), readBatch)
			}
			w.fabric.Advance(time.Now())
		}
		w.unlock()
	}
}

// unlock sets the timer for the next due frame, writes the captures and releases mu.
func (w *network) unlock() {
	defer w.mu.Unlock()
	if due, ok := w.fabric.Deadline(); ok && !due.Equal(w.armed) {
		w.armed = due
		wait := unix.ItimerSpec{Value: unix.NsecToTimespec(max(int64(time.Until(due)), 1))} // zero would disarm it
		_ = unix.TimerfdSettime(w.timer, 0, &wait, nil)                                     // the arguments are valid
	}
	w.captures.flush()
}

// read passes up to limit frames from a node to the switch.
func (w *network) read(port, limit int) {
	tap := w.nodes[port].tap
	for range limit {
		n, err := tap.Queues()[0].TryRead(w.buffer)
		if err != nil { // the user has deleted the interface
			_ = tap.Queues()[0].Control(func(fd uintptr) { _ = unix.EpollCtl(w.poll, unix.EPOLL_CTL_DEL, int(fd), nil) })
		}
		if n == 0 {
			return
		}
		frame := w.buffer[tun.HeaderLen:n]
		w.captures.add(port, frame)
		// Queries and answers go around the switch, so that they meet no fault and change no counter or random choice.
		switch names := len(w.nodes) - 1; {
		case port == names:
			if to := slices.IndexFunc(w.nodes, func(n *node) bool { return bytes.HasPrefix(frame, n.mac[:]) }); to >= 0 {
				w.deliver(to, frame)
			}
		case bytes.HasPrefix(frame, w.nodes[names].mac[:]):
			w.deliver(names, frame)
		default:
			w.fabric.Send(time.Now(), port, frame)
		}
	}
}

func (w *network) deliver(port int, frame []byte) {
	w.captures.add(port, frame)
	w.parts[1] = frame
	_ = w.nodes[port].tap.Queues()[0].WriteV(w.parts) // the user may have deleted the interface
}

// settled calls f while no frame moves. Frames that the nodes have sent so far meet the faults from before the call.
func (w *network) settled(f func(*faults.Switch)) {
	w.mu.Lock()
	defer w.unlock()
	for port := range w.nodes {
		w.read(port, tapQueue)
	}
	w.fabric.Advance(time.Now())
	f(w.fabric)
}
