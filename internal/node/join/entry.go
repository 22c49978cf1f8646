package join

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/access/clients"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

const (
	// connectTime limits the wait for the first connection after an invitation.
	connectTime = 15 * time.Second
	// otherTargetsTime is how long hosts that never had a peer wait for targets that may be in a network.
	otherTargetsTime = time.Second
	retryInterval    = 2 * time.Second
	// lingerTime limits how long an entry delays the daemon's stop.
	lingerTime = 5 * time.Second
)

// Host holds the dependencies of an Entry and a Return.
type Host struct {
	Identity  peer.Identity
	Dir       string // for the policy that gives way
	Store     *store.Store
	Mesh      *cluster.Mesh
	Secrets   *cluster.Secrets
	Addresses *addresses.Allocator // nil if addresses are not allocated
	Subnets   *addresses.Subnets   // likewise
	Names     *names.Server        // nil if names are not served
	Singles   *names.Singles       // likewise
	Catalogue *addresses.Catalogue
	Clients   *clients.Catalogue
	Policy    *policies.Enforcer
	Interfaces
	Log *slog.Logger
}

// Interfaces reads and changes the interfaces of this host and its containers.
type Interfaces struct {
	List         func(context.Context) api.Host
	Withdraw     func(ctx context.Context, ownerID string, segment uint16, reason string) error
	Renew        func(ctx context.Context, ownerID string, segment uint16) (netip.Prefix, error)
	ReleaseIdle  func(ctx context.Context, taken func(segment uint16, a netip.Addr) bool) error
	Follow       func(context.Context) error // moves interfaces to the new segments of their networks
	DropName     func(context.Context, api.HostedName) error
	CloseNetwork func(n networks.Network, refusal error) (wasOpen bool)
	Lowest       func() []netip.Prefix      // see compare.Newcomer
	Known        func() (ownerIDs []string) // of running and stopped containers
	Running      func(ownerID string) (name string, attached bool)
	StopCommand  func(api.Interface) string
}

// Terms describe how a host comes to a network. The zero value stands for a connection without an invitation.
type Terms struct {
	Invited  bool
	Returns  bool         // see Sight.Includes
	OldRange netip.Prefix // the range that it gives up for the network's; invalid if none
}

// An Entry takes this host through its door.
type Entry struct {
	Host
	Door *cluster.Door // nil if the host is no newcomer

	mu      sync.Mutex
	busy    bool
	notes   []string // that no user has read
	failure error    // of the last attempt
	policy  string   // the file with the policy that has given way without an invitation

	entering, stopping bool // see Linger
}

// Join enters the network whose invitation this host has used, and makes the join final. past is false if there is nothing to compare.
func (e *Entry) Join(ctx context.Context, terms Terms, past bool) error {
	link := e.Door.Link()
	rotated := func(c peer.ConnView) bool { return c.Cause == peer.CauseWrongPassword }
	limited, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	wait.Until(limited, pollInterval, func() bool {
		attempts := link.View().Connections
		hopeless := len(attempts) > 0 && !slices.ContainsFunc(attempts, func(c peer.ConnView) bool { return !rotated(c) })
		return hopeless || len(link.Members()) > 0
	})
	switch {
	case len(link.Members()) > 0:
	case slices.ContainsFunc(link.View().Connections, rotated):
		return cluster.ErrRotated
	default:
		return errors.New("the host that invited this one no longer answers; try again")
	}
	var sight *Sight
	if past {
		var err error
		if sight, err = e.look(ctx); err != nil {
			return err
		}
	}
	shares := func(p *peer.PeerView) bool {
		return slices.ContainsFunc(p.Secrets, func(id peer.SecretID) bool { return slices.Contains(link.View().Self.Secrets, id) })
	}
	if members := link.Members(); len(members) > 0 && !slices.ContainsFunc(members, shares) {
		return cluster.ErrRotated
	}
	return e.enter(ctx, sight, terms)
}

// Run serves the door of a host without an invitation, until it is open or ctx ends.
func (e *Entry) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-e.Door.Opened():
			return nil
		case <-e.Door.Knocks():
		}
		for e.Door.Waiting() && ctx.Err() == nil {
			e.locked(func() { e.busy = true })
			err := e.meet(ctx)
			e.locked(func() {
				e.busy = false
				e.failure = err
			})
			if err != nil && ctx.Err() == nil {
				e.Log.Warn("cannot take the network's state; this host stays apart and tries again", "err", err)
				wait.Sleep(ctx, retryInterval)
			}
		}
	}
}

