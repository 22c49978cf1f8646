package api

import (
	"fmt"
	"net/netip"
	"slices"
)

// A Description is what a host knows about itself. Each part of the daemon adds its share. The status, Weave Net's report, the host's entry
// in a survey and the metrics of its health are all derived from one.
type Description struct {
	Scope Scope // what the parts are asked for

	Ready    bool // the daemon has started completely
	Version  string
	Rootless bool
	Problems []Problem // of the host itself; see AllProblems

	Router    Router // without the fields that repeat Problems; its peers, routes and MACs need WithTopology
	Reachable int    // peers, including this one
	Links     []Link

	Subnets  []string // of the default network
	IPAM     *IPAM    // nil: addresses are not allocated
	DNS      *DNS     // WithTopology; nil: names are not served
	Proxy    *Proxy   // nil: the Docker API is not proxied
	Runtime  *Runtime // nil: no container engine was found
	Attached int      // containers with an interface on this host

	Addresses []netip.Prefix // the host's own, from `weave expose`
	Joined    []Interface    // the host's own in separate networks
	Services  []ServiceTarget
	Policy    *PolicyStatus // nil: no policy is set
	Spoofed   uint64        // frames from containers with a forged source address

	Containers []Interface  // WithContainers
	Names      []HostedName // WithContainers
	Visitors   []string     // WithContainers: the clients that are connected to this host

	Networks []NetworkStatus // WithCatalogue
	Clients  []ClientStatus  // WithCatalogue
}

// Scope selects the parts of a Description that grow with the network.
type Scope int

// The scopes.
const (
	WithContainers Scope = 1 << iota // this host's containers and names; it alone waits for a loop, to get the policy's present counters
	WithCatalogue                    // the networks and clients of all hosts
	WithTopology                     // all peers with their connections, and all names
)

// Wants reports whether the description has a scope.
func (d *Description) Wants(s Scope) bool { return d.Scope&s != 0 }

// A Problem is something on a host that needs its user's attention.
type Problem struct {
	Kind ProblemKind
	Text string
}

// ProblemKind names the subject of a Problem. Scripts and alerts rely on its values.
type ProblemKind string

// The kinds of problems.
const (
	ProblemClone        ProblemKind = "clone"        // the host stays off the network, because it is a copy of another
	ProblemPassword     ProblemKind = "password"     // a password may be a mistake
	ProblemInterference ProblemKind = "interference" // another program keeps changing weave's interfaces
	ProblemDisk         ProblemKind = "disk"         // the state cannot be saved
	ProblemPolicy       ProblemKind = "policy"       // a policy is not enforced
	ProblemOverruled    ProblemKind = "overruled"    // a policy has lost to a command that was given without knowledge of it
	ProblemDenial       ProblemKind = "denial"       // the policy keeps denying a flow
	ProblemAllocation   ProblemKind = "allocation"   // a request waits for an address
	ProblemDuplicate    ProblemKind = "duplicate"    // two endpoints of a network use one IP or MAC address
	ProblemDisagreement ProblemKind = "disagreement" // a peer has another range or ring
	ProblemEngine       ProblemKind = "engine"       // a container engine does not answer
	ProblemStart        ProblemKind = "start"        // weave keeps trying to start a container that its engine has given up on
	ProblemInterface    ProblemKind = "interface"    // a running container has no working interface in one of its networks
	ProblemLink         ProblemKind = "link"         // a link is down, loses packets, or takes a detour
	ProblemService      ProblemKind = "service"      // a service's target is down, or the host is not in a network that it needs
	ProblemClient       ProblemKind = "client"       // a client's file is out of date, or its site hides the host's LAN
	ProblemSubnet       ProblemKind = "subnet"       // a host uses the range or a network's subnet outside of weave, or a network has a conflict
	ProblemOption       ProblemKind = "option"       // an option of a network or a connection, or a firewall's rule for a network, does not hold
	ProblemSingle       ProblemKind = "single"       // a service that must run once, or that has a volume, is on several hosts
	ProblemProcessor    ProblemKind = "processor"    // the daemon is short of processor time
	ProblemGuard        ProblemKind = "guard"        // a container keeps sending from an address that it may not use, or its label for that does not hold
	ProblemFailure      ProblemKind = "failure"      // something else that was asked for does not work
)

