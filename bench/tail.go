package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	tailTrips = 100_000
	tailFor   = time.Minute // at most
)

// A cause is what a frame waits for.
type cause int

const (
	inApplication cause = iota
	inDaemon
	behindDaemon
	behindApplication
	behindOther
	wakingProcessor
	causes
)

var causeTitles = [causes]string{
	"applications run", "daemons run", "queued behind a daemon", "behind an application", "behind other tasks", "idle processor wakes",
}

// tailShares are the round trips that the table describes: the slowest of these fractions of all.
var tailShares = []struct {
	title string
	one   int // in so many
}{{"all", 1}, {"slowest 1 %", 100}, {"slowest 0.1 %", 1000}}

// spent is the time of a round trip, by cause.
type spent [causes]time.Duration

func (s spent) total() (sum time.Duration) {
	for _, d := range s {
		sum += d
	}
	return sum
}

func tailFigure(one int, c cause) string { return fmt.Sprintf("tail%d.%d", one, c) }

// tail traces the scheduler and the interfaces during many round trips, and returns where their time goes.
func tail(c *contender, _ options, _ *meter) (figures, error) {
	var trips []trip
	points := []string{"net:net_dev_queue", "sched:sched_switch", "sched:sched_waking", "sched:sched_migrate_task"}
	events, err := traced(points, func() (err error) {
		trips, err = pingPongs(c, tailTrips, tailFor)
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(events) == 0 || events[0].at > trips[0].from {
		return nil, errors.New("the trace does not cover all round trips")
	}
	all := explain(trips, events, c.dev)
	slices.SortFunc(all, func(a, b spent) int { return cmp.Compare(b.total(), a.total()) })
	got := figures{}
	for _, share := range tailShares {
		slowest := all[:len(all)/share.one]
		for _, s := range slowest {
			for why, d := range s {
				got[tailFigure(share.one, cause(why))] += micro(d) / float64(len(slowest))
			}
		}
	}
	return got, nil
}

// explain divides each round trip among the causes. One task at a time holds the frame: the one that queues it on an interface next.
// dev is the applications' interface.
func explain(trips []trip, events []event, dev string) []spent {
	isStep := steps(events, len(trips))
	s := scheduler{running: map[int]int{}, queued: map[int]int{}, roles: map[int]cause{}}
	holders := make([]event, len(events)+1) // for each event, the first step from there on
	for i, e := range slices.Backward(events) {
		if holders[i] = holders[i+1]; isStep(e) {
			holders[i] = e
			if _, known := s.roles[e.task]; !known {
				s.roles[e.task] = inDaemon
			}
			if e.field("dev") == dev {
				s.roles[e.task] = inApplication
			}
		}
	}
	out, next, client, sender := make([]spent, len(trips)), 0, holders[0].task, 0
	for i, t := range trips {
		for at := t.from; at < t.to; {
			for ; next < len(events) && events[next].at <= at; next++ {
				if s.apply(events[next]); holders[next].at == events[next].at {
					sender = holders[next].task
				}
			}
			until, holder := t.to, holders[next]
			if next < len(events) {
				until = min(until, events[next].at)
			}
			if holder.at > t.to || holder.task == 0 {
				holder.task = client
			}
			why, awake := s.state(holder.task)
			if !awake { // the sender has yet to wake it
				why, _ = s.state(sender)
			}
			out[i][why] += until - at
			at = until
		}
	}
	return out
}

// steps returns a function that reports whether an event is a step of the round trips. Other frames, such as heartbeats, are rare.
func steps(events []event, trips int) func(event) bool {
	kind := func(e event) [2]string { return [2]string{e.field("dev"), e.field("len")} }
	count := map[[2]string]int{}
	for _, e := range events {
		if e.name == "net_dev_queue" {
			count[kind(e)]++
		}
	}
	return func(e event) bool { return e.name == "net_dev_queue" && count[kind(e)] >= trips }
}

// scheduler follows the kernel's scheduler through a trace. Task 0 is an idle processor.
type scheduler struct {
	running map[int]int   // the task of each processor
	queued  map[int]int   // the processor of each runnable task
	roles   map[int]cause // inApplication or inDaemon, for the tasks that carry the frames
}

func (s *scheduler) apply(e event) {
	switch s.running[e.cpu] = e.task; e.name {
	case "sched_waking":
		s.queued[e.number("pid")] = e.number("target_cpu")
	case "sched_migrate_task":
		s.queued[e.number("pid")] = e.number("dest_cpu")
	case "sched_switch":
		s.running[e.cpu] = e.number("next_pid")
		if s.queued[e.task] = e.cpu; !strings.HasPrefix(e.field("prev_state"), "R") {
			delete(s.queued, e.task)
		}
	}
}

// state returns what a frame waits for while a task holds it, and whether the task is awake.
func (s *scheduler) state(task int) (why cause, awake bool) {
	for _, running := range s.running {
		if running == task {
			return s.roles[task], true
		}
	}
	cpu, awake := s.queued[task]
	role, carries := s.roles[s.running[cpu]]
	switch {
	case awake && s.running[cpu] == 0:
		return wakingProcessor, true
	case !awake || !carries:
		return behindOther, awake
	case role == inDaemon:
		return behindDaemon, true
	}
	return behindApplication, true
}

// renderTail returns the table of the work "tail", or "" if it was not measured.
func renderTail(r result) string {
	rows := [][]string{append([]string{"µs of a round trip", "mean"}, causeTitles[:]...)}
	for _, share := range tailShares {
		for _, c := range r.contenders {
			if len(c.figures[tailFigure(share.one, inApplication)]) == 0 {
				continue
			}
			row, sum := []string{c.title + ", " + share.title, ""}, 0.0
			for why := range causes {
				part := median(c.figures[tailFigure(share.one, why)])
				row, sum = append(row, fmt.Sprintf("%.0f", part)), sum+part
			}
			row[1] = fmt.Sprintf("%.0f", sum)
			rows = append(rows, row)
		}
	}
	if len(rows) == 1 {
		return ""
	}
	return markdown(rows)
}