// meet yields to the peers at the door, or lets them in as equals.
func (e *Entry) meet(ctx context.Context) error {
	link := e.Door.Link()
	limited, cancel := context.WithTimeout(ctx, otherTargetsTime)
	defer cancel()
	wait.Until(limited, pollInterval, func() bool { return !e.Door.Waiting() || len(link.Members()) > 0 })
	switch {
	case !e.Door.Waiting():
		return nil
	case len(link.Members()) == 0 && len(link.View().Peers) == 1: // the mesh has yet to list its neighbours
		return nil
	case len(link.Members()) == 0:
		return e.Door.Open(ctx)
	}
	sight, err := e.look(ctx)
	switch {
	case !e.Door.Waiting():
		return nil
	case err != nil:
		return err
	case !sight.hadPeer || sight.isBlank():
		return e.Door.Open(ctx)
	}
	if err := e.checkPolicyAtDoor(ctx, sight); err != nil {
		return err
	}
	return e.enter(ctx, sight, Terms{})
}

// look reads the state of the peers at the door, for as long as they wait.
func (e *Entry) look(ctx context.Context) (*Sight, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer wait.Alongside(ctx, func(ctx context.Context) {
		wait.Until(ctx, pollInterval, func() bool { return !e.Door.Waiting() })
		cancel()
	})()
	depth := Whole
	if len(e.Clients.All()) > 0 {
		depth = WithClients
	}
	return Look(ctx, e.Door.Link(), e.Identity, depth)
}

// Linger returns a context that ends after ctx, once this host is no longer entering a network. An entry changes interfaces and the engines'
// networks, which an aborted join cannot restore.
func (e *Entry) Linger(ctx context.Context) (context.Context, context.CancelFunc) {
	if e.Door == nil {
		return context.WithCancel(ctx)
	}
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() {
		defer cancel()
		limited, release := context.WithTimeout(own, lingerTime)
		defer release()
		wait.Until(limited, pollInterval, func() (idle bool) {
			e.locked(func() {
				e.stopping = true
				idle = !e.entering
			})
			return idle
		})
	})
	return own, cancel
}

// Await implements cluster.Mesh.Entry.
func (e *Entry) Await(ctx context.Context) (notes []string, waited bool) {
	ctx, cancel := context.WithTimeout(ctx, lookTime+renewTime)
	defer cancel()
	wait.Until(ctx, pollInterval, func() (idle bool) {
		e.locked(func() { idle = e.failure != nil || !e.busy && !e.waiting() })
		waited = waited || !idle
		return idle
	})
	e.locked(func() {
		notes = e.notes
		e.notes = nil
	})
	if text := e.trouble(); text != "" {
		notes = append(notes, text)
	}
	return notes, waited
}

func (e *Entry) waiting() bool { return e.Door != nil && e.Door.Waiting() }

// trouble returns why peers wait at the door, or "".
func (e *Entry) trouble() (text string) {
	e.locked(func() {
		if e.failure != nil && e.waiting() {
			text = "this host stays out of the network until it can take its state: " + e.failure.Error()
		}
	})
	return text
}

// Describe adds a failing entry to the host's problems, containers that lack a name, and a policy that has given way without the user's command.
func (e *Entry) Describe(_ context.Context, d *api.Description) {
	d.AddProblems(api.ProblemLink, e.trouble())
	refused := e.Names.Refused()
	for _, id := range slices.Sorted(maps.Keys(refused)) {
		if name, attached := e.Running(id); attached {
			d.AddProblems(api.ProblemInterface, fmt.Sprintf("the container %s is from before this host joined, so it does not get the network's name %s; "+
				"remove it, or create it anew if it should answer as a replica", name, refused[id]))
		}
	}
	e.locked(func() {
		if len(e.notes) > 0 && e.policy != "" && fileutil.Exists(e.policy) {
			d.AddProblems(api.ProblemOverruled, textPolicy+e.policy+"; move or delete that file to end this problem")
		}
	})
}

// note tells the user of something that has given way.
func (e *Entry) note(text string) {
	e.locked(func() {
		if !slices.Contains(e.notes, text) {
			e.Log.Warn(text)
			e.notes = append(e.notes, text)
		}
	})
}

func (e *Entry) locked(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}
