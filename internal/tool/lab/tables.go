package lab

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"weave.example/weave/stack/faults"
)

// maxRows is the length of a table above which rows that are alike are joined. A table that is still longer is cut off.
const maxRows = 50

// String returns tables of the nodes, and of the links that have faults or have dropped frames.
func (s *Status) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Lab %s, seed %d\n", s.Name, s.Seed)
	table(&b, "NODE\tADDRESS\tPROCESSES\tNOTES", nodeRows(s.Nodes))
	table(&b, "FROM\tTO\tFAULTS\tPASSED\tDROPPED", s.linkRows())
	table(&b, "SCHEDULED", s.Scheduled)
	return b.String()
}

func table(out io.Writer, heading string, rows []string) {
	if len(rows) == 0 {
		return
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\n%s\n%s\n", heading, strings.Join(rows[:min(len(rows), maxRows)], "\n"))
	w.Flush()
	if len(rows) > maxRows {
		fmt.Fprintf(out, "… and %d more rows, which --json has\n", len(rows)-maxRows)
	}
}

// groupBy returns the items with equal keys, in the order of their first ones.
func groupBy[T any, K comparable](items []T, key func(T) K) (groups [][]T) {
	index := map[K]int{}
	for _, item := range items {
		k := key(item)
		if _, ok := index[k]; !ok {
			index[k], groups = len(groups), append(groups, nil)
		}
		groups[index[k]] = append(groups[index[k]], item)
	}
	return groups
}

func nodeRows(nodes []NodeStatus) (rows []string) {
	state := func(n NodeStatus) string { return fmt.Sprintf("%d\t%v", n.Processes, n.notes()) }
	groups := slices.Collect(slices.Chunk(nodes, 1))
	if len(nodes) > maxRows {
		groups = groupBy(nodes, state)
	}
	for _, group := range groups {
		var names []string
		for _, n := range group {
			names = append(names, n.Name)
		}
		address := group[0].IP.String()
		if len(group) > 1 {
			address += " …"
		}
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s", abridge(names), address, state(group[0])))
	}
	return rows
}

func (n NodeStatus) notes() (notes phrases) {
	notes.add(n.Host, "runs weave")
	notes.add(n.NAT != "", "behind %s NAT", n.NAT)
	notes.add(n.Image != "", "image %s", n.Image)
	if n.ExitCode != nil {
		notes.add(true, "exited with code %d", *n.ExitCode)
	} else {
		notes.add(n.Program != "", "%s", n.Program)
	}
	notes.add(n.Paused, "paused")
	for _, p := range n.Ports {
		notes = append(notes, p.String())
	}
	notes.add(n.Overrun > 0, "lost %d frames because the switch was too slow", n.Overrun)
	return notes
}

func (s *Status) linkRows() (rows []string) {
	links := slices.DeleteFunc(slices.Clone(s.Links), func(l LinkStatus) bool {
		return l.LinkFaults == LinkFaults{Protocol: l.Protocol, Port: l.Port} && l.Dropped == faults.Drops{}
	})
	groups := slices.Collect(slices.Chunk(links, 1))
	if len(links) > maxRows {
		groups = nil
		for _, alike := range groupBy(links, func(l LinkStatus) LinkFaults { return l.LinkFaults }) {
			groups = append(groups, s.blocks(alike)...)
		}
	}
	for _, group := range groups {
		from, to := map[string]bool{}, map[string]bool{}
		var sum LinkStatus
		for _, l := range group {
			from[l.From], to[l.To] = true, true
			sum.Passed, sum.Dropped = sum.Passed+l.Passed, sum.Dropped.Add(l.Dropped)
		}
		rows = append(rows, fmt.Sprintf("%s\t%s\t%v\t%d\t%v", abridge(s.names(from)), abridge(s.names(to)), group[0].phrases(), sum.Passed, dropPhrases(sum.Dropped)))
	}
	return rows
}

// blocks divides links into groups, each of which has all links from some nodes to some nodes.
func (s *Status) blocks(links []LinkStatus) (blocks [][]LinkStatus) {
	// Senders join a block if they have the same receivers. In a clique they have, once each counts itself.
	receivers := func(sent []LinkStatus, self bool) string {
		to := map[string]bool{sent[0].From: self}
		for _, l := range sent {
			to[l.To] = true
		}
		return strings.Join(s.names(to), ",")
	}
	senders := groupBy(links, func(l LinkStatus) string { return l.From })
	cliques := map[string]int{}
	for _, sent := range senders {
		cliques[receivers(sent, true)]++
	}
	for _, block := range groupBy(senders, func(sent []LinkStatus) string { return receivers(sent, cliques[receivers(sent, true)] > 1) }) {
		blocks = append(blocks, slices.Concat(block...))
	}
	return blocks
}

// names returns a set of names in the order of the nodes.
func (s *Status) names(set map[string]bool) (names []string) {
	for _, n := range s.Nodes {
		if set[n.Name] {
			names = append(names, n.Name)
		}
	}
	return names
}

func (l LinkFaults) phrases() (set phrases) {
	duration := func(ms float64) time.Duration { return time.Duration(ms*float64(time.Millisecond) + 0.5) }
	set.add(l.Cut, "cut")
	set.add(l.Flap > 0, "flap every %v", duration(l.Flap))
	set.add(l.Delay > 0, "delay %v", duration(l.Delay))
	set.add(l.Jitter > 0, "jitter %v", duration(l.Jitter))
	set.add(l.Reorder, "reorder")
	set.add(l.Loss > 0, "loss %v%%", l.Loss)
	set.add(l.Reset > 0, "reset %v%%", l.Reset)
	set.add(l.Corrupt > 0, "corrupt %v%%", l.Corrupt)
	set.add(l.Duplicate > 0, "duplicate %v%%", l.Duplicate)
	set.add(l.Rate > 0, "rate %smbit", strconv.FormatFloat(float64(l.Rate)/1e6, 'f', -1, 64))
	var scope phrases
	scope.add(l.Protocol != "", "%s", l.Protocol)
	if scope.add(l.Port != 0, "port %d", l.Port); len(scope) > 0 {
		return phrases{fmt.Sprintf("%s: %s", strings.Join(scope, " "), cmp.Or(strings.Join(set, ", "), "none"))}
	}
	return set
}

func dropPhrases(d faults.Drops) (dropped phrases) {
	dropped.add(d.Cut > 0, "cut %d", d.Cut)
	dropped.add(d.Flap > 0, "flap %d", d.Flap)
	dropped.add(d.Loss > 0, "loss %d", d.Loss)
	dropped.add(d.Overflow > 0, "overflow %d", d.Overflow)
	dropped.add(d.Reset > 0, "reset %d", d.Reset)
	return dropped
}

// phrases is a cell of a table.
type phrases []string

func (p *phrases) add(applies bool, format string, args ...any) {
	if applies {
		*p = append(*p, fmt.Sprintf(format, args...))
	}
}

func (p phrases) String() string {
	if len(p) == 0 {
		return "-"
	}
	return strings.Join(p, ", ")
}
