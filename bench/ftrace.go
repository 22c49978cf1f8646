package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// event is one line of the kernel's trace (Documentation/trace/ftrace.rst).
type event struct {
	at        time.Duration // CLOCK_MONOTONIC
	task, cpu int
	name      string
	fields    string // NAME=VALUE …
}

// field returns the value of one of the event's fields.
func (e event) field(name string) string {
	_, rest, _ := strings.Cut(" "+e.fields, " "+name+"=")
	value, _, _ := strings.Cut(rest, " ")
	return value
}

func (e event) number(name string) int {
	n, _ := strconv.Atoi(e.field(name))
	return n
}

// parseEvent parses a line such as "weave-812 [001] d..2. 52.000417: sched_wakeup: comm=bench pid=790".
func parseEvent(line string) (e event, ok bool) {
	who, rest, _ := strings.Cut(line, " [")
	cpu, rest, _ := strings.Cut(rest, "] ")
	stamp, rest, _ := strings.Cut(rest, ": ")
	var errs [3]error
	e.task, errs[0] = strconv.Atoi(strings.TrimSpace(who[strings.LastIndexByte(who, '-')+1:]))
	e.cpu, errs[1] = strconv.Atoi(cpu)
	e.at, errs[2] = time.ParseDuration(stamp[strings.LastIndexByte(stamp, ' ')+1:] + "s")
	e.name, e.fields, ok = strings.Cut(rest, ": ")
	return e, ok && errors.Join(errs[:]...) == nil
}

// monotonic returns the time by the clock of the events.
func monotonic() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // this clock always exists
	return time.Duration(now.Nano())
}

// traced calls do, and returns the tracepoints that were hit meanwhile on all processors. It uses a trace buffer of its own, and needs root.
func traced(tracepoints []string, do func() error) ([]event, error) {
	root, err := os.MkdirTemp("", "weave-tracefs-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(root)
	if err := unix.Mount("tracefs", root, "tracefs", 0, ""); err != nil {
		return nil, fmt.Errorf("mount tracefs: %w", err)
	}
	defer unix.Unmount(root, 0)
	dir, err := os.MkdirTemp(filepath.Join(root, "instances"), "weave-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(dir)
	set := func(file, value string) error { return os.WriteFile(filepath.Join(dir, file), []byte(value), 0) }
	err = errors.Join(set("trace_clock", "mono"), set("buffer_size_kb", "100000"), set("set_event", strings.Join(tracepoints, " ")))
	if err == nil {
		err = errors.Join(do(), set("tracing_on", "0"))
	}
	if err != nil {
		return nil, err
	}
	f, err := os.Open(filepath.Join(dir, "trace"))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var events []event
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if e, ok := parseEvent(lines.Text()); ok {
			events = append(events, e)
		}
	}
	return events, lines.Err()
}
