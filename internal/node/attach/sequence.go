package attach

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/policy"
)

// grace is how long a step that must finish may outlast its caller.
const grace = 2 * time.Second

// A Sequence puts containers, namespaces and the host on networks.
type Sequence struct {
	Claims    Claims
	Allocator *addresses.Allocator // nil if addresses are not allocated
	Segments  Segments             // nil if no request has a Network
	Roster    *policies.Roster
	Policy    Policy
	Names     Registry

	grants Grants // nil until UseGrants
}

// Claims is the first step; see names.Claims.
type Claims interface {
	Claim(ctx context.Context, c runtime.Container, segment uint16, late bool) (release func(context.Context), err error)
}

// Segments admits a new interface to its segment, between the second step and the third; see addresses.Catalogue.
type Segments interface {
	Occupy(context.Context, networks.Occupant) (segment uint16, done func(), err error)
}

// Policy is the third step; see policies.Enforcer.
type Policy interface {
	CheckLabels(context.Context, map[string]string) error
	Admit(context.Context, policy.Endpoint, runtime.Attachment) (done func(), err error)
}

// Grants lets a container use the addresses in its label; see Granter.
type Grants interface {
	Expect(context.Context, runtime.Container) (done func(), err error)
	Settle(context.Context, runtime.Container)
}

// UseGrants makes the sequence check and apply the label of each container. It must be called before any loop runs.
func (s *Sequence) UseGrants(g Grants) { s.grants = g }

// Allow admits further addresses of an attached owner to the policy, and then calls open, which must make them known to the Roster.
func (s *Sequence) Allow(ctx context.Context, owner string, allowed []netip.Prefix, open func()) error {
	done, err := s.Policy.Admit(ctx, policy.Endpoint{ID: owner, Allowed: allowed}, runtime.Attachment{})
	if err != nil {
		return err
	}
	defer done()
	open()
	return nil
}

// Registry is the last step; see names.Registrar. It adds no name if it fails.
type Registry interface {
	Register(ctx context.Context, owner string, c *runtime.Container, names []string, addresses []netip.Prefix) error
}

// A Request asks for an interface with all that belongs to it. Its MAC must be set, because the link-local address follows from it.
type Request struct {
	ports.Request
	Container *runtime.Container // nil for a plain namespace, the host and an unknown container; it may share the Owner's namespace
	Network   string             // the catalogue's ID, if the interface is new and its network is known
	Source    Source             // adds to the Addresses; may be nil
	Sandbox   runtime.Target     // the namespace to which an engine moves the interface, if that is known
	Names     []string
	NoNames   bool // not even those from dns-add are registered
	Late      bool // the container runs whatever happens, so a copy of a single service only loses its names
	Unwired   bool // another program creates the interface, outside the policy
	// Taken is called with the addresses, and again if they are taken anew. It may refuse, or wait for the host's own address. It may be nil.
	Taken func(context.Context, []netip.Prefix) error
}

// A Step changes something, and returns how to undo that, or nil. It may return both an Undo and an error.
type Step func(context.Context) (Undo, error)

// An Undo removes what a Step has added, and nothing that was there before.
type Undo func(context.Context) error

// A Pending request has its addresses, and is in force in the policy. Its Segment may differ from the one that was asked for.
// Either Commit or Abort must end it.
type Pending struct {
	Request
	names   Registry
	grants  Grants
	unclaim func(context.Context)
	free    Undo     // of the addresses; nil if none were taken
	undo    []Undo   // of the interface
	ends    []func() // of Obtain, Occupy and Admit; by then the Roster knows the same, or the interface has gone
}

