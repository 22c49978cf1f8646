package ipam

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// InitMode selects how the first ring is created.
type InitMode uint8

const (
	// InitConsensus lets a majority of the peers agree on the ring.
	InitConsensus InitMode = iota
	// InitSeeds derives the ring from a list of peers, which must be the same on every peer.
	InitSeeds
	// InitObserver waits for other peers to create the ring, and counts in no majority.
	InitObserver
)

// Init configures how the first ring is created.
type Init struct {
	Mode  InitMode
	Count int         // InitConsensus: the number of electors; 0 means Reachable.Electors
	Seeds []peer.Name // InitSeeds
	// Import, sorted by address, is the ring of an allocator that this peer succeeds. It takes precedence over Mode.
	Import []Imported `json:"-"`
	// Provisional says that other peers may still run that allocator, and that this one may return to it. The peer then grants one address at
	// a time, and does not wait for unreachable owners. Commit ends that.
	Provisional bool `json:"-"`
}

// ParseInit parses the value of --ipalloc-init: consensus[=N], seed=NAME,NAME… or observer. The empty string means consensus. The error
// texts follow Weave Net's.
func ParseInit(text string) (Init, error) {
	mode, parameter, has := strings.Cut(text, "=")
	switch mode {
	case "", "consensus":
		if !has {
			return Init{}, nil
		}
		n, err := strconv.Atoi(parameter)
		if err != nil || n < 1 || n > 1<<16 {
			return Init{}, fmt.Errorf("bad consensus parameter: %q is no number of peers", parameter)
		}
		return Init{Count: n}, nil
	case "seed":
		if parameter == "" {
			return Init{}, fmt.Errorf("seed mode requires peer name list")
		}
		i := Init{Mode: InitSeeds}
		for _, s := range strings.Split(parameter, ",") {
			n, err := peer.ParseName(s)
			if err != nil {
				return Init{}, err
			}
			i.Seeds = append(i.Seeds, n)
		}
		return i, nil
	case "observer":
		if has {
			return Init{}, fmt.Errorf("observer mode takes no parameter")
		}
		return Init{Mode: InitObserver}, nil
	}
	return Init{}, fmt.Errorf("unknown mode: %s", mode)
}

// MinSubnet is the prefix length of the smallest subnet, which has two usable addresses.
const MinSubnet = 30

// CheckSubnet returns an error if subnet cannot be allocated from in the range within. The error texts follow Weave Net's.
func CheckSubnet(subnet, within netip.Prefix) error {
	switch {
	case !subnet.IsValid() || !subnet.Addr().Is4():
		return fmt.Errorf("invalid subnet - not an IPv4 one: %s", subnet)
	case subnet != subnet.Masked():
		return fmt.Errorf("invalid subnet - bits after network prefix are not all zero: %s", subnet)
	case subnet.Bits() > MinSubnet:
		return fmt.Errorf("invalid subnet - smaller than minimum size 4: %s", subnet)
	case !subnet.Overlaps(within):
		return fmt.Errorf("range %s out of bounds: %s", subnet, within)
	}
	return nil
}

// Config configures a Core. Name, Range and Rand are required.
type Config struct {
	Name         peer.Name
	Nickname     string
	Range        netip.Prefix // must pass CheckSubnet(Range, Range)
	Init         Init
	ReclaimAfter time.Duration // take over the space of peers that are unreachable this long; 0 = never
	// Ephemeral makes this peer an observer that borrows its addresses. They are freed when it is unreachable this long; 0 = not ephemeral.
	Ephemeral time.Duration
	Rand      rand.Source
	Saved     Saved // state of the previous run
}

// Core is the allocator of one peer; see the package comment.
type Core struct {
	cfg          Config
	rng          *rand.Rand
	self         Member
	ring         *Ring // nil until the first ring is known
	segs         []Segment
	owners       []peer.Name // of segs, sorted
	space        space
	held         holdings
	ledger       ledger
	debts        debts
	leases       leases
	peers        peerTable
	work         work
	elections    map[Member]*election // by the member to be removed; the zero Member is the election of the first ring
	gossip       gossip
	join         *joining              // non-nil while this peer switches to another ring
	users        map[uint32][]user     // remote users of addresses that this peer owns and also uses
	holders      map[string]holderInfo // containers that hold addresses, by owner ID
	reservations []Entry               // space reserved for peers that were unreachable when this peer joined
	out          output
	now          time.Time
	dropped      string // see DroppedRange
	left         bool   // all space was handed over
}

// output collects the results of a Step.
type output struct {
	Effects
	stale bool // the published View is out of date
	table []SegmentView
	count Counters
}

// Counters are the allocator's statistics. They only grow.
type Counters struct {
	BadMessages uint64 // malformed or inconsistent messages from other peers
	Allocated   uint64
	Claimed     uint64
	Freed       uint64
	Asked       uint64 // requests for space sent
	Given       uint64 // addresses given to other peers
}

// New returns a Core with the state in cfg.Saved. It drops state that was saved under another peer name or range. New panics if a required
// field of cfg is missing. The first Step may take any Input.
func New(cfg Config) *Core {
	if cfg.Name.IsZero() || cfg.Rand == nil || CheckSubnet(cfg.Range, cfg.Range) != nil {
		panic("ipam: New needs Name, Range and Rand")
	}
	cfg.Nickname = spelling.Printable(cfg.Nickname, maxNick, spelling.Marked)
	slices.SortFunc(cfg.Init.Seeds, peer.Name.Compare)
	cfg.Init.Seeds = slices.Compact(cfg.Init.Seeds)
	if cfg.Ephemeral > 0 {
		cfg.Init.Mode = InitObserver
	}
	c := &Core{
		cfg: cfg, rng: rand.New(cfg.Rand), self: Member{cfg.Name, 1}, held: newHoldings(cfg.Range),
		peers: newPeerTable(), work: newWork(), elections: map[Member]*election{},
		users: map[uint32][]user{}, holders: map[string]holderInfo{},
		ledger: ledger{accounts: map[peer.Name]*account{}, borrowers: map[uint32][]borrower{}, complete: map[peer.Name]int64{}},
		debts:  debts{owed: map[peer.Name]int64{}, asks: map[uint64]place{}, rivals: map[place]user{}},
		leases: leases{of: map[place]lease{}, clocks: map[peer.Name]clock{}, stranded: true},
		gossip: gossip{stateSent: map[peer.Name]time.Time{}, reclaimed: map[Member]time.Time{}},
	}
	c.space.ranges = spanOf(cfg.Range)
	c.out.stale = true
	c.peers.nicks[cfg.Name] = cfg.Nickname
	c.restore(cfg.Saved)
	c.cfg.Saved = Saved{}
	if len(cfg.Init.Import) > 0 {
		c.importRing(cfg.Init.Import)
	}
	if c.ring == nil && cfg.Init.Mode == InitSeeds {
		c.adopt(NewRing(Genesis{Range: cfg.Range, Seeds: cfg.Init.Seeds}))
	}
	return c
}
