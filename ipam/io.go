package ipam

import (
	"net/netip"
	"time"

	"weave.example/weave/peer"
)

// ReqID matches a Reply to its request. The driver chooses IDs that are unique for the life of the process.
type ReqID uint64

// Input is an event or request for Core.Step. The types below implement it, and all are plain data.
type Input interface{ input() }

// Tick advances the time. Send it when Deadline is reached; extra ticks are harmless.
type Tick struct{}

// Allocate requests the lowest free address in Subnet. A holder that already has an address there gets the same one. The Reply may come
// from a later Step.
type Allocate struct {
	ID        ReqID
	OwnerID   string
	Subnet    netip.Prefix
	Container bool // the holder is a container, so Died and Gone apply to it
	Anonymous bool // allocate a new address each time, and use it as the owner ID
	// Last holds addresses to allocate only if the local space has no other. The caller must not change it afterwards.
	Last map[netip.Addr]bool
}

// Claim requests the address in CIDR. An address outside the range is only recorded.
type Claim struct {
	ID        ReqID
	OwnerID   string
	CIDR      netip.Prefix
	Container bool
	// Anonymous uses the address as the owner ID. An anonymous claim also succeeds if the address is already held on this host.
	Anonymous bool
	// Assume grants the claim at once if the address's owner is unreachable. The core keeps asking the owner.
	Assume bool
	// Starts marks a restarting container. If another holder has had the address longer, the container gives it up and the claim fails.
	Starts bool
	// From is another holder on this host from which the address may be taken over.
	From string
	// Spare says that another address would do. Its owner then refuses one that it keeps for itself, and names no user.
	Spare bool
}

// Acquire makes this peer the owner of a free address in Prefix, which is a subnet or a single address. It asks other peers as Allocate and
// Claim do, but holds nothing. The View does not list it as pending, because no user waits for it.
type Acquire struct {
	ID     ReqID
	Prefix netip.Prefix
}

// Stock is like Acquire for the single address First. The owner that grants it also grants what it has free in More.
type Stock struct {
	ID    ReqID
	First netip.Addr
	More  []netip.Prefix
}

// Confirm has the borrowed addresses judged again. It waits for all reachable judges, so that View.Revoked is then current.
type Confirm struct{ ID ReqID }

// Describe sets a holder's display name and lists the addresses that a user chose for it. A chosen address is never replaced.
type Describe struct {
	OwnerID, Name string
	Chosen        []netip.Addr
}

// Lookup lists a holder's addresses, limited to Subnet if that is valid. It never waits.
type Lookup struct {
	ID      ReqID
	OwnerID string
	Subnet  netip.Prefix
}

// List lists all holdings on this host. It never waits.
type List struct{ ID ReqID }

// Free releases Addr, or all of the holder's addresses if Addr is invalid.
type Free struct {
	ID      ReqID
	OwnerID string
	Addr    netip.Addr
}

// Prime waits until a ring exists, and triggers its creation if necessary.
type Prime struct{ ID ReqID }

// Cancel ends a waiting request, whose Reply then has ErrCancelled.
type Cancel struct{ ID ReqID }

// Died reports that a container exited. Its addresses are kept for a while in case it restarts. Gone reports that a container was removed,
// which frees its addresses.
type (
	Died struct{ OwnerID string }
	Gone struct{ OwnerID string }
)

// Remove takes over the space of a dead peer, given by name or nickname.
type Remove struct {
	ID   ReqID
	Peer string
}

// HandOver gives all of this peer's space to another peer and returns its loans, before a reset.
type HandOver struct{ ID ReqID }

// Repair readdresses containers that share an address with an older one, and requests conflicting addresses from their owners again.
// Reply.Text lists the actions.
type Repair struct{ ID ReqID }

// Commit ends Init.Provisional.
type Commit struct{}

// Exclude replaces the list of excluded prefixes. Their addresses are allocated only for a subnet within the prefix, but can still be
// claimed.
type Exclude struct{ Prefixes []netip.Prefix }

// Avoid replaces the list of addresses that are in use even without a holding. They are not allocated, but can still be claimed.
type Avoid struct{ Addrs []netip.Addr }