// Prepare claims the service, takes the addresses and admits them to the policy. After an error nothing is left.
func (s *Sequence) Prepare(ctx context.Context, r Request) (*Pending, error) {
	p := &Pending{Request: r, names: s.Names, grants: s.grants, unclaim: func(context.Context) {}}
	if r.Container != nil && !r.Late {
		if err := s.Policy.CheckLabels(ctx, r.Container.Labels); err != nil {
			return nil, err
		}
	}
	if r.Container != nil && s.grants != nil {
		done, err := s.grants.Expect(ctx, *r.Container)
		defer done()
		if err != nil && !r.Late {
			return nil, err
		}
	}
	if r.Container != nil {
		release, err := s.Claims.Claim(ctx, *r.Container, r.Segment, r.Late)
		if err != nil {
			return nil, err
		}
		p.unclaim = release
	}
	if err := p.take(ctx, s.Allocator); err != nil {
		return nil, p.Abort(ctx, err)
	}
	if r.Network != "" && r.Segment != 0 {
		segment, done, err := s.Segments.Occupy(ctx, networks.Occupant{Segment: r.Segment, Network: r.Network})
		if err != nil {
			return nil, p.Abort(ctx, err)
		}
		p.Segment = segment
		p.ends = append(p.ends, done)
	}
	if !r.Unwired {
		at := p.Port().Attachment
		at.Target = cmp.Or(at.Target, p.Sandbox)
		done, err := s.Policy.Admit(ctx, s.Roster.Coming(p.Request.Request, p.Container, p.Names), at)
		if err != nil {
			return nil, p.Abort(ctx, err)
		}
		p.ends = append(p.ends, done)
	}
	return p, nil
}

// take is the second step. No later one may wait for an address, because a join waits for them before its host gets any.
func (p *Pending) take(ctx context.Context, from *addresses.Allocator) error {
	if p.Source == nil && p.Taken == nil {
		return nil
	}
	source := cmp.Or[Source](p.Source, noSource{})
	p.free = source.Free
	given := p.Addresses
	take := func(ctx context.Context) error {
		addresses, err := source.Take(ctx)
		p.Addresses = runtime.Add(given, addresses)
		if err != nil || p.Taken == nil {
			return err
		}
		return p.Taken(ctx, p.Addresses)
	}
	done, err := from.Obtain(ctx, take, source.Free)
	if api.KindOf(err) == api.KindCancelled { // the API answers that kind with success
		return errCancelled
	}
	if err == nil {
		p.ends = append(p.ends, done)
	}
	return err
}

// Commit takes the steps that wire the interface, and registers the names. The steps must make the interface known to the Roster. After an
// error nothing is left.
func (p *Pending) Commit(ctx context.Context, wire ...Step) error {
	for _, step := range wire {
		undo, err := step(ctx)
		if undo != nil {
			p.undo = append(p.undo, undo)
		}
		if err != nil {
			return p.Abort(ctx, ports.UserError(err))
		}
	}
	if p.Container != nil && p.grants != nil {
		p.grants.Settle(ctx, *p.Container)
	}
	if err := p.register(ctx); err != nil {
		return p.Abort(ctx, err)
	}
	p.keep()
	p.done()
	return nil
}

func (p *Pending) register(ctx context.Context) error {
	if p.NoNames {
		return nil
	}
	ctx, cancel := withGrace(ctx) // the container's program may be using the interface already
	defer cancel()
	owner := p.Owner
	if p.Container != nil {
		owner = p.Container.ID
	}
	return p.names.Register(ctx, owner, p.Container, p.Names, p.Addresses)
}

func (p *Pending) done() {
	for _, end := range p.ends {
		end()
	}
}

func (p *Pending) keep() {
	if p.Source != nil {
		p.Source.Keep()
	}
}

// Abort undoes all steps in reverse, even if ctx has ended, and returns the cause. An interface that it cannot remove keeps its addresses and
// its claim. Otherwise the claim ends, also if a full disk keeps the addresses from being freed.
func (p *Pending) Abort(ctx context.Context, cause error) error {
	ctx, cancel := withGrace(ctx)
	defer cancel()
	defer p.done()
	failed := func(err error) error {
		p.keep()
		return fmt.Errorf("%w; undo the attempt: %v", cause, err)
	}
	for _, undo := range slices.Backward(p.undo) {
		if err := undo(ctx); err != nil {
			return failed(err)
		}
	}
	if !p.Late {
		defer p.unclaim(ctx)
	}
	if p.free != nil {
		if err := p.free(ctx); err != nil {
			return failed(err)
		}
	}
	return cause
}

// withGrace returns a context that ends some time after ctx. The daemon may be stopping, and its loops then never answer.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		wait.Sleep(longer, grace)
		cancel()
	})
	return longer, func() {
		stop()
		cancel()
	}
}
