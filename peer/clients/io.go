package clients

import (
	"math/rand/v2"
	"time"

	"weave.example/weave/peer"
)

// Config describes the host that a Core runs on.
type Config struct {
	Name        peer.Name
	Incarnation uint64 // as announced by the mesh
	Rand        rand.Source
}

// Input is an event for Core.Step.
type Input interface{ input() }

// Tick advances the time. It is due at Deadline, and allowed at any time.
type Tick struct{}

// Add adds a client. The core sets its Salt, Creator and Created. Clients share their salt, so that one Identity serves them all.
type Add struct{ Client Client }

// Remove removes the clients with a name. There are several only after a conflict.
type Remove struct{ Name string }

// Disable cuts off the clients with a name.
type Disable struct{ Name string }

// Enable admits the clients with a name again. A non-nil Expires replaces their expiry. Networks, if there are any, replace theirs;
// the session of a client that is not disabled then continues.
type Enable struct {
	Name     string
	Expires  *time.Time
	Networks []Grant
}

// Report announces the sessions that clients have with this host, by the clients' IDs.
type Report struct{ Visits map[string]Visit }

// Reachable lists the reachable peers with their incarnations. It must be passed whenever they change.
type Reachable struct{ Peers map[peer.Name]uint64 }

// Message is a message from another peer's Core.
type Message struct {
	From peer.Name
	Data []byte // not retained
}

func (Tick) input()      {}
func (Add) input()       {}
func (Remove) input()    {}
func (Disable) input()   {}
func (Enable) input()    {}
func (Report) input()    {}
func (Reachable) input() {}
func (Message) input()   {}

// Effects are what the caller does after a Step, in the order of the fields.
type Effects struct {
	Save    []Save
	Publish *View              // nil if unchanged
	Send    []peer.SendMessage // for other peers' cores; the driver sets the Channel
	Reply   *Reply             // to Add, Remove, Disable and Enable
}

// Save stores an item for Restore. A nil Value deletes it.
type Save struct {
	Key   string
	Value []byte
}

// Reply answers a request.
type Reply struct {
	Client Client // that Add has added, or that another request has changed
	Fault  string // error text for users; "" on success
}