// ProblemKinds lists all kinds.
var ProblemKinds = []ProblemKind{
	ProblemClone, ProblemPassword, ProblemInterference, ProblemDisk, ProblemPolicy, ProblemAllocation, ProblemDuplicate, ProblemDisagreement,
	ProblemEngine, ProblemLink, ProblemService, ProblemClient, ProblemSubnet, ProblemDenial, ProblemStart, ProblemSingle, ProblemProcessor,
	ProblemInterface, ProblemOverruled, ProblemOption, ProblemGuard, ProblemFailure,
}

// String returns the problem's text, with a command that tells more if the text lacks one.
func (p Problem) String() string {
	if p.Kind == ProblemDuplicate || p.Kind == ProblemDisagreement {
		return p.Text + "; see 'weave ipam check'"
	}
	return p.Text
}

// AddProblems adds a problem for each text that is not empty.
func (d *Description) AddProblems(kind ProblemKind, texts ...string) {
	for _, text := range texts {
		if text != "" {
			d.Problems = append(d.Problems, Problem{kind, text})
		}
	}
}

// AllProblems lists the host's own problems, and then those of its links and services.
func (d *Description) AllProblems() []Problem {
	return append(slices.Clip(d.Problems), problemsOf(d.Links, d.Services, "")...)
}

// Host returns the host's entry in a survey, without rates. It needs WithContainers.
func (d *Description) Host() Host {
	h := Host{
		Version: d.Version, Rootless: d.Rootless, Problems: Texts(d.Problems), Addresses: d.Addresses, Joined: d.Joined, Containers: d.Containers,
		Links: d.Links, Names: d.Names, Services: d.Services, Policy: d.Policy, Clients: map[string]Rate{},
	}
	for _, p := range d.Problems {
		h.ProblemKinds = append(h.ProblemKinds, p.Kind)
	}
	for _, name := range d.Visitors {
		h.Clients[name] = Rate{}
	}
	return h
}

// Catalogue returns the networks and clients of a survey. It needs WithCatalogue.
func (d *Description) Catalogue() Catalogue {
	c := Catalogue{Networks: []SurveyNetwork{{Name: DefaultNetwork, Subnets: d.Subnets}}, Clients: d.Clients}
	for _, n := range d.Networks {
		if n.Name != DefaultNetwork {
			c.Networks = append(c.Networks, SurveyNetwork{Name: n.Name, Subnets: n.Subnets, Problem: n.Fault})
		}
	}
	return c
}

// Report returns Weave Net's report. It needs WithTopology and WithCatalogue.
func (d *Description) Report() Report {
	r := Report{
		Ready: d.Ready, Version: d.Version, Router: d.Router, IPAM: d.IPAM, DNS: d.DNS, Proxy: d.Proxy, Runtime: d.Runtime,
		Containers: d.Attached, Networks: d.Networks, Services: d.Services, Policy: d.Policy, Spoofed: d.Spoofed, Problems: d.AllProblems(),
	}
	for _, p := range d.Problems {
		switch p.Kind {
		case ProblemClone:
			r.Router.CloneOf = p.Text
		case ProblemPassword:
			r.Router.PasswordWarnings = append(r.Router.PasswordWarnings, p.Text)
		case ProblemInterference:
			r.Router.Interference = p.Text
		case ProblemDisk:
			r.DiskFault = p.Text
		}
	}
	return r
}

// AddSpace sets IPAM and adds its problems.
func (d *Description) AddSpace(i *IPAM) {
	d.IPAM = i
	for _, text := range i.Waiting {
		d.AddProblems(ProblemAllocation, "waiting for an address: "+text)
	}
	d.AddProblems(ProblemDuplicate, i.Duplicates(nil)...)
	d.AddProblems(ProblemDisagreement, i.Disagreements...)
}

// Texts formats each item. The result is never nil, so JSON shows an empty list as [].
func Texts[T fmt.Stringer](items []T) []string {
	out := make([]string, len(items))
	for i, item := range items {
		out[i] = item.String()
	}
	return out
}
