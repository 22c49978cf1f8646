package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"weave.example/weave/netns-tests/lab"
)

const (
	restartTime = 10 * time.Minute
	// restartCalm is how long replies must be steady before a try ends. It exceeds the time in which a path counts as lost.
	restartCalm = 2 * time.Second
	// restartRest is the least time between two restarts of one daemon. Its supervisor delays one that dies sooner.
	restartRest = 11 * time.Second
)

// restartCase is a kind of traffic, and the daemon on its way that restarts.
type restartCase struct {
	title string
	hosts int
	host  int
	line  lab.LineConfig
}

func restartCases() (all []restartCase) {
	password := []string{"--password", "a password for the bench"}
	for _, c := range []restartCase{
		{"direct", 2, 2, lab.LineConfig{}},
		{"relayed, an end restarts", 3, 3, lab.LineConfig{}},
		{"relayed, the relay restarts", 3, 2, lab.LineConfig{}},
		{"a user's, the sender restarts", 2, 1, lab.LineConfig{User: true}},
		{"a user's, the receiver restarts", 2, 2, lab.LineConfig{User: true}},
	} {
		all = append(all, c)
		c.title, c.line.Options = c.title+", password", password
		all = append(all, c)
	}
	return append(all, restartCase{"direct, password given at each launch", 2, 2, lab.LineConfig{Options: password, Again: password}})
}

// restartWays are the ways in which a daemon restarts.
var restartWays = []string{"upgrade", "crash"}

// restarts measures the longest gap in a stream of pings while a daemon restarts, in seconds. It covers weave and the builds of -also.
func restarts(p *plan) (figures, error) {
	type subject struct {
		restartCase
		*lab.Line
		build string
		last  time.Time
	}
	builds := map[string]string{"weave": ""}
	maps.Copy(builds, p.also)
	var subjects []*subject
	for _, c := range restartCases() {
		for _, build := range slices.Sorted(maps.Keys(builds)) {
			c.line.Bin = builds[build]
			l, err := lab.New(lab.Config{Hosts: c.hosts})
			if err != nil {
				return nil, err
			}
			defer l.Close()
			line, err := l.Line(c.line)
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", c.title, build, err)
			}
			subjects = append(subjects, &subject{c, line, build, time.Now()})
		}
	}
	gaps := map[string][]float64{}
	for round := range p.rounds {
		for _, way := range restartWays {
			for _, s := range subjects {
				<-time.After(time.Until(s.last.Add(restartRest)))
				key := restartKey(s.build, way, s.title)
				gap, err := s.Restart(s.host, way == "crash", restartCalm)
				if err != nil {
					return nil, fmt.Errorf("%s: %w", key, err)
				}
				s.last, gaps[key] = time.Now(), append(gaps[key], gap.Seconds())
				fmt.Fprintf(os.Stderr, "restart round %d of %d, %s: %.3f s\n", round+1, p.rounds, key, gap.Seconds())
			}
		}
	}
	got := figures{}
	for key, all := range gaps {
		got[key], got[key+longestSuffix] = median(all), slices.Max(all)
	}
	return got, nil
}

const longestSuffix = "/longest"

func restartKey(build, way, title string) string { return build + "/" + way + "/" + title }

// buildsOf returns the builds that the keys of f begin with, sorted.
func buildsOf(f figures) []string {
	builds := map[string]bool{}
	for key := range f {
		build, _, _ := strings.Cut(key, "/")
		builds[build] = true
	}
	return slices.Sorted(maps.Keys(builds))
}

func renderRestarts(f figures) string {
	head, rule, rows := "| traffic |", "|---|", make([]string, len(restartCases()))
	for _, build := range buildsOf(f) {
		for _, way := range restartWays {
			head, rule = head+" "+build+", "+way+" |", rule+"--:|"
			for i, c := range restartCases() {
				key := restartKey(build, way, c.title)
				rows[i] += fmt.Sprintf(" %.2f (%.2f) |", f[key], f[key+longestSuffix])
			}
		}
	}
	for i, c := range restartCases() {
		rows[i] = "| " + c.title + " |" + rows[i]
	}
	return "Seconds: the median, and the longest in parentheses.\n\n" + head + "\n" + rule + "\n" + strings.Join(rows, "\n") + "\n\n"
}
