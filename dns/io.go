package dns

import (
	"net/netip"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// Input is an event or request for Core.Step.
type Input interface{ input() }

// Tick advances the time. Send it when Deadline is reached; extra ticks are harmless.
type Tick struct{}

// Add registers local records atomically. As in Weave Net, records outside the domain are silently skipped.
type Add struct{ Records []Record }

// Remove removes the local records that match all given fields.
type Remove struct {
	OwnerID string     // "" = any
	Addr    netip.Addr // invalid = any
	Name    string     // "" = any
}

// Restored says that the local records of the previous run are registered again. It ends Config.Restoring.
type Restored struct{}

// Dismiss tells all peers that a peer is gone for good, so that they do not keep its records. It may be this peer, just before it leaves.
// The records of a reachable peer stay while it is reachable.
type Dismiss struct{ Peer peer.Name }

// Reachable lists the other reachable peers with their incarnations. Send it whenever that changes.
type Reachable struct{ Peers map[peer.Name]uint64 }

// Gone lists unreachable peers that will not return. Their records get no Grace, even if their Dismiss was lost.
type Gone struct{ Peers []peer.Name }

// Carried lists the peers on the kernel path. The records of those whose hosts are known to run outlast the Grace.
type Carried struct{ Peers peer.Carried }

// Silent lists the reachable peers whose containers no path reaches, or whose daemons are stopping. Their records count as Away.
type Silent struct{ Peers []peer.Name }

// Message is a message from another peer's Core.
type Message struct {
	From peer.Name
	Data []byte // not retained
}

func (Tick) input()      {}
func (Add) input()       {}
func (Remove) input()    {}
func (Restored) input()  {}
func (Dismiss) input()   {}
func (Reachable) input() {}
func (Gone) input()      {}
func (Carried) input()   {}
func (Silent) input()    {}
func (Message) input()   {}

// Effects are the results of a Step, which the driver performs in field order. The Index is already updated. Nothing is saved: after a
// restart, the driver registers its names again.
type Effects struct {
	Publish   *View              // nil = unchanged
	Send      []peer.SendMessage // for other peers' cores; the driver sets the Channel
	Reply     *Reply             // to Add, Remove, Restored and Dismiss
	Dismissed peer.Name          // by a Dismiss here or elsewhere; zero = none
}

// Reply answers a request. Fault is an error text for the user, and empty on success.
type Reply struct {
	Fault string
	Count int // records added or removed
}

// View holds the core's statistics.
type View struct {
	Own      int // live entries of this peer
	Counters gossip.Counters
}
