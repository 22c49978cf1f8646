package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"weave.example/weave/netns-tests/lab"
)

const (
	crowdedTime = 15 * time.Minute
	// crowdedServer is the containers' name server. It does not exist, so only the interception of their queries can answer.
	crowdedServer = "192.0.2.53"
	// crowdedProbes is the number of containers whose traffic and names are watched. Each takes a tenth of a processor from the restart.
	crowdedProbes = 2
)

var (
	crowdedSizes   = []int{5, 200, 1000}
	crowdedDaemons = []string{"root's", "a user's"}
	crowdedFigures = []string{"restart", "traffic", "names", "crash: traffic", "crash: names"}
)

// crowded is a line of two hosts, of which the second has many containers.
type crowded struct {
	*lab.Line
	build      string
	from       *lab.NS // a container of the first host
	containers []*lab.NS
	addresses  []string
	last       time.Time // of the last restart
}

// crowdedRestarts measures restarts of a daemon with many containers, in seconds. It covers weave and the builds of -also.
func crowdedRestarts(p *plan) (figures, error) {
	got := figures{}
	var errs []error
	for _, daemon := range crowdedDaemons {
		if err := restartDaemons(p, daemon, got); err != nil {
			errs = append(errs, fmt.Errorf("%s daemon: %w", daemon, err))
		}
	}
	return got, errors.Join(errs...)
}

// restartDaemons adds the medians for one kind of daemon to got. The builds take turns, and one that fails drops out.
func restartDaemons(p *plan, daemon string, got figures) (failed error) {
	builds := map[string]string{"weave": ""}
	maps.Copy(builds, p.also)
	var subjects []*crowded
	for _, build := range slices.Sorted(maps.Keys(builds)) {
		l, err := lab.New(lab.Config{Hosts: 2})
		if err != nil {
			return err
		}
		defer l.Close()
		s := &crowded{build: build, last: time.Now()}
		if s.Line, err = l.Line(lab.LineConfig{User: daemon != crowdedDaemons[0], Bin: builds[build]}); err != nil {
			return err
		}
		if s.from, _, err = s.Start(1, "far"); err != nil {
			return err
		}
		subjects = append(subjects, s)
	}
	for _, size := range crowdedSizes {
		all := map[string][]float64{}
		for _, s := range subjects {
			if err := s.fill(size); err != nil {
				return errors.Join(failed, err)
			}
		}
		for round := range p.rounds {
			for _, crash := range []bool{false, true} {
				for _, s := range rotated(subjects, round) {
					one, err := s.restart(crash)
					if err != nil {
						failed = errors.Join(failed, fmt.Errorf("%s, %d containers: %w", s.build, size, err))
						subjects = slices.DeleteFunc(subjects, func(other *crowded) bool { return other == s })
						continue
					}
					for figure, v := range one {
						key := crowdedKey(s.build, daemon, size, figure)
						all[key] = append(all[key], v)
					}
					fmt.Fprintf(os.Stderr, "containers round %d of %d, %s, %s, %d: %v\n", round+1, p.rounds, s.build, daemon, size, one)
				}
			}
		}
		for key, values := range all {
			got[key] = median(values)
		}
	}
	return failed
}

// fill starts containers until there are size.
func (s *crowded) fill(size int) error {
	for len(s.containers) < size {
		ns, addr, err := s.Start(2, fmt.Sprint("c", len(s.containers)))
		if err != nil {
			return err
		}
		s.containers, s.addresses = append(s.containers, ns), append(s.addresses, addr)
	}
	return nil
}

// restart restarts the second host's daemon once. It returns the longest gaps in the traffic and the names of the watched containers, and
// the time of the commands unless the daemon crashes.
func (s *crowded) restart(crash bool) (figures, error) {
	got, prefix := figures{}, ""
	if crash {
		prefix = "crash: "
		<-time.After(time.Until(s.last.Add(restartRest)))
	}
	disturb := func() error {
		began := time.Now()
		err := s.Relaunch(2, crash)
		if !crash {
			got["restart"] = time.Since(began).Seconds()
		}
		return err
	}
	calm := restartCalm // only for the innermost watch: the others run meanwhile
	watch := func(figure string, gap func(calm time.Duration, disturb func() error) (time.Duration, error)) {
		inner, wait := disturb, calm
		calm, disturb = 0, func() error {
			longest, err := gap(wait, inner)
			got[prefix+figure] = max(got[prefix+figure], longest.Seconds())
			return err
		}
	}
	for i := range crowdedProbes {
		at := i * (len(s.containers) - 1) / (crowdedProbes - 1)
		watch("traffic", func(calm time.Duration, disturb func() error) (time.Duration, error) {
			return s.from.Gap(s.addresses[at], calm, 2*time.Minute, disturb)
		})
		watch("names", func(calm time.Duration, disturb func() error) (time.Duration, error) {
			return s.containers[at].NameGap(crowdedServer, "c0.weave.local", calm, 2*time.Minute, disturb)
		})
	}
	err := disturb()
	s.last = time.Now()
	return got, err
}

func crowdedKey(build, daemon string, size int, figure string) string {
	return fmt.Sprintf("%s/%s/%d/%s", build, daemon, size, figure)
}

func renderCrowded(f figures) string {
	text := "Seconds: the median of the restart, and of the longest gaps in traffic and names.\n\n" +
		"| daemon | containers | build | " + strings.Join(crowdedFigures, " | ") + " |\n|---|--:|---|" + strings.Repeat("--:|", len(crowdedFigures)) + "\n"
	for _, daemon := range crowdedDaemons {
		for _, size := range crowdedSizes {
			for _, build := range buildsOf(f) {
				if _, measured := f[crowdedKey(build, daemon, size, crowdedFigures[0])]; !measured {
					continue
				}
				text += fmt.Sprintf("| %s | %d | %s |", daemon, size, build)
				for _, figure := range crowdedFigures {
					text += fmt.Sprintf(" %.2f |", f[crowdedKey(build, daemon, size, figure)])
				}
				text += "\n"
			}
		}
	}
	return text + "\n"
}
