package suggest

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/tally"
)

// A rule holds the parts of a line.
type rule [4]string

const from, to, protos, ports = 0, 1, 2, 3 // indexes into a rule

func (r rule) reverse() rule { return rule{from: r[to], to: r[from], protos: r[protos]} }

// portProtocols are the protocols that have ports.
var portProtocols = []string{"tcp", "udp", "sctp"}

// reach holds the ports of each rule with one source, destination and protocol, and the counts of their flows.
type reach map[rule]map[uint16]uint64

func (all reach) add(r rule, f api.SeenFlow) {
	if f.Port == 0 && slices.Contains(portProtocols, r[protos]) { // no rule can name that port, and one without any allows all
		return
	}
	if all[r] == nil {
		all[r] = map[uint16]uint64{}
	}
	all[r][f.Port] += f.Count
}

func (all reach) has(r rule, port uint16) bool {
	_, there := all[r][port]
	return there
}

// The ports at which transfers are requested.
const portFTP, portFTPS, portTFTP = 21, 990, 69

// transferPorts are those that a transfer may take. A few samples do not narrow them: vsftpd, for one, picks from all.
var transferPorts = filter.Ports{First: 1024, Last: math.MaxUint16}

// transfers returns the rules that carry the transfers of FTP or TFTP. The requests for them are in control.
func (all reach) transfers(control reach) map[rule]bool {
	open := map[rule]bool{}
	for r, seen := range all {
		asks := func(port uint16) bool { return control.has(r, port) || control.has(r.reverse(), port) }
		for port, count := range seen {
			switch {
			case port < transferPorts.First:
			case r[protos] == "tcp": // the client connects in passive mode, and the server in active mode
				if (asks(portFTP) || asks(portFTPS)) && (port >= tally.FirstEphemeral || count == 1) { // a fixed port is used again
					open[r] = true
				}
			case r[protos] != "udp":
			case control.has(r.reverse(), portTFTP): // the server answers from a new port, which makes it a client
				open[r] = true
			case control.has(r, portTFTP): // the same, but flows take the end with the lower port for the server
				open[r.reverse()] = true
			}
		}
	}
	return open
}

// rules returns few rules that allow exactly the same, and for those in open the transferPorts that are not in except.
func (all reach) rules(open map[rule]bool, except reach) (list []rule) {
	allowed := map[rule][]filter.Ports{}
	for r := range open {
		allowed[r] = without(transferPorts, except[r])
	}
	for r, seen := range all {
		if all.has(r, 0) {
			list = append(list, r)
			continue
		}
		for port := range seen {
			allowed[r] = append(allowed[r], filter.Ports{First: port, Last: port})
		}
	}
	for r, ranges := range allowed {
		for some := range slices.Chunk(api.Texts(merge(ranges)), filter.MaxPerRule) {
			r[ports] = strings.Join(some, ",")
			list = append(list, r)
		}
	}
	list = join(join(join(list, protos), from), to)
	slices.SortFunc(list, func(a, b rule) int { return slices.Compare(a[:], b[:]) })
	return list
}

// without returns the parts of a range between some ports.
func without(p filter.Ports, holes map[uint16]uint64) (parts []filter.Ports) {
	for _, hole := range slices.Sorted(maps.Keys(holes)) {
		if hole > p.First {
			parts = append(parts, filter.Ports{First: p.First, Last: hole - 1})
		}
		if hole == p.Last {
			return parts
		}
		p.First = max(p.First, hole+1)
	}
	return append(parts, p)
}

// merge sorts ranges, and joins those that overlap or touch.
func merge(ranges []filter.Ports) (list []filter.Ports) {
	slices.SortFunc(ranges, func(a, b filter.Ports) int { return int(a.First) - int(b.First) })
	for _, p := range ranges {
		if n := len(list); n > 0 && list[n-1].Last >= p.First-1 {
			list[n-1].Last = max(list[n-1].Last, p.Last)
		} else {
			list = append(list, p)
		}
	}
	return list
}

// explain writes the reasons for the ranges in open.
func explain(b *strings.Builder, open map[rule]bool) {
	for _, r := range slices.SortedFunc(maps.Keys(open), func(a, b rule) int { return slices.Compare(a[:], b[:]) }) {
		why := fmt.Sprintf("FTP takes a new port for each transfer. Narrow this to the ports that %s is set up to use", r[to])
		if r[protos] == "udp" {
			why = "a TFTP server answers from a new port, to any port of its client"
		}
		fmt.Fprintf(b, "# %s -> %s %s %s: %s.\n", r[from], r[to], r[protos], transferPorts, why)
	}
}

// join makes one rule of those that differ only in one part.
func join(list []rule, part int) (joined []rule) {
	values := map[rule][]string{}
	for _, r := range list {
		value := r[part]
		r[part] = ""
		values[r] = append(values[r], value)
	}
	for r, all := range values {
		slices.Sort(all)
		r[part] = strings.Join(all, ",")
		joined = append(joined, r)
	}
	return joined
}

// write writes rules in columns. A long list of groups does not widen its column.
func write(b *strings.Builder, action string, list []rule) {
	const widest = 40
	var width [2]int
	for _, r := range list {
		for part := range width {
			if len(r[part]) <= widest {
				width[part] = max(width[part], len(r[part]))
			}
		}
	}
	for _, r := range list {
		fmt.Fprintf(b, "%s %-*s -> %-*s  %s\n", action, width[from], r[from], width[to], r[to], strings.TrimSpace(r[protos]+" "+r[ports]))
	}
}
