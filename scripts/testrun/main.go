// Command testrun runs areas of tests side by side, and summarises their results. It prints each failure with its output, each reason
// for a skip, the times, and a last line "N passed, N failed, N skipped". Its exit code is 1 if anything failed.
//
//	testrun [-no-skips] [-lanes N] [-ledger FILE] PROGRAM STAGE...
//	testrun -audit <FILE
//
// A stage is a list of areas. They start in that order as lanes become free, and the next stage starts when all have ended.
// "PROGRAM AREA" must print the events of `go test -json`, and "PROGRAM AREA PACKAGE TEST" those of one test.
//
// A test with subtests counts as its subtests, unless it failed on its own. A package that did not finish (build failure, panic, timeout)
// counts as one failure.
//
// Each failed test runs once more, after all others have ended. If it passes then, it counts as passed and as flaky. A test whose output
// shows a data race, a panic or a fatal error gets no second run. After SIGINT or SIGTERM, each area that has not ended counts as failed.
//
// With -ledger, it appends to a file which tests ran and which did not. With -audit, it reads the ledger of the whole gate, and fails
// unless each test ran in some area, or repeats a test that did.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// outputGrace is how long a program's children may keep its output open after it has exited, or after a signal.
const outputGrace = 5 * time.Second

func main() {
	strict := flag.Bool("no-skips", false, "count a skipped test as failed")
	lanes := flag.Int("lanes", 1, "how many areas run at once")
	ledger := flag.String("ledger", os.DevNull, "append the tests that ran, and those that did not, to this `file`")
	audits := flag.Bool("audit", false, "check the ledger on standard input")
	flag.Parse()
	if *audits {
		if !audit(os.Stdout, os.Stdin) {
			os.Exit(1)
		}
		return
	}
	if flag.NArg() < 2 || *lanes < 1 {
		fmt.Fprintln(os.Stderr, "usage: testrun [-no-skips] [-lanes N] [-ledger FILE] PROGRAM STAGE...")
		os.Exit(2)
	}
	file, err := os.OpenFile(*ledger, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	s := newSummary(os.Stdout, *strict)
	s.ledger = file
	s.runAll(ctx, flag.Arg(0), *lanes, flag.Args()[1:])
	stop()
	if !s.finish() {
		os.Exit(1)
	}
}

func (s *summary) runAll(ctx context.Context, program string, lanes int, stages []string) {
	for _, stage := range stages {
		var running errgroup.Group
		running.SetLimit(lanes)
		for _, area := range strings.Fields(stage) {
			running.Go(func() error {
				s.run(ctx, program, area)
				return nil
			})
		}
		_ = running.Wait()
	}
	if ctx.Err() == nil {
		s.retry(func(second *summary, k key) { second.run(ctx, program, k.Area, k.Package, k.Test) })
	}
}

// run adds the events of one run of the program.
func (s *summary) run(ctx context.Context, program, area string, test ...string) {
	began := time.Now()
	events := &eventWriter{s: s, area: area}
	cmd := exec.CommandContext(ctx, program, append([]string{area}, test...)...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = events, os.Stderr, outputGrace
	err := cmd.Run()
	events.flush()
	var processor time.Duration
	if p := cmd.ProcessState; p != nil {
		processor = p.UserTime() + p.SystemTime()
		if p.Success() {
			err = nil
		}
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	s.endArea(area, err, time.Since(began), processor)
}
