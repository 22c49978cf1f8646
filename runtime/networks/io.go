package networks

import (
	"math/rand/v2"
	"net/netip"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// DefaultPool is where subnets are taken from that nobody asked for, PoolBits long each: 256 networks of 4,094 addresses. It follows the
// default range for containers' addresses, 10.32.0.0/12, so that 10.32.0.0/11 is all that a site has to keep free, and it is none of
// Docker's own pools.
const (
	DefaultPool = "10.48.0.0/12"
	PoolBits    = 20
)

// LastSegment is the highest number of a segment.
const LastSegment = 4094

// Config says whose core it is. It is not changed later.
type Config struct {
	Name        peer.Name
	Nickname    string
	Incarnation uint64 // as the mesh tells others
	Rand        rand.Source

	Range  netip.Prefix // that containers' addresses are allocated from: of shared networks only
	Shared netip.Prefix // subnet of shared networks that name none
	Pool   netip.Prefix // subnets of other networks that name none; invalid: DefaultPool
}

// Network is a network of an engine, the same on all hosts.
type Network struct {
	ID     string // 64 hexadecimal digits
	Name   string // unique, whichever engine it is of
	Engine string // that it was created with: "docker" or "podman"

	Shared  bool         // on the common Ethernet: Segment is 0
	Segment uint16       // 1 to LastSegment. It changes if it turns out that an older network has it.
	Subnet  netip.Prefix // IPv4
	Range   netip.Prefix // the part of Subnet that containers get addresses from; invalid: all
	Gateway netip.Addr   // invalid: none
	Subnet6 netip.Prefix // invalid: none

	Internal        bool
	Options, Labels map[string]string     // nobody changes them
	Reserved        map[string]netip.Addr // addresses that no container gets, by name

	Created time.Time
	Host    string    // that created it: its nickname
	Creator peer.Name // the same
}

// Status is a network with what is known of it now.
type Status struct {
	Network
	Aliases []string          // ids of the same network by hosts that created it before they met; they stand for it
	Use     map[peer.Name]int // containers by host; hosts without any are left out
	// Fault is a text for users if the network should not be used, "" otherwise: another one counts, or it has been removed while
	// containers were in it.
	Fault  string
	Winner string // id of the network that counts instead, if Fault is about one
}

// Input is something that happened; Core.Step takes it.
type Input interface{ input() }

// Tick lets time pass; give it when Deadline is reached, or at any time.
type Tick struct{}

// Create makes a network, or joins the one that has its name if that has all that is asked for. Fields that are zero are chosen; ID,
// Segment, Created, Host and Creator always are.
type Create struct {
	Network  Network
	IPv6     bool           // choose a Subnet6 if there is none
	MayShare bool           // a subnet within Config.Range makes the network a shared one, instead of being refused
	Avoid    []netip.Prefix // not to be chosen: where this host's routes lead
}

// Remove takes a network away everywhere. It fails while a host has containers in it.
type Remove struct{ ID string }

// Use says how many containers this host has in a network.
type Use struct {
	ID         string
	Containers int
}

// Reachable tells which other peers can be reached. Give it when that changes.
type Reachable struct{ Peers map[peer.Name]Peer }

// Peer is a host in sight.
type Peer struct {
	Incarnation uint64
	Nickname    string
}

// Message is a message of another peer's Core.
type Message struct {
	From peer.Name
	Data []byte // not kept
}

func (Tick) input()      {}
func (Create) input()    {}
func (Remove) input()    {}
func (Use) input()       {}
func (Reachable) input() {}
func (Message) input()   {}

// Effects are what the driver does after a Step, in the order of the fields: what is visible is durable.
type Effects struct {
	Save    []Save
	Publish *View // nil = unchanged
	Send    []Send
	Reply   *Reply // to Create and Remove
}

// Save keeps a record; Restore takes it back. Value is nil for one that is forgotten.
type Save struct {
	ID    string
	Value []byte
}

// Send passes a message to the Core of another peer; the zero Name is everybody that can be reached. It may get lost.
type Send struct {
	To   peer.Name
	Data []byte
}

// Reply answers a request.
type Reply struct {
	Network Network
	Joined  bool   // it was there before
	Fault   string // a text for users; "" if all is well
}

// View is all that is known. Nobody changes it.
type View struct {
	Networks []Status // the older first
	Counters gossip.Counters
}
