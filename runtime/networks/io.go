package networks

import (
	"math/rand/v2"
	"net/netip"

	"weave.example/weave/peer"
)

// DefaultPool is the range for subnets that the user does not choose. Each has the prefix length PoolBits, which gives 256 networks of
// 4,094 addresses. The pool follows the default range of containers' addresses, 10.32.0.0/12, so a site has to keep only 10.32.0.0/11 free.
// It does not overlap Docker's own pools.
const (
	DefaultPool = "10.48.0.0/12"
	PoolBits    = 20
)

// LastSegment is the highest segment number.
const LastSegment = 4094

// Config describes the host that a Core runs on. It never changes.
type Config struct {
	Name        peer.Name
	Nickname    string
	Incarnation uint64 // as announced by the mesh
	Rand        rand.Source

	Range  netip.Prefix // the allocator's range; only shared networks may be in it
	Shared netip.Prefix // default subnet of shared networks
}

// Input is an event for Core.Step.
type Input interface{ input() }

// Tick advances the time. It is due at Deadline, and allowed at any time.
type Tick struct{}

// Create creates a network, or joins the one with the same name if that has all requested properties. The core chooses the fields that are
// zero, and always ID, Segment, Created, Host and Creator. A subnet with an unspecified address, such as 0.0.0.0/24, asks for any of that size.
type Create struct {
	Network  Network
	IPv6     bool           // choose a Subnet6 if there is none
	MayShare bool           // an engine has the network already, so a subnet within Config.Range makes it shared and is not refused
	Avoid    []netip.Prefix // subnets not to choose, besides the hosts' local ones
}

// Remove ends the wish of one of this host's engines, and removes the network on all hosts. It fails while any host wants the network or
// has containers in it. The network then ends with its last wish.
type Remove struct{ ID, Engine string }

// Want begins or ends the wish of one of this host's engines. Create begins one too.
type Want struct {
	ID, Engine string
	Wants      bool
}

// Use sets the number of containers that this host has in a network.
type Use struct {
	ID         string
	Containers int
}

// Locals sets the subnets that this host uses outside of weave.
type Locals struct{ List []Local }

// Reachable lists the other peers that can be reached. It must be passed whenever they change.
type Reachable struct{ Peers map[peer.Name]Peer }

// Carried lists the peers on the kernel path. The containers of those that are known to run still count while they are unreachable.
type Carried struct{ Peers peer.Carried }

// Gone lists unreachable peers that will not return. Their containers and wishes stop counting.
type Gone struct{ Peers []peer.Name }

// Peer is a reachable host.
type Peer struct {
	Incarnation uint64
	Nickname    string
}

// Message is a message from another peer's Core.
type Message struct {
	From peer.Name
	Data []byte // not retained
}

func (Tick) input()      {}
func (Create) input()    {}
func (Remove) input()    {}
func (Want) input()      {}
func (Use) input()       {}
func (Locals) input()    {}
func (Reachable) input() {}
func (Carried) input()   {}
func (Gone) input()      {}
func (Message) input()   {}

// Effects are what the caller does after a Step. It follows the order of the fields, so that state is durable before it is visible.
type Effects struct {
	Save    []Save
	Publish *View              // nil = unchanged
	Send    []peer.SendMessage // for other peers' cores; the driver sets the Channel
	Reply   *Reply             // to Create, Remove and Want
}

// Save stores a record for Restore. A nil Value deletes it.
type Save struct {
	ID    string
	Value []byte
}

// Reply answers a request.
type Reply struct {
	Network Network
	Joined  bool   // the network already existed
	Fault   string // error text for users; "" on success
}

// View is an immutable snapshot of the catalogue.
type View struct {
	Networks List
	Hosts    []HostLocals // the hosts that have announced local subnets

	Occupants map[peer.Name][]Occupant // of the other hosts that have announced theirs
	Confirmed map[peer.Name][]Occupant // this host's, as far as each of those hosts is known to have them
	Strays    []Stray                  // of all hosts, in any order
	// Agreed lists for other hosts the segments whose frames may be exchanged with them, in ascending order. It omits the hosts whose
	// occupants may be outdated, and the reachable ones that announce none. The package's documentation has the rule.
	Agreed map[peer.Name][]uint16
}
