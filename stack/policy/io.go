package policy

import (
	"net/netip"
	"time"

	"weave.example/weave/peer"
)

// Document is one version of the network's policy.
type Document struct {
	Version uint64
	Author  peer.Name
	Text    string // "" if the policy was cleared
	Time    time.Time
	Number  uint64  `json:",omitempty"` // counts commands; users see it as the version
	Knew    []Known `json:",omitempty"` // the documents that its author knew, and itself as first issued; nil if unknown

	// These fields are not replicated.
	Adopted   time.Time `json:",omitzero"`  // by this peer's clock
	Before    *string   `json:",omitempty"` // the last text that differed; nil if this peer has missed a command since
	Overruled []Command `json:",omitempty"` // what lost to it although its author did not know of it
}

// Known stands for the documents of an author up to a version. The zero Author stands for all authors.
type Known struct {
	Author  peer.Name `json:",omitzero"`
	Version uint64
}

// Command describes the command that created a document.
type Command struct {
	Version uint64
	Author  peer.Name
	Time    time.Time
	Cleared bool   `json:",omitempty"`
	Text    string `json:",omitempty"` // "" if unknown or cleared
}

// newer reports whether d supersedes than.
func (d *Document) newer(than *Document) bool {
	if d.Version != than.Version {
		return d.Version > than.Version
	}
	if c := d.Author.Compare(than.Author); c != 0 {
		return c > 0
	}
	return d.Text > than.Text
}

// Endpoint is a container or host with addresses.
type Endpoint struct {
	ID     string // unique at its origin
	Names  []string
	Labels map[string]string
	Addrs  []netip.Addr
	Links  []Link `json:",omitempty"` // one per address; empty if unknown
	// LinkLocal holds the addresses that its interfaces derive from their MAC addresses.
	LinkLocal []netip.Addr `json:",omitempty"`
	// Allowed holds further addresses that it may use. Several endpoints may have the same.
	Allowed []netip.Prefix `json:",omitempty"`
	// Guarded means that its host drops what it sends from any other address.
	Guarded bool `json:",omitempty"`
	// Containers describes those that share its namespace, if there are several. Names and Labels sum them up.
	Containers []Container `json:",omitempty"`
	// Profile describes the container that owns it.
	Profile Profile `json:",omitzero"`
}

// Container is one of several containers of an Endpoint.
type Container struct {
	Names  []string
	Labels map[string]string
	Pod    bool `json:",omitempty"` // it stands for the pod of the others
	// Profile is zero for the endpoint's owner, which comes first.
	Profile Profile `json:",omitzero"`
}

// Link is the segment, subnet and interface of an address.
type Link struct {
	Segment uint16  // 0 is the default network
	Bits    uint8   // length of the subnet's prefix
	MAC     [6]byte `json:",omitzero"` // zero if unknown
}

// Limits of an endpoint, an origin and a document.
const (
	MaxNames     = 1024
	MaxLabels    = 1024
	MaxBytes     = 64 << 10 // of an endpoint's names and labels together, with those of its containers
	MaxAddrs     = 64
	MaxAllowed   = 512
	MaxEndpoints = 20000
	MaxText      = 192 << 10

	maxFields    = 4096 // of an endpoint's containers
	maxKnown     = 64   // entries of Document.Knew
	maxOverruled = 8
)

// Input is an event for Core.Step.
type Input interface{ input() }

// Tick advances the time. It is due at Deadline and harmless at any other time.
type Tick struct{}

// Set replaces the network's policy. An empty text clears it.
type Set struct {
	Text  string
	Audit bool // Text enforces just what the present document does, so it takes that one's place in the order of commands
}

// Recall restores the saved document and the saved endpoints of other peers. These apply until their peers are heard from.
type Recall struct {
	Document Document
	Origins  map[peer.Name][]Endpoint
}

// Own replaces all of this peer's endpoints.
type Own struct{ Endpoints []Endpoint }

// Changed updates some of this peer's endpoints. An endpoint without addresses is removed.
type Changed struct{ Endpoints []Endpoint }

// Reachable lists the reachable peers with their incarnations. It must be given whenever they change.
type Reachable struct{ Peers map[peer.Name]uint64 }

// Carried lists the peers on the kernel path. Their endpoints stay even if they are unreachable.
type Carried struct{ Peers peer.Carried }

// Gone lists unreachable peers that will not return. Their endpoints end at once.
type Gone struct{ Peers []peer.Name }

// Clients replaces the endpoints that belong to no peer. They are not replicated, but take addresses from unreachable peers like any other.
type Clients struct{ Endpoints []Endpoint }

// Message is a message from another peer's Core.
type Message struct {
	From peer.Name
	Data []byte // not retained
}

func (Tick) input()      {}
func (Set) input()       {}
func (Recall) input()    {}
func (Own) input()       {}
func (Changed) input()   {}
func (Reachable) input() {}
func (Gone) input()      {}
func (Carried) input()   {}
func (Clients) input()   {}
func (Message) input()   {}

// Effects are the actions that the caller performs after a Step, in the order of the fields.
type Effects struct {
	Save      *Document          // nil if unchanged
	Overruled []Command          // newly added to the document's Overruled
	Changes   []Change           // includes local endpoints
	Send      []peer.SendMessage // for other peers' cores; the driver sets the Channel
}

// Change is the new state of an endpoint. An endpoint without addresses was removed.
type Change struct {
	Origin peer.Name
	Endpoint
}

// linger is how long the endpoints of an unreachable peer are kept at least.
const linger = 2 * time.Minute
