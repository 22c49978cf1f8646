package lab

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/stack/faults"
)

// A Fault changes the links between groups of nodes. Settings that are nil keep their values.
type Fault struct {
	// Groups holds comma-separated lists of names. The fault applies between any two groups. A single group stands against all other nodes,
	// and no group selects all links between nodes.
	Groups []string
	OneWay bool // only from each group to the later ones
	Match  faults.Match

	Clear   bool // first remove all faults but cuts and flaps
	Cut     *bool
	Flap    *time.Duration
	Delay   *time.Duration
	Jitter  *time.Duration
	Reorder *bool
	Rate    *int64

	Loss, Reset, Corrupt, Duplicate *float64
}

// removes reports whether the fault only ends other faults. Unless it names the other side, it then includes the tester's links.
func (f Fault) removes() bool {
	return (f.Cut == nil || !*f.Cut) && (f.Flap == nil || *f.Flap == 0) && f.Delay == nil && f.Rate == nil && !f.random()
}

// random reports whether the fault sets something that depends on the seed.
func (f Fault) random() bool {
	return f.Jitter != nil || cmp.Or(f.Loss, f.Reset, f.Corrupt, f.Duplicate) != nil
}

// targets returns the links that the fault changes, among those from one node to another. Without a Match, a fault that ends others ends
// them for all protocols and ports.
func (f Fault) targets(s *faults.Switch, from, to int) []faults.Link {
	ends := f.removes() && f.Reorder == nil
	if ends && f.Match == (faults.Match{}) {
		return s.Links(from, to)
	}
	if l, exists := s.Link(from, to, f.Match); exists || !ends {
		return []faults.Link{l}
	}
	return nil
}

// groups returns the ports in each of the fault's groups, of which there are at least two.
func (f Fault) groups(nodes []Node) (groups [][]int, err error) {
	var named, others []int
	for _, list := range f.Groups {
		group, err := findNodes(nodes, list)
		if err != nil {
			return nil, err
		}
		for _, i := range group {
			if slices.Contains(named, i) {
				return nil, fmt.Errorf("%s is named twice: a node can be on one side only", nodes[i].Name)
			}
			named = append(named, i)
		}
		groups = append(groups, group)
	}
	for i, n := range nodes {
		if !slices.Contains(named, i) && (n.Name != Tester || f.removes()) {
			others = append(others, i)
		}
	}
	switch {
	case len(groups) == 0 && f.OneWay:
		return nil, errors.New("--one-way needs the nodes that send, and optionally those that receive")
	case len(groups) == 0:
		return slices.Collect(slices.Chunk(others, 1)), nil
	case len(groups) == 1 && len(others) == 0:
		return nil, fmt.Errorf("no node is left on the other side of %s: separate the sides by a space", f.Groups[0])
	case len(groups) == 1:
		groups = append(groups, others)
	}
	return groups, nil
}

// changes returns what the fault changes in a switch, or an error if that leaves a link with invalid settings.
func (f Fault) changes(nodes []Node, s *faults.Switch) ([]faults.Change, error) {
	groups, err := f.groups(nodes)
	if err != nil {
		return nil, err
	}
	var changes []faults.Change
	for i, senders := range groups {
		for j, receivers := range groups {
			if i == j || f.OneWay && j < i {
				continue
			}
			for _, from := range senders {
				for _, to := range receivers {
					for _, l := range f.targets(s, from, to) {
						next, err := f.appliedTo(l.Faults)
						if err != nil {
							return nil, fmt.Errorf("from %s to %s: %w", nodes[from].Name, nodes[to].Name, err)
						}
						changes = append(changes, faults.Change{From: from, To: to, Match: l.Match, Faults: next})
					}
				}
			}
		}
	}
	if len(changes) == 0 && f.Match != (faults.Match{}) && f.removes() {
		return nil, errors.New("no fault of these links was set with this --protocol and --port: repeat those of the fault, or leave them out")
	}
	return changes, nil
}

func (f Fault) appliedTo(old faults.Faults) (faults.Faults, error) {
	next := old
	if f.Clear {
		next = faults.Faults{Cut: old.Cut, Flap: old.Flap}
	}
	set(&next.Cut, f.Cut)
	set(&next.Flap, f.Flap)
	set(&next.Delay, f.Delay)
	set(&next.Jitter, f.Jitter)
	set(&next.Reorder, f.Reorder)
	set(&next.Loss, f.Loss)
	set(&next.Reset, f.Reset)
	set(&next.Corrupt, f.Corrupt)
	set(&next.Duplicate, f.Duplicate)
	set(&next.Rate, f.Rate)
	switch {
	case next.Jitter > next.Delay:
		return old, fmt.Errorf("the jitter of %v exceeds the delay of %v: raise --delay or lower --jitter", next.Jitter, next.Delay)
	case f.Reorder != nil && next.Reorder && next.Jitter == 0:
		return old, errors.New("--reorder lets jitter reorder packets: add --jitter")
	}
	return next, nil
}

func set[T any](field, value *T) {
	if value != nil {
		*field = *value
	}
}

var protocols = map[uint8]string{faults.ICMP: "icmp", faults.TCP: "tcp", faults.UDP: "udp"}

// ParseMatch parses the name of a protocol and a port. Each may be empty.
func ParseMatch(protocol, port string) (m faults.Match, err error) {
	for number, name := range protocols {
		if strings.EqualFold(name, protocol) {
			m.Protocol = number
		}
	}
	number, err := strconv.ParseUint(port, 10, 16)
	switch m.Port = uint16(number); {
	case protocol != "" && m.Protocol == 0:
		return m, fmt.Errorf("invalid value %q for --protocol: should be tcp, udp or icmp", protocol)
	case port != "" && (err != nil || m.Port == 0):
		return m, fmt.Errorf("invalid value %q for --port: should be a number from 1 to 65535", port)
	case port != "" && m.Protocol == faults.ICMP:
		return m, errors.New("icmp has no ports: leave out --port")
	}
	return m, nil
}

// ParseTime parses a delay, a jitter or a period.
func ParseTime(text string) (time.Duration, error) {
	d, err := spelling.ParseDuration(text)
	if err != nil || d < 0 || d > 24*time.Hour {
		return 0, errors.New("should be a time of up to 24h, such as 40ms or 10s")
	}
	return d, nil
}

// ParsePercent parses a percentage and returns a probability. The percent sign is required, because tools differ on what 0.1 means.
func ParsePercent(text string) (float64, error) {
	number, ok := strings.CutSuffix(text, "%")
	percent, err := strconv.ParseFloat(number, 64)
	if text == "0" || ok && err == nil && percent >= 0 && percent <= 100 {
		return percent / 100, nil
	}
	return 0, errors.New("should be from 0% to 100%, such as 1% or 0.5%")
}

var (
	rateSyntax = regexp.MustCompile(`^([0-9.]+)([kmg]?)bit(/s)?$`)
	rateUnits  = map[string]float64{"": 1, "k": 1e3, "m": 1e6, "g": 1e9}
)

// ParseRate parses a rate in the syntax of tc(8) and returns bits per second. It refuses "mbps", by which tc means bytes.
func ParseRate(text string) (int64, error) {
	if text == "0" {
		return 0, nil
	}
	if m := rateSyntax.FindStringSubmatch(strings.ToLower(text)); m != nil {
		number, err := strconv.ParseFloat(m[1], 64)
		if rate := number * rateUnits[m[2]]; err == nil && rate >= 1e3 && rate <= 1e11 {
			return int64(rate + 0.5), nil
		}
	}
	return 0, errors.New("should be from 1kbit to 100gbit, such as 20mbit, or 0 for no limit")
}