// Reserve replaces the list of subnets whose addresses are kept for a use without a holding. They are treated like those of Avoid.
type Reserve struct{ Prefixes []netip.Prefix }

// Keep replaces the set of addresses and tickets that local containers will need. Other peers get them only by a claim that is not Spare,
// or within a share. The caller must not change the set afterwards.
type Keep struct{ Addrs map[netip.Addr]bool }

// Reachable lists the other reachable peers. Electors is the number of peers, this one included, of which the first ring needs a majority.
// Send it whenever a field changes.
type Reachable struct {
	Peers    map[peer.Name]string // with their nicknames
	Electors int
	Advice   string      // what the user can do about the hosts that the first ring waits for; "" if none is known
	Gone     []peer.Name // unreachable peers whose loans are void, unless they have a timeout
	// Ephemeral lists those of Peers that are ephemeral. Allocation does not pause for their usage reports.
	Ephemeral []peer.Name
}

// Message is a message from another peer's Core.
type Message struct {
	From peer.Name
	Data []byte
}

func (Tick) input()      {}
func (Allocate) input()  {}
func (Claim) input()     {}
func (Acquire) input()   {}
func (Stock) input()     {}
func (Confirm) input()   {}
func (Describe) input()  {}
func (Lookup) input()    {}
func (List) input()      {}
func (Free) input()      {}
func (Prime) input()     {}
func (Cancel) input()    {}
func (Died) input()      {}
func (Gone) input()      {}
func (Remove) input()    {}
func (HandOver) input()  {}
func (Commit) input()    {}
func (Exclude) input()   {}
func (Avoid) input()     {}
func (Reserve) input()   {}
func (Keep) input()      {}
func (Repair) input()    {}
func (Reachable) input() {}
func (Message) input()   {}

// Effects are the results of a Step. The driver performs them in field order, so that a change is durable before it is visible. The Core
// keeps no reference to them. The driver may concatenate the effects of several Steps field by field.
type Effects struct {
	Save    []Save
	Publish *View              // nil = unchanged
	Send    []peer.SendMessage // for other peers' cores; the driver sets the Channel
	Replies []Reply
	Events  []Event
	// Readdress lists containers that share their address with an older one and must get a new address before their next start.
	Readdress []Holding
}

// Save asks the driver to store Value under Key. A nil Value deletes the key. See Saved.Restore.
type Save struct {
	Key   string
	Value []byte
}

// Fault is the reason why a request failed. It is empty on success.
type Fault string

// ErrCancelled is the only Fault that callers test for. All others are texts for users.
const ErrCancelled Fault = "cancelled"

// Reply answers a request.
type Reply struct {
	ID       ReqID
	Fault    Fault
	CIDRs    []netip.Prefix // Allocate, Claim, Lookup
	Granted  *Holding       // Allocate, Claim: the holding, if it is new and not in use yet
	Holder   string         // Claim: the local holder, if the address is taken
	Taken    bool           // Claim: the address is in use here, or its owner has refused it
	User     string         // Claim: who uses the taken address on any host, if that is known
	Holdings []Holding      // List
	Count    uint64         // Remove: the addresses taken over
	Text     string         // Repair: the actions; HandOver: the successor; ErrCancelled: what the request waited for
}

// Levels of events, with the values of log/slog.
const LevelDebug, LevelInfo, LevelWarn = -4, 0, 4

// Event is a log entry.
type Event struct {
	Level int
	Text  string
	Attrs []any // alternating keys and values
}

// Timeouts and intervals. They equal Weave Net's where it has a counterpart.
const (
	retryEvery   = 5 * time.Second  // before asking for space again after all peers refused
	askTimeout   = 2 * time.Second  // for one answer
	claimTries   = 5                // attempts to ask an unreachable owner
	holdTime     = 30 * time.Second // how long a dead container keeps its addresses
	digestEvery  = 30 * time.Second
	ballotTime   = time.Second // minimum duration of a Paxos round; jitter adds up to the same again
	removeTime   = 30 * time.Second
	refusalTime  = 5 * time.Second // how long other peers may still consider a dead peer reachable
	handoverTime = 3 * time.Second
	repairTime   = 10 * time.Second // for containers to get new addresses
)
