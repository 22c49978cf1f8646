package capture

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"weave.example/weave/internal/api"
)

const (
	// sortHold is how long a packet waits for earlier ones from other interfaces, so that a reply follows its request.
	sortHold    = 50 * time.Millisecond
	maxWarnings = 20  // of one host
	maxText     = 512 // bytes of a name or warning from another host
)

// A merger joins the events of several hosts into one backlog.
type merger struct {
	backlog  *backlog
	snaplen  int
	bothEnds bool

	mu      sync.Mutex
	opened  int
	senders map[station]int // the open interfaces
}

// A station identifies an interface in the whole network.
type station struct {
	segment uint16
	mac     [6]byte
}

func newMerger(snaplen int, bothEnds bool) *merger {
	return &merger{backlog: newBacklog(sortHold), snaplen: snaplen, bothEnds: bothEnds, senders: map[station]int{}}
}

// A feed is one host's part of a capture.
type feed struct {
	*merger
	host     string
	started  func()  // nil once it has been called
	inputs   []input // by the host's index
	warnings int
}

type input struct {
	station
	index int // in the merged capture
}

// read merges a host's events until its reply ends.
func (f *feed) read(reply io.Reader) error {
	defer func() {
		for _, in := range f.inputs {
			f.forget(in)
		}
	}()
	for r := bufio.NewReaderSize(reply, 32<<10); ; {
		e, err := api.ReadCaptureEvent(r)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return errors.New(limited(err.Error()))
		case !f.merge(e):
			return fmt.Errorf("%s sends a malformed capture", f.host)
		}
	}
}

// merge passes an event on. It reports false if the event is invalid.
func (f *feed) merge(e api.CaptureEvent) bool {
	known := func(index int) bool { return index >= 0 && index < len(f.inputs) }
	switch p := e.Packet; {
	case p != nil:
		if !known(p.Interface) || len(p.Data) > f.snaplen {
			return false
		}
		if in := f.inputs[p.Interface]; !f.duplicate(in, p) {
			p.Interface = in.index
			f.backlog.add(p)
		}
	case e.Opened != nil:
		if e.Opened.Index != len(f.inputs) || len(f.inputs) >= maxInterfaces {
			return false
		}
		f.open(*e.Opened)
	case e.Closed != nil && known(*e.Closed):
		f.forget(f.inputs[*e.Closed])
	case e.Started && f.started != nil:
		f.started()
		f.started = nil
	case e.Warning != "" && f.warnings < maxWarnings:
		f.warnings++
		f.backlog.announce(api.CaptureEvent{Warning: limited(e.Warning)})
	}
	for index, n := range e.Dropped {
		if !known(index) {
			return false
		}
		f.backlog.drop(f.inputs[index].index, n)
	}
	return true
}

// open announces an interface. Its Name is its host's, until the directory completes it.
func (f *feed) open(i api.CapturedInterface) {
	f.mu.Lock()
	defer f.mu.Unlock()
	in := input{station{i.Segment, i.MAC}, f.opened}
	f.opened++
	f.inputs, f.senders[in.station] = append(f.inputs, in), in.index
	i.Index, i.Name, i.ID, i.Link = in.index, limited(f.host), limited(i.ID), limited(i.Link)
	f.backlog.announce(api.CaptureEvent{Opened: &i})
}

func (m *merger) forget(in input) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.senders[in.station] == in.index {
		delete(m.senders, in.station)
	}
}

// duplicate reports whether a packet is left out because its sender's interface is captured too. That includes the broadcasts
// that a bridge reflects to their sender.
func (m *merger) duplicate(in input, p *api.CapturedPacket) bool {
	if m.bothEnds || p.Outbound || len(p.Data) < 12 {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	_, captured := m.senders[station{in.segment, [6]byte(p.Data[6:])}]
	return captured
}

// limited returns a copy of the start of text.
func limited(text string) string { return string([]byte(text[:min(len(text), maxText)])) }
