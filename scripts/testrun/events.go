package main

import (
	"bytes"
	"encoding/json"
)

// event is one line of go test -json (cmd/test2json).
type event struct {
	Area        string `json:"-"`
	Action      string
	Package     string
	ImportPath  string // of build output
	Test        string
	Output      string
	FailedBuild string
	Elapsed     float64
}

// An eventWriter adds an area's events to a summary. It prints other lines, such as a linker's, unchanged.
type eventWriter struct {
	s       *summary
	area    string
	partial []byte // an incomplete line
}

func (w *eventWriter) Write(p []byte) (int, error) {
	for line := range bytes.Lines(p) {
		w.partial = append(w.partial, line...)
		if bytes.HasSuffix(line, []byte("\n")) {
			w.flush()
		}
	}
	return len(p), nil
}

// flush processes the line that has been written so far.
func (w *eventWriter) flush() {
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	if e := (event{Area: w.area}); json.Unmarshal(w.partial, &e) == nil && e.Action != "" {
		w.s.add(e)
	} else {
		_, _ = w.s.out.Write(w.partial)
	}
	w.partial = w.partial[:0]
}
