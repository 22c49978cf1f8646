package lab

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	crashGrace  = 200 * time.Millisecond // for the exit of a program that the test's last request has crashed
	stopGrace   = 2 * time.Second        // between the signals that end the lab's command
	codeSignal  = 128                    // plus the number of the signal that has ended a program
	codeStopped = codeSignal + int(unix.SIGTERM)
)

// warnOfCrash reports a failure of a node's program for which no command waits.
func (s *server) warnOfCrash(report string) {
	if !s.FailOnCrash {
		report += "\nTo make this fail the lab, add the line \"on-crash: fail\" to the topology file."
	}
	warn("%s", report)
}

// judge ends the schedule, and returns why the lab fails even if its command succeeds. Use server.verdict, which calls it once.
func (s *server) judge() error {
	failures := s.schedule.end()
	if s.FailOnCrash {
		time.Sleep(crashGrace)
		for _, n := range s.nodes {
			if how := n.crash.Load(); how != nil {
				failures = append(failures, n.Name+" "+*how)
			}
		}
	}
	if failures == nil {
		return nil
	}
	return errors.New("the lab has failed: " + strings.Join(failures, "; "))
}

// stop ends the lab as signals to it would. An interactive shell ignores the first, and restores its terminal at the second.
func (s *server) stop() {
	for _, sig := range []unix.Signal{unix.SIGTERM, unix.SIGHUP, unix.SIGKILL} {
		s.parent.Relay(sig)
		time.Sleep(stopGrace)
	}
}

// runCommand runs the lab's command in the tester, and returns its exit code. A command that was stopped has not passed.
func (s *server) runCommand(command []string) (int, error) {
	code, err := s.parent.Supervise(s.place(s.node(Tester)).spawner(command, os.ProcAttr{}))
	if err != nil {
		return 0, err
	}
	if s.journal.event("%s exited with code %d", Tester, code); s.stopped.Load() {
		code = codeStopped
	}
	return code, nil
}

// end dismantles the lab, explains a failure, and returns the lab's exit code for that of its command.
func (s *server) end(code int) int {
	failure := s.verdict()
	logs := s.journal.tails(true)
	s.network.mu.Lock() // for good, so that the captures end with a whole frame
	s.journal.close()   // only now, because a fault holds that lock while it writes to the journal
	s.dismantle()
	if code == 0 && failure == nil {
		return 0
	}
	s.printLogs(logs)
	if s.random {
		note("--seed %d repeats the random choices of the faults", s.Seed)
	}
	switch {
	case code != 0 && s.stopped.Load():
		note("it was stopped before its command had ended")
	case code != 0 && logs != "": // they have pushed the test's own words away
		note("the test exited with code %d", code)
	}
	if failure != nil {
		note("%v", failure)
	}
	return cmp.Or(code, 1)
}

// printLogs prints the ends of the nodes' logs, and says how to get the rest.
func (s *server) printLogs(logs string) {
	if logs != "" {
		fmt.Fprintln(os.Stderr, logs)
	}
	switch dir := cmp.Or(s.Logs, s.Dir); {
	case len(s.journal.outputs) == 0:
	case dir == "":
		note("--logs DIR keeps the whole logs and the timeline")
	default:
		note("the whole logs and the timeline are in %s", dir)
	}
}
