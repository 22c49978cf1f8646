package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/pcap/pcapng"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/view/render"
)

// A captureLimit is a limit that has ended a capture.
type captureLimit string

func (l captureLimit) Error() string { return string(l) }

// A captureFile writes the events of a capture as pcapng. It writes whole blocks only.
type captureFile struct {
	request    api.CaptureRequest
	asked      time.Time
	maxPackets uint64         // 0: no limit
	maxSize    int64          // bytes; 0: no limit
	path       string         // of the file to create; "": out is set
	opened     func(*os.File) // called when the output is open, if it is a file
	say        func(string)

	out        io.Writer
	begun      bool
	failed     bool // a write
	pending    []byte
	written    int64
	names      []string // of the interfaces
	statistics []pcapng.Statistics
	packets    uint64
}

// statisticsSize is the room that each interface needs at the end of the file.
var statisticsSize = len(pcapng.Statistics{}.Append(nil))

// add writes an event. Unless more follow at once, it flushes the output.
func (f *captureFile) add(e api.CaptureEvent, more bool) error {
	if !f.begun {
		if err := f.begin(); err != nil {
			return fmt.Errorf("cannot write the capture: %w", err)
		}
	}
	if err := f.encode(e); err != nil || more && len(f.pending) < 64<<10 {
		return err
	}
	return f.flush()
}

// begin opens the output. It waits for the first event, so that a refused capture leaves an earlier file alone.
func (f *captureFile) begin() (err error) {
	if f.path != "" {
		if f.out, err = os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return err
		}
	}
	if err := fileutil.Restrict(f.out); err != nil { // traffic is private
		return err
	}
	if file, ok := f.out.(*os.File); ok {
		f.opened(file)
	}
	f.begun, f.pending = true, pcapng.Section{Application: "weave " + api.Version}.Append(nil)
	return nil
}

func (f *captureFile) encode(e api.CaptureEvent) error {
	for index, n := range e.Dropped {
		f.statistics[index].Dropped += n
	}
	for addr, name := range e.Names {
		if err := f.put(pcapng.Name{Address: addr, Name: render.Visible(name)}, 0); err != nil {
			return err
		}
	}
	switch i, p := e.Opened, e.Packet; {
	case i != nil:
		name := render.Visible(i.Name)
		block := pcapng.Interface{Name: name, Description: name + " " + render.Visible(i.Link), Filter: f.request.Filter, Snaplen: f.request.Snaplen}
		if err := f.put(block, 1); err != nil {
			return err
		}
		f.names, f.statistics = append(f.names, name), append(f.statistics, pcapng.Statistics{Interface: i.Index})
	case e.Started:
		f.announce()
	case p != nil:
		p.Comment = render.Visible(p.Comment)
		if err := f.put(pcapng.Packet(*p), 0); err != nil {
			return err
		}
		f.statistics[p.Interface].Delivered++
		if f.packets++; f.packets == f.maxPackets {
			return captureLimit("")
		}
	}
	return nil
}

// announce says that the capture runs.
func (f *captureFile) announce() {
	switch len(f.names) {
	case 0:
		f.say("Capturing; there is no container yet")
	case 1:
		f.say("Capturing on " + f.names[0])
	default:
		f.say(fmt.Sprintf("Capturing on %d interfaces", len(f.names)))
	}
}

// put adds a block that describes so many new interfaces, unless the finished file would be too large.
func (f *captureFile) put(b pcapng.Block, interfaces int) error {
	grown := b.Append(f.pending)
	if f.maxSize > 0 && f.written+int64(len(grown)+(len(f.names)+interfaces)*statisticsSize) > f.maxSize {
		return captureLimit("The capture has reached its size limit; --size sets another.")
	}
	f.pending = grown
	return nil
}

func (f *captureFile) flush() error {
	if len(f.pending) == 0 || f.failed {
		return nil
	}
	_, err := f.out.Write(f.pending)
	if f.failed = err != nil; f.failed {
		if file, ok := f.out.(*os.File); ok && f.path != "" {
			_ = file.Truncate(f.written) // a full disk leaves half a block
		}
		err = fmt.Errorf("cannot write the capture: %w", err)
	} else {
		f.written += int64(len(f.pending))
	}
	f.pending = f.pending[:0]
	return err
}

// finish completes the file after the capture has ended with err, and reports the counts. It returns nil for an end that the user asked for.
func (f *captureFile) finish(err error) error {
	limit, limited := errors.AsType[captureLimit](err)
	switch {
	case limit != "":
		f.say(string(limit))
	case err == nil && f.request.Duration > 0 && time.Since(f.asked) >= f.request.Duration:
		f.say("The capture has reached its time limit; --for sets another.")
	}
	if limited || errors.Is(err, context.Canceled) {
		err = nil
	}
	if !f.begun {
		return err
	}
	if len(f.names) == 0 { // libpcap refuses a file without an interface
		f.pending = pcapng.Interface{Name: "none", Snaplen: f.request.Snaplen}.Append(f.pending)
	}
	var dropped uint64
	for _, s := range f.statistics {
		s.Time, dropped = time.Now(), dropped+s.Dropped
		f.pending = s.Append(f.pending)
	}
	err = cmp.Or(err, f.flush())
	if file, ok := f.out.(*os.File); ok && f.path != "" {
		err = cmp.Or(err, file.Close())
	}
	f.say(fmt.Sprintf("%d packets captured, %d dropped", f.packets, dropped))
	if dropped > 0 {
		f.say("Packets came faster than they were read. A filter or -s 128 makes a capture smaller; from another host it carries 1 MB/s.")
	}
	if errors.Is(err, syscall.EPIPE) {
		return nil
	}
	return err
}
