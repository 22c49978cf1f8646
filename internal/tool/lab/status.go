package lab

import (
	"net"
	"net/netip"
	"time"

	"weave.example/weave/stack/faults"
)

// Status is the output of weave lab status --json.
type Status struct {
	Name      string       `json:"name"`
	Seed      uint64       `json:"seed"`
	Dropped   faults.Drops `json:"dropped"`             // the sum over all links
	Scheduled []string     `json:"scheduled,omitempty"` // commands whose time has not come
	Nodes     []NodeStatus `json:"nodes"`
	Links     []LinkStatus `json:"links"` // one for every ordered pair of nodes, and one for each protocol or port that a fault has named there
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
	Image     string     `json:"image,omitempty"`
	Program   string     `json:"program,omitempty"` // starting, running or exited
	ExitCode  *int       `json:"exit_code,omitempty"`
	Ports     []Port     `json:"ports,omitempty"`
}

// LinkStatus is the state of the link from one node to another.
type LinkStatus struct {
	From string `json:"from"`
	To   string `json:"to"`
	LinkFaults
	Passed     uint64       `json:"passed"`
	Corrupted  uint64       `json:"corrupted,omitempty"`
	Duplicated uint64       `json:"duplicated,omitempty"`
	Dropped    faults.Drops `json:"dropped"`
}

// LinkFaults is the settings of a link. Percentages are float32, which hides the rounding error of their conversion.
type LinkFaults struct {
	Protocol  string  `json:"protocol,omitempty"`
	Port      uint16  `json:"port,omitempty"`
	Cut       bool    `json:"cut"`
	Flap      float64 `json:"flap_ms,omitempty"`
	Delay     float64 `json:"delay_ms,omitempty"`
	Jitter    float64 `json:"jitter_ms,omitempty"`
	Reorder   bool    `json:"reorder,omitempty"`
	Loss      float32 `json:"loss_percent,omitempty"`
	Reset     float32 `json:"reset_percent,omitempty"`
	Corrupt   float32 `json:"corrupt_percent,omitempty"`
	Duplicate float32 `json:"duplicate_percent,omitempty"`
	Rate      int64   `json:"rate_bits,omitempty"`
}

func (s *server) status() *Status {
	status := &Status{Name: s.Name, Seed: s.Seed, Scheduled: s.schedule.texts()}
	s.processes.Lock()
	processes := processesOf(s.nodes)
	for _, n := range s.nodes {
		program, code := n.run.state()
		status.Nodes = append(status.Nodes, NodeStatus{
			n.Node, n.ip.Addr(), n.ipv6.Addr(), net.HardwareAddr(n.mac[:]).String(), len(processes[n]), n.paused, n.overrun(), n.Image, program, code,
			s.Ports[n.Name],
		})
	}
	s.processes.Unlock()
	status.Links = make([]LinkStatus, 0, len(s.nodes)*len(s.nodes))
	s.network.settled(func(fabric *faults.Switch) {
		for from, a := range s.nodes {
			for to, b := range s.nodes {
				for _, l := range fabric.Links(from, to) {
					if from != to {
						status.Dropped = status.Dropped.Add(l.Dropped)
						status.Links = append(status.Links, LinkStatus{a.Name, b.Name, faultsOf(l), l.Passed, l.Corrupted, l.Duplicated, l.Dropped})
					}
				}
			}
		}
	})
	return status
}

func faultsOf(l faults.Link) LinkFaults {
	ms := func(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
	percent := func(p float64) float32 { return float32(p * 100) }
	return LinkFaults{
		protocols[l.Protocol], l.Port, l.Cut, ms(l.Flap), ms(l.Delay), ms(l.Jitter), l.Reorder,
		percent(l.Loss), percent(l.Reset), percent(l.Corrupt), percent(l.Duplicate), l.Rate,
	}
}
