package lab

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	timelineName = "--" // stands in the journal where other lines have a node's name
	timelineFile = "timeline.txt"
	maxLine      = 64 << 10 // bytes; a longer line of a program is broken. It is also the size of a pipe
	tailSize     = 8 << 10
)

// A journal records the output of the nodes' programs and the timeline, in the order in which they happened. Each line has the time of day,
// a name and the text.
type journal struct {
	mu       sync.Mutex
	all      *os.File // has no name
	timeline *os.File // nil without a directory
	outputs  []*output
	buffer   []byte
	full     bool // a write has failed
}

// An output is the pipe that a node's program writes to. It outlasts the program's restarts.
type output struct {
	name    string
	pipe    int
	file    *os.File // nil without a directory
	partial []byte   // a line without its end
	tail    []byte
	shown   bool // an error or a warning has quoted the tail
}

// unnamedFile returns a file that vanishes when it is closed. It is on a disk if possible.
func unnamedFile() (*os.File, error) {
	fd, err := unix.Open(os.TempDir(), unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		if fd, err = unix.MemfdCreate("weave-lab", unix.MFD_CLOEXEC); err != nil {
			return nil, os.NewSyscallError("memfd_create", err)
		}
	}
	return os.NewFile(uintptr(fd), "log"), nil
}

// openJournal creates the journal with its files, and gives each node with a program its output.
func (s *server) openJournal() (err error) {
	j := &journal{buffer: make([]byte, maxLine)}
	if j.all, err = unnamedFile(); err != nil {
		return err
	}
	dir, option := s.Logs, "--logs"
	if dir == "" {
		dir, option = s.Dir, "--dir"
	}
	create := func(name string) (f *os.File, err error) {
		if dir == "" {
			return nil, nil
		}
		if err = os.MkdirAll(dir, 0o777); err == nil {
			f, err = os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE, 0o666)
		}
		if err == nil {
			err = lock(f, dir)
		}
		if err == nil {
			err = f.Truncate(0)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", option, err)
		}
		return f, nil
	}
	if j.timeline, err = create(timelineFile); err != nil {
		return err
	}
	for _, n := range s.nodes {
		if !n.hasProgram() {
			continue
		}
		o := &output{name: n.Name}
		if o.file, err = create(n.Name + ".log"); err != nil {
			return err
		}
		var ends [2]int
		if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
			return os.NewSyscallError("pipe", err)
		}
		o.pipe, n.output = ends[0], os.NewFile(uintptr(ends[1]), "output")
		if err := errors.Join(unix.SetNonblock(o.pipe, true), n.output.Chmod(0o666)); err != nil { // an image's user may open /dev/stdout
			return err
		}
		j.outputs = append(j.outputs, o)
	}
	if s.journal = j; len(j.outputs) > 0 {
		go j.run()
	}
	return nil
}

// run reads the outputs until the process ends.
func (j *journal) run() {
	var pipes []unix.PollFd
	for _, o := range j.outputs {
		pipes = append(pipes, unix.PollFd{Fd: int32(o.pipe), Events: unix.POLLIN})
	}
	for {
		_, _ = unix.Poll(pipes, -1) // only EINTR is possible
		j.mu.Lock()
		for i, p := range pipes {
			if p.Revents != 0 {
				j.read(j.outputs[i])
			}
		}
		j.mu.Unlock()
	}
}

// read records what is in a pipe.
func (j *journal) read(o *output) {
	n, _ := unix.Read(o.pipe, j.buffer) // it may be empty
	if n <= 0 {
		return
	}
	text := j.buffer[:n]
	j.write(o.file, text)
	o.tail = append(o.tail, text...)
	o.tail = o.tail[max(0, len(o.tail)-tailSize):]
	j.write(j.all, stamped(o.name, o.lines(text)))
}

// lines returns the lines that text completes. It breaks them after maxLine bytes.
func (o *output) lines(text []byte) (whole []byte) {
	for line := range bytes.Lines(text) {
		line, ended := bytes.CutSuffix(line, []byte("\n"))
		o.partial = append(o.partial, line...)
		for len(o.partial) > maxLine {
			whole = append(whole, o.partial[:maxLine]...)
			whole = append(whole, '\n')
			o.partial = o.partial[maxLine:]
		}
		if ended {
			whole = append(whole, o.partial...)
			whole = append(whole, '\n')
			o.partial = o.partial[:0]
		}
	}
	return whole
}

// stamped returns text as lines of the journal.
func stamped(name string, text []byte) (lines []byte) {
	now := time.Now().Format("15:04:05.000")
	for line := range bytes.Lines(text) {
		lines = fmt.Appendf(lines, "%s %s %s\n", now, name, bytes.TrimSuffix(line, []byte("\n")))
	}
	return lines
}

// write appends to a file, if there is one. A full disk loses lines, but does not end the lab.
func (j *journal) write(f *os.File, text []byte) {
	if f == nil || len(text) == 0 {
		return
	}
	if _, err := f.Write(text); err != nil && !j.full {
		j.full = true
		warn("the logs are incomplete from here on: %v", err)
	}
}

// flush records all that the programs have written so far, also the lines that have no end yet. mu must be held.
func (j *journal) flush() {
	for _, o := range j.outputs {
		j.read(o)
		j.write(j.all, stamped(o.name, o.partial))
		o.partial = nil
	}
}

// settle is flush for callers outside the journal.
func (j *journal) settle() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.flush()
}

// close settles the journal for good, so that it has no exits that the lab's end caused.
func (j *journal) close() {
	j.mu.Lock()
	j.flush()
}

// event adds a line to the timeline.
func (j *journal) event(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.flush()
	line := stamped(timelineName, fmt.Appendf(nil, format, args...))
	j.write(j.all, line)
	j.write(j.timeline, line)
}

// tail returns the end of a node's output.
func (j *journal) tail(name string) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.flush()
	o := j.outputs[slices.IndexFunc(j.outputs, func(o *output) bool { return o.name == name })]
	o.shown = true
	return string(o.tail)
}

// tails returns the last lines of each output under a heading. It omits those that tail has returned, unless again is set.
func (j *journal) tails(again bool) (text string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.flush()
	for _, o := range j.outputs {
		if again || !o.shown {
			text += quoted("The log of "+o.name+" ends with", string(o.tail))
		}
	}
	return strings.TrimPrefix(text, "\n")
}

// copyJournal copies the lines with one of these names, or all lines for an empty list. It starts at an offset, and returns the next.
func copyJournal(w io.Writer, journal *os.File, offset int64, names []string) (int64, error) {
	info, err := journal.Stat() // programs may write faster than w takes it
	if err != nil {
		return offset, err
	}
	lines, out := bufio.NewReader(io.NewSectionReader(journal, offset, info.Size()-offset)), bufio.NewWriter(w)
	for {
		line, err := lines.ReadString('\n')
		if err == io.EOF {
			return offset, out.Flush()
		}
		if err != nil {
			return offset, err
		}
		offset += int64(len(line))
		if fields := strings.SplitN(line, " ", 3); len(names) == 0 || len(fields) == 3 && slices.Contains(names, fields[1]) {
			_, _ = out.WriteString(line) // Flush reports errors
		}
	}
}
