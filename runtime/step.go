package runtime

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Op is the operation of a Step. Operations that set a Value keep the previous one in Was. Switches have the values "on" and "off".
type Op uint8

const (
	// CreateBridge creates the bridge Link with MAC and MTU.
	CreateBridge Op = iota + 1
	// DeleteBridge removes Link.
	DeleteBridge
	// CreateVeth creates a veth pair with MTU: Link on the host, and Peer with MAC in Namespace. Both ends are down.
	CreateVeth
	// DeleteVeth removes both ends.
	DeleteVeth
	// SetMAC and SetMTU set Link's MAC address or MTU to Value.
	SetMAC
	SetMTU
	// JoinBridge makes Link a port of the bridge Value, or of none if Value is "".
	JoinBridge
	// Isolate stops the bridge from forwarding between the port Link and other isolated ports, until Link leaves the bridge. It is
	// optional: kernels before 4.18 lack the flag, but then there is no kernel path to isolate from.
	Isolate
	// OpenPort resets the flags of the port Link, except for hairpin. It is optional.
	OpenPort
	// SetHairpin and SetUp switch Link's hairpin mode or its administrative state.
	SetHairpin
	SetUp
	// AddAddress and RemoveAddress change the address Prefix on Link. Value is Deprecated or "".
	AddAddress
	RemoveAddress
	// SetPreferred switches the address Prefix on Link between preferred ("on") and deprecated.
	SetPreferred
	// AddRoute and RemoveRoute change a link-scope route to Prefix through Link.
	AddRoute
	RemoveRoute
	// AddSite and RemoveSite change weave's route to the site Prefix through the router Value on Link. They are optional.
	AddSite
	RemoveSite
	// FilterMulticast sets the multicast Filter for Link to Value. The filter belongs to the namespace and matches Link by name, so it can
	// exist without Link. It is optional.
	FilterMulticast
	// RouteQueries switches the route for DNS queries to servers that have no other. It applies to Link's namespace, and is optional.
	RouteQueries
	// Tune writes Value to the sysctl Key, in which % stands for Link. It is optional. It is not undone, because an interface's sysctls
	// vanish with it.
	Tune
	// Announce sends a gratuitous ARP or an unsolicited neighbour advertisement for Prefix's address from Link. It is optional.
	Announce
)

var opNames = [...]string{
	CreateBridge: "create-bridge", DeleteBridge: "delete-bridge", CreateVeth: "create-veth", DeleteVeth: "delete-veth",
	SetMAC: "set-mac", SetMTU: "set-mtu", JoinBridge: "join-bridge", Isolate: "isolate", OpenPort: "open-port", SetHairpin: "set-hairpin", SetUp: "set-up",
	AddAddress: "add-address", RemoveAddress: "remove-address", SetPreferred: "set-preferred", AddRoute: "add-route", RemoveRoute: "remove-route",
	AddSite: "add-site", RemoveSite: "remove-site", FilterMulticast: "filter-multicast", RouteQueries: "route-queries", Tune: "tune", Announce: "announce",
}

// Deprecated is the Value of addresses that programs choose last.
const Deprecated = "deprecated"

// String returns the name of the operation.
func (o Op) String() string {
	if int(o) < len(opNames) && opNames[o] != "" {
		return opNames[o]
	}
	return "op" + strconv.Itoa(int(o))
}

// Step is one change. Op determines which fields are used.
type Step struct {
	Op        Op
	Namespace Identity // of Link, or of Peer for CreateVeth and DeleteVeth; zero is the host's
	Link      string
	Peer      string
	MAC       MAC
	MTU       int
	Prefix    netip.Prefix
	Key       string
	Value     string
	Was       string
}

// Optional reports whether a plan continues if the step fails.
func (s Step) Optional() bool {
	return slices.Contains([]Op{Tune, Announce, FilterMulticast, RouteQueries, Isolate, OpenPort, AddSite, RemoveSite}, s.Op)
}

// opposites pairs the operations that undo each other.
var opposites = map[Op]Op{
	CreateBridge: DeleteBridge, DeleteBridge: CreateBridge, CreateVeth: DeleteVeth, DeleteVeth: CreateVeth,
	AddAddress: RemoveAddress, RemoveAddress: AddAddress, AddRoute: RemoveRoute, RemoveRoute: AddRoute, AddSite: RemoveSite, RemoveSite: AddSite,
}

// replaces reports whether the operation replaces Was by Value.
func (o Op) replaces() bool {
	return slices.Contains([]Op{SetMAC, SetMTU, JoinBridge, SetHairpin, SetUp, SetPreferred, FilterMulticast, RouteQueries}, o)
}

// Undo returns the step that reverts s, or false if there is nothing to revert.
func (s Step) Undo() (Step, bool) {
	switch {
	case opposites[s.Op] != 0:
		s.Op = opposites[s.Op]
	case s.Op.replaces():
		s.Value, s.Was = s.Was, s.Value
	default:
		return Step{}, false
	}
	return s, true
}

// Undo returns the steps that revert done, in the order to perform them.
func Undo(done []Step) []Step {
	var undo []Step
	for _, s := range slices.Backward(done) {
		if u, ok := s.Undo(); ok {
			undo = append(undo, u)
		}
	}
	return undo
}

// String formats the step on one line, for logs, errors and golden files.
func (s Step) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v %s", s.Op, s.Link)
	word := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&b, " %s=%s", name, value)
		}
	}
	word("peer", s.Peer)
	if !s.Namespace.IsZero() {
		word("in", s.Namespace.String())
	}
	if !s.MAC.IsZero() {
		word("mac", s.MAC.String())
	}
	if s.MTU != 0 {
		word("mtu", strconv.Itoa(s.MTU))
	}
	if s.Prefix.IsValid() {
		word("prefix", s.Prefix.String())
	}
	word("key", s.Key)
	if s.Op.replaces() {
		fmt.Fprintf(&b, " %q -> %q", s.Was, s.Value)
	} else {
		word("value", s.Value)
	}
	return b.String()
}
