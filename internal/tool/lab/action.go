package lab

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/stack/faults"
)

// An Action is a fault of links or of processes. It has either Fault or Signal.
type Action struct {
	Text   string        // the command without its time, for the timeline
	After  time.Duration // counts from the request or, in a topology, from when the lab is ready
	Fault  *Fault
	Signal *Signal
}

func (a Action) scheduled() string { return fmt.Sprintf("%s --after %v", a.Text, a.After) }

// A Signal goes to all processes of nodes.
type Signal struct {
	Nodes   string // comma-separated
	Signal  unix.Signal
	Restart bool // end the processes, and start the nodes' programs again
	NoWait  bool // do not wait until those are ready
}

// ParseSignal parses the name or the number of a signal.
func ParseSignal(text string) (unix.Signal, error) {
	if n, err := strconv.Atoi(text); err == nil && n > 0 && n <= 64 {
		return unix.Signal(n), nil
	}
	if sig := unix.SignalNum("SIG" + strings.TrimPrefix(strings.ToUpper(text), "SIG")); sig != 0 {
		return sig, nil
	}
	return 0, errors.New("should be a signal such as TERM, HUP or 15")
}

// targets returns the indexes of the nodes that get a signal.
func (c Config) targets(sig Signal) ([]int, error) {
	all := c.all()
	group, err := findNodes(all, sig.Nodes)
	for _, i := range group {
		switch n := all[i]; {
		case n.Name == Tester:
			return nil, errors.New("the tester runs the lab's command, and cannot be killed or paused: name a node")
		case i > len(c.Nodes):
			return nil, fmt.Errorf("%s stands for clients outside the lab, which cannot be killed or paused: use 'weave lab cut %[1]s'", entrance)
		case sig.Restart && !n.Host && !c.Setups[n.Name].hasProgram():
			return nil, fmt.Errorf("%s has no program to restart: give it a command in the topology file, or use kill and exec", n.Name)
		}
	}
	slices.Sort(group)
	return slices.Compact(group), err
}

// CheckActions returns the index of the first of the lab's actions that will fail, and why.
func (c Config) CheckActions() (int, error) {
	nodes := c.all()
	s := faults.NewSwitch(len(nodes), 0, nil)
	for _, a := range inOrder(c.Actions) {
		var changes []faults.Change
		var err error
		switch {
		case a.Fault != nil:
			changes, err = a.Fault.changes(nodes, s)
		case a.After == 0:
			err = errors.New("no program runs at the start: add a time such as --after 10s")
		default:
			_, err = c.targets(*a.Signal)
		}
		if err != nil {
			return slices.Index(c.Actions, a), err
		}
		s.Apply(time.Time{}, changes...)
	}
	return 0, nil
}

func inOrder(actions []Action) []Action {
	return slices.SortedStableFunc(slices.Values(actions), func(a, b Action) int { return cmp.Compare(a.After, b.After) })
}

// request performs a client's action, or schedules it.
func (s *server) request(a Action) (err error) {
	switch {
	case a.Fault != nil:
		_, err = a.Fault.groups(s.all())
	case a.Signal != nil:
		_, err = s.targets(*a.Signal)
	default:
		err = errors.New("the request has no action")
	}
	switch {
	case err != nil:
		return err
	case a.After > 0:
		s.schedule.add([]Action{a}, s.performLate)
		return nil
	}
	return s.perform(a)
}

// perform performs an action and notes it in the timeline. When it returns, a fault applies to every frame that has not arrived yet.
func (s *server) perform(a Action) (err error) {
	if a.Signal != nil {
		return s.signal(a.Text, *a.Signal)
	}
	s.network.settled(func(fabric *faults.Switch) {
		var changes []faults.Change
		if changes, err = a.Fault.changes(s.all(), fabric); err == nil {
			s.journal.event("%s", a.Text)
			fabric.Apply(time.Now(), changes...)
			s.random = s.random || a.Fault.random()
		}
	})
	return err
}

// performLate performs a scheduled action. It does not wait for readiness, which would delay the next one.
func (s *server) performLate(a Action) bool {
	if a.Signal != nil {
		a.Signal.NoWait = true
	}
	err := s.perform(a)
	if err != nil {
		s.journal.event("%s failed: %v", a.Text, err)
		note("%q failed: %v", a.Text, err)
	}
	return err == nil
}

// A schedule performs actions at their times.
type schedule struct {
	mu       sync.Mutex
	pending  []*Action
	failures []string
	ended    bool
}

// add calls perform for each action in turn, once its time has passed.
func (s *schedule) add(actions []Action, perform func(Action) (ok bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	start := time.Now()
	actions = inOrder(actions)
	for i := range actions {
		s.pending = append(s.pending, &actions[i])
	}
	go func() {
		for i, a := range actions {
			time.Sleep(time.Until(start.Add(a.After)))
			s.mu.Lock()
			s.pending = slices.DeleteFunc(s.pending, func(p *Action) bool { return p == &actions[i] })
			ended := s.ended
			s.mu.Unlock()
			if !ended && !perform(a) {
				s.mu.Lock()
				s.failures = append(s.failures, fmt.Sprintf("%q failed", a.scheduled()))
				s.mu.Unlock()
			}
		}
	}()
}

// texts returns the commands of the actions whose time has not come.
func (s *schedule) texts() (all []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.pending {
		all = append(all, a.scheduled())
	}
	return all
}

// end stops the schedule for good, and warns of the actions that are left. It describes those that have failed.
func (s *schedule) end() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	for _, a := range s.pending {
		warn("it has ended before %q", a.scheduled())
	}
	return slices.Clone(s.failures)
}
