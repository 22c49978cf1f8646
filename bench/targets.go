package main

import (
	"cmp"
	"fmt"
)

// target is one performance goal.
type target struct {
	what     string
	underlay string
	figure   string
	atMost   bool // else at least
	factor   float64
	against  string // a contender, bestPeer, or a unit for an absolute figure
	who      string // the contender that must reach it; "weave" if empty
}

const bestPeer = "best peer"

// targets lists what a release is held to. A target appears in a run that measures its contenders; "0.4.0" is a label of -also.
func targets() []target {
	all := []target{
		{"one stream", "N1500", "tcp1", false, 2, "wireguard-go", ""},
		{"one stream", "N1500", "tcp1", false, 1.9, "nebula", ""},
		{"one stream without root", "N1500", "tcp1", false, 0.8, "weave", "weave-user"},
		{"CPU-seconds per GB", "N1500", "tcp1.cpu", true, 0.45, "wireguard-go", ""},
		{"datagrams of 1,200 B without loss", "N1500", "udp1200.noloss", false, 1.5, bestPeer, ""},
		{"round trip p50", "N1500", "p50", true, 0.8, bestPeer, ""},
		{"round trip p50", "N1500", "p50", true, 1.05, "weave-user", ""},
		{"round trip p99", "N1500", "p99", true, 1, "fastd", ""},
		{"round trip p99", "busy", "p99", true, 1, "fastd", ""},
		{"round trip beside a stream, p50", "N1500", "beside", true, 1, bestPeer, ""},
		{"connections a second", "N1500", "cps", false, 1, bestPeer, ""},
		{"connections a second", "N1500", "cps", false, 1, "0.4.0", ""},
		{"Docker, one stream", "N1500", "tcp1", false, 0.95, "docker-overlay", "docker-weave"},
		{"Docker with a policy, one stream", "N1500", "tcp1", false, 0.95, "docker-overlay", "docker-policy"},
		{"Docker, connections a second", "N1500", "cps", false, 1, "docker-overlay", "docker-weave"},
		{"Docker with a policy, connections a second", "N1500", "cps", false, 0.85, "docker-overlay", "docker-policy"},
		{"RSS after the load", "N1500", "after", true, 60, "MB", ""},
	}
	for _, daemon := range crowdedDaemons {
		for _, gap := range [][2]string{{"an upgrade", "traffic"}, {"a crash", "crash: traffic"}} {
			what := fmt.Sprintf("gap of %s, %s daemon, 1,000 containers", gap[0], daemon)
			all = append(all, target{what, "containers", crowdedKey("weave", daemon, 1000, gap[1]), true, 1.5, "s", ""})
		}
	}
	return all
}

// renderTargets returns a table that compares the results with the targets.
func renderTargets(results []result) string {
	rows := [][]string{{"target", "underlay", "wanted", "measured", "reached"}}
	for _, t := range targets() {
		for _, r := range results {
			if r.underlay.name != t.underlay {
				continue
			}
			got, against, ok := t.measured(r)
			if !ok {
				continue
			}
			sign, reached := "≥", "no"
			if t.atMost {
				sign = "≤"
			}
			if t.atMost == (got <= t.factor) || got == t.factor {
				reached = "yes"
			}
			rows = append(rows, []string{t.what, t.underlay, fmt.Sprintf("%s %g %s", sign, t.factor, against), fmt.Sprintf("%.2f", got), reached})
		}
	}
	if len(rows) == 1 {
		return ""
	}
	return "### Targets\n\nRatios of medians within this run.\n\n" + markdown(rows)
}

// measured returns the target's measured value and the label of its baseline or unit.
func (t target) measured(r result) (got float64, against string, ok bool) {
	if r.special != nil {
		got, ok = r.special[t.figure]
		return got, t.against, ok
	}
	w := r.find(cmp.Or(t.who, "weave"))
	if w == nil || len(w.figures[t.figure]) == 0 {
		return 0, "", false
	}
	if t.against == "MB" {
		return median(w.figures[t.figure]), t.against, true
	}
	other := r.find(t.against)
	against = "×"
	if t.against == bestPeer {
		other = r.best(t.figure, t.atMost)
		against = "× the best peer,"
	}
	if other == nil {
		return 0, "", false
	}
	got, ok = quotient(w, other, t.figure)
	return got, against + " " + other.title, ok
}

// best returns the user-space competitor (entry.peer) with the highest median for figure, or with the lowest.
func (r *result) best(figure string, lowest bool) *contender {
	var best *contender
	for _, c := range r.contenders {
		if !c.peer || len(c.figures[figure]) == 0 {
			continue
		}
		if best == nil || (median(c.figures[figure]) < median(best.figures[figure])) == lowest {
			best = c
		}
	}
	return best
}
