package lab

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"weave.example/weave/stack/faults"
)

// Status is the output of weave lab status --json.
type Status struct {
	Name    string       `json:"name"`
	Seed    uint64       `json:"seed"`
	Dropped faults.Drops `json:"dropped"` // the sum over all links
	Nodes   []NodeStatus `json:"nodes"`
	Links   []LinkStatus `json:"links"` // one for every ordered pair of nodes
}

// NodeStatus is the state of a node. Behind NAT, the addresses are the router's.
type NodeStatus struct {
	Node
	IP        netip.Addr `json:"ip"`
	IPv6      netip.Addr `json:"ipv6,omitzero"`
	MAC       string     `json:"mac"`
	Processes int        `json:"processes"`
	Paused    bool       `json:"paused"`
	Overrun   uint64     `json:"overrun"` // frames that the node sent faster than the switch could read them
}

// LinkStatus is the state of the link from one node to another.
type LinkStatus struct {
	From    string       `json:"from"`
	To      string       `json:"to"`
	Cut     bool         `json:"cut"`
	Flap    float64      `json:"flap_ms,omitempty"`
	Delay   float64      `json:"delay_ms,omitempty"`
	Jitter  float64      `json:"jitter_ms,omitempty"`
	Reorder bool         `json:"reorder,omitempty"`
	Loss    float32      `json:"loss_percent,omitempty"` // float32 hides the rounding error of the conversion
	Rate    int64        `json:"rate_bits,omitempty"`
	Passed  uint64       `json:"passed"`
	Dropped faults.Drops `json:"dropped"`
}

func (s *server) status() *Status {
	status := &Status{Name: s.Name, Seed: s.Seed}
	s.processes.Lock()
	processes := processesOf(s.nodes)
	for _, n := range s.nodes {
		status.Nodes = append(status.Nodes, NodeStatus{
			n.Node, n.ip.Addr(), n.ipv6.Addr(), net.HardwareAddr(n.mac[:]).String(), len(processes[n]), n.paused, n.overrun(),
		})
	}
	s.processes.Unlock()
	status.Links = make([]LinkStatus, 0, len(s.nodes)*len(s.nodes))
	s.network.settled(func(fabric *faults.Switch) {
		ms := func(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
		for from, a := range s.nodes {
			for to, b := range s.nodes {
				if l := fabric.Link(from, to); from != to {
					status.Dropped = status.Dropped.Add(l.Dropped)
					status.Links = append(status.Links, LinkStatus{
						a.Name, b.Name, l.Cut, ms(l.Flap), ms(l.Delay), ms(l.Jitter), l.Reorder, float32(l.Loss * 100), l.Rate, l.Passed, l.Dropped,
					})
				}
			}
		}
	})
	return status
}

// String returns tables of the nodes, and of the links that have faults or have dropped frames.
func (s *Status) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "Lab %s, seed %d\n\nNODE\tADDRESS\tPROCESSES\tNOTES\n", s.Name, s.Seed)
	for _, n := range s.Nodes {
		var notes phrases
		notes.add(n.Host, "runs weave")
		notes.add(n.NAT != "", "behind %s NAT", n.NAT)
		notes.add(n.Paused, "paused")
		notes.add(n.Overrun > 0, "lost %d frames because the switch was too slow", n.Overrun)
		fmt.Fprintf(w, "%s\t%v\t%d\t%v\n", n.Name, n.IP, n.Processes, notes)
	}
	heading := "\nFROM\tTO\tFAULTS\tPASSED\tDROPPED\n"
	for _, l := range s.Links {
		if set, dropped := l.describe(); len(set)+len(dropped) > 0 {
			fmt.Fprintf(w, "%s%s\t%s\t%v\t%d\t%v\n", heading, l.From, l.To, set, l.Passed, dropped)
			heading = ""
		}
	}
	w.Flush()
	return b.String()
}

func (l LinkStatus) describe() (set, dropped phrases) {
	duration := func(ms float64) time.Duration { return time.Duration(ms*float64(time.Millisecond) + 0.5) }
	set.add(l.Cut, "cut")
	set.add(l.Flap > 0, "flap every %v", duration(l.Flap))
	set.add(l.Delay > 0, "delay %v", duration(l.Delay))
	set.add(l.Jitter > 0, "jitter %v", duration(l.Jitter))
	set.add(l.Reorder, "reorder")
	set.add(l.Loss > 0, "loss %v%%", l.Loss)
	set.add(l.Rate > 0, "rate %smbit", strconv.FormatFloat(float64(l.Rate)/1e6, 'f', -1, 64))
	dropped.add(l.Dropped.Cut > 0, "cut %d", l.Dropped.Cut)
	dropped.add(l.Dropped.Flap > 0, "flap %d", l.Dropped.Flap)
	dropped.add(l.Dropped.Loss > 0, "loss %d", l.Dropped.Loss)
	dropped.add(l.Dropped.Overflow > 0, "overflow %d", l.Dropped.Overflow)
	return set, dropped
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
