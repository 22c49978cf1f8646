package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"time"
)

// Tester is the name of the node that runs the lab's command.
const Tester = "tester"

// MaxNodes is how many nodes and hosts fit into the lab's subnet.
const MaxNodes = 250

// NAT is the behaviour of the router in front of a node.
type NAT string

// Kinds of NAT. Both pass only replies inward.
const (
	Cone      NAT = "cone"      // keeps source ports, so hole punching works
	Symmetric NAT = "symmetric" // chooses a random port for each destination
)

// Node describes a node.
type Node struct {
	Name string `json:"name"`
	Host bool   `json:"host,omitempty"` // it runs weave
	NAT  NAT    `json:"nat,omitempty"`
}

// A Setup describes what a node has and runs. The zero value shares all files with the machine, and runs nothing.
type Setup struct {
	Private        bool   // it has its own /tmp and /run, and a data directory
	Image          string // its files are those of this image of Podman
	Env            []string
	Command, Ready Command
	Timeout        time.Duration // for Ready
}

func (s Setup) hasProgram() bool { return s.Image != "" || !s.Command.IsZero() }

// Config describes a lab.
type Config struct {
	Name    string
	Nodes   []Node
	Setups  map[string]Setup  // by the name of the node
	Ports   map[string][]Port // by the name of the node; nil without any
	Actions []Action
	Seed    uint64
	Capture string // directory for pcap files, or ""
	Dir     string // directory for the nodes' data, or ""
	Logs    string // directory for the logs and the timeline; Dir by default
	JSON    bool   // print the status once the lab is ready

	FailOnCrash bool // the lab fails if a node's program fails without a fault

	fixed map[Port]string // the node of each host port and protocol
}

// SetNAT puts the nodes in a comma-separated list behind routers of a kind.
func (c *Config) SetNAT(list string, kind NAT) error {
	if kind != Cone && kind != Symmetric {
		return fmt.Errorf("unknown kind of NAT %q: it is %s or %s", kind, Cone, Symmetric)
	}
	group, err := findNodes(c.Nodes, list)
	for _, i := range group {
		if had := c.Nodes[i].NAT; had != "" && had != kind {
			return fmt.Errorf("%s is given both %s and %s NAT: choose one", c.Nodes[i].Name, had, kind)
		}
		c.Nodes[i].NAT = kind
	}
	return err
}

var (
	labName  = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`)
	nodeName = regexp.MustCompile(`^[a-z]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$`)
)

// Check returns an error if the lab cannot be built as described.
func (c Config) Check() error {
	switch {
	case !labName.MatchString(c.Name):
		return fmt.Errorf("invalid name %q for a lab: use up to 63 letters, digits, dots, dashes and underscores", c.Name)
	case len(c.Nodes) == 0 || len(c.Nodes) > MaxNodes:
		return fmt.Errorf("a lab has 1 to %d nodes and hosts, not %d", MaxNodes, len(c.Nodes))
	case c.hasHosts() && len(c.publicHosts()) == 0:
		return errors.New("all hosts are behind NAT, so none can reach another: leave one without")
	}
	for _, n := range c.Nodes {
		if err := c.checkName(n.Name); err != nil {
			return err
		}
	}
	return c.checkPorts()
}

// checkName checks the name of one of the nodes.
func (c Config) checkName(name string) error {
	switch {
	case !nodeName.MatchString(name) || len(name) > 63:
		return fmt.Errorf("invalid name %q for a node: use up to 63 lower-case letters, digits, dashes and dots, and start with a letter", name)
	case name == Tester || name == "localhost":
		return fmt.Errorf("the name %s is reserved: give the node another", name)
	case indexOf(c.Nodes[indexOf(c.Nodes, name)+1:], name) >= 0:
		return fmt.Errorf("two nodes are named %s: give each its own name", name)
	}
	return nil
}

func (c Config) hasHosts() bool {
	return slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Host })
}

// publicHosts returns the names of the hosts without NAT.
func (c Config) publicHosts() (names []string) {
	for _, n := range c.Nodes {
		if n.Host && n.NAT == "" {
			names = append(names, n.Name)
		}
	}
	return names
}

// all returns the nodes, the tester and the entrance, in the order of the switch's ports. A seed's choices depend on that order.
func (c Config) all() []Node {
	all := append(slices.Clone(c.Nodes), Node{Name: Tester})
	if c.Ports != nil {
		all = append(all, Node{Name: entrance})
	}
	return all
}

// addresses are those of a port of the switch. The subnets overlap none of weave's defaults.
type addresses struct {
	mac      [6]byte
	ip, ipv6 netip.Prefix
}

// addressesOf returns the addresses that end in the port's number plus one. The tester's end in 254, and the name server's in 253.
func addressesOf(port int, n Node) addresses {
	last := byte(port + 1)
	switch n {
	case Node{Name: Tester}:
		last = 254
	case nameServer:
		last = 253
	}
	return addresses{
		mac:  [6]byte{0x02, 0, 10, 200, 0, last},
		ip:   netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 200, 0, last}), 24),
		ipv6: netip.MustParsePrefix(fmt.Sprintf("fd00:200::%d/64", last)),
	}
}
