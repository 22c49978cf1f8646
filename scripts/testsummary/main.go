// Command testsummary summarises the output of `go test -json`. It prints each failure with its output, each skipped test with its reason,
// and a last line "N passed, N failed, N skipped". Its exit code is 1 if anything failed.
//
//	testsummary [-no-skips PACKAGES] [-again PROGRAM] [FILE...]
//
// It reads all files at the same time, so they may be pipes from tests that run
// side by side. Without files it reads standard input.
//
// A test with subtests counts as its subtests, unless it failed on its own. A package that did not finish (build failure, panic, timeout)
// counts as one failure.
//
// With -again each failed test runs once more, after all others have ended. If
// it passes then, it counts as passed and is listed as flaky.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
)

func main() {
	strict := flag.String("no-skips", "", "a skipped test in one of these packages (comma-separated) or below it counts as failed")
	again := flag.String("again", "", "`program` that takes a package and a -run pattern, and prints the events of those tests")
	flag.Parse()
	s := newSummary(os.Stdout, *strict)
	if flag.NArg() == 0 {
		s.read(os.Stdin)
	}
	var readers sync.WaitGroup
	for _, path := range flag.Args() {
		readers.Go(func() { s.readFile(path) })
	}
	readers.Wait()
	if *again != "" {
		s.retry(func(k key) io.Reader {
			cmd := exec.Command(*again, k.Package, "^"+k.Test+"$")
			cmd.Stderr = os.Stderr
			events, _ := cmd.Output() // the failure stands unless the events show a pass
			return bytes.NewReader(events)
		})
	}
	if !s.finish() {
		os.Exit(1)
	}
}

// event is one line of go test -json (cmd/test2json).
type event struct {
	Action      string
	Package     string
	ImportPath  string // of build output
	Test        string
	Output      string
	FailedBuild string
	Elapsed     float64
}

func (s *summary) readFile(path string) {
	f, err := os.Open(path)
	if err != nil {
		s.unreadable(err)
		return
	}
	defer f.Close()
	s.read(f)
}

// read adds all events of r. It prints other lines, such as a linker's, unchanged. It may be called concurrently.
func (s *summary) read(r io.Reader) {
	lines := bufio.NewReader(r)
	for {
		line, err := lines.ReadBytes('\n')
		s.mu.Lock()
		if e := (event{}); json.Unmarshal(line, &e) == nil && e.Action != "" {
			s.add(e)
		} else {
			_, _ = s.out.Write(line)
		}
		s.mu.Unlock()
		if err == io.EOF {
			return
		}
		if err != nil {
			s.unreadable(err)
			return
		}
	}
}

// unreadable counts lost events as a failure.
func (s *summary) unreadable(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.report(key{}, fmt.Sprintf("FAIL  testsummary: %v\n", err))
}
