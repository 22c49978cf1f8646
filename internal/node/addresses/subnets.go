package addresses

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/ipam"
)

const (
	// holderPrefix begins the owner IDs under which the allocator records engines' addresses.
	holderPrefix = "docker:"
	// pluginMark distinguishes the holders of CNI and netavark from Docker's.
	pluginMark = "#plugin-"
	// takeTimeout limits how long dockerd waits for an address that depends on other hosts.
	takeTimeout = 4 * time.Second
	// promptTimeout limits the wait for another host's address if a different one would do.
	promptTimeout = time.Second
	// silentTime is how long an owner that has missed promptTimeout is asked last. It outlasts the detection of a failed host.
	silentTime = time.Minute
)

// These are parts of the errors for an address that is not available yet.
const (
	TextNoAddress = "there is no address yet"
	TextNoClaim   = "cannot be claimed now"
	TextOwned     = "Unable to claim" // from package ipam
	TextTaken     = "by another container of the network"
)

// Addresses allocates addresses that are unique across all hosts.
type Addresses interface {
	AllocateFor(ctx context.Context, ownerID string, subnet netip.Prefix, container bool) (netip.Prefix, error)
	ClaimFor(ctx context.Context, ownerID string, cidr netip.Prefix, assume, container bool) error
	// ClaimSpare is like ClaimFor, but the owner may keep the address for its own containers.
	ClaimSpare(ctx context.Context, ownerID string, cidr netip.Prefix) error
	// Acquire makes this host the owner of a free address in a part of the range, without allocating it.
	Acquire(ctx context.Context, p netip.Prefix) error
	// Stock is like Acquire for the address first. Its owner also grants what it has free in more.
	Stock(ctx context.Context, first netip.Addr, more []netip.Prefix) error
	// RefreshKept makes the allocator keep the addresses that this host will need.
	RefreshKept(ctx context.Context)
	// Prime waits until the range is divided.
	Prime(ctx context.Context) error
	Free(ctx context.Context, ownerID string, a netip.Addr) error
	Holdings(ctx context.Context) ([]ipam.Holding, error)
	Owner(a netip.Addr) (self, away bool)
	View() *ipam.View
	// Waiting returns the reasons for which requests wait for other hosts.
	Waiting() []string
}

// Subnets allocates addresses of any subnet, each to one holder across all hosts. All methods may be called concurrently.
type Subnets struct {
	Range     netip.Prefix // the allocator's range, from which tickets come
	Addresses Addresses
	Ephemeral bool                  // this host owns no addresses
	Reserved  func(netip.Addr) bool // reports whether a network keeps an address from containers
	// Gateway reports whether an address is a network's gateway, which a container gets only if it asks for it. It may be nil.
	Gateway   func(netip.Addr) bool
	Endpoints func() []ports.Port   // lists the ports that use such addresses
	Refresh   func(context.Context) // calls KeepFound before an address is taken; may be nil
	// Kept returns the addresses that containers may return to, which are chosen last. It may be nil.
	Kept func() map[netip.Addr]bool
	// Unjudged names a container elsewhere that has an address of which its judge may not know, or returns "". It may be nil.
	Unjudged func(netip.Prefix) string
	Log      *slog.Logger

	onTake   []func(netip.Addr) error
	onChoose []func(netip.Addr) bool

	picking sync.Mutex // one choice of a ticket at a time
	freeing sync.Mutex // one release at a time
	stock   stock
	revoked sync.Map // the keys of the addresses whose offers Revoke has ended, until dockerd names them again
	silent  sync.Map // when an owner last missed promptTimeout, by its name

	mu    sync.Mutex
	pins  map[string]pin  // by holder
	found map[string]bool // keys from KeepFound; true once the ticket is held or needless
}

// OnChoose subscribes to the choice of addresses. f reports whether one is to be skipped. OnChoose must be called before Take.
func (s *Subnets) OnChoose(f func(netip.Addr) bool) { s.onChoose = append(s.onChoose, f) }

// OnTake subscribes to the requests for specific addresses. f refuses one by returning an error. OnTake must be called before Take.
func (s *Subnets) OnTake(f func(netip.Addr) error) { s.onTake = append(s.onTake, f) }

// refusal returns the first error of a subscriber to OnTake.
func (s *Subnets) refusal(a netip.Addr) error {
	for _, check := range s.onTake {
		if err := check(a); err != nil {
			return err
		}
	}
	return nil
}

// newHolder returns a new owner ID for the allocator. The holder of a ticket contains the address, which tells other hosts that the
// address is in use.
func (t request) newHolder(address string) string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // crypto/rand never fails
	mark := "#"
	if t.driver == ports.Plugin {
		mark = pluginMark
	}
	return fmt.Sprintf("%s%s%s%x", holderPrefix, address, mark, b)
}

// request is one call of Take.
type request struct {
	tickets
	driver ports.Driver
	part   netip.Prefix
	spare  bool // another address would do
	found  bool // the address is on an interface already
}

// keyOf returns the address that a holding stands for, in the format of tickets.key.
func keyOf(h ipam.Holding) string {
	address, _, _ := strings.Cut(strings.TrimPrefix(h.OwnerID, holderPrefix), "#")
	return cmp.Or(address, h.CIDR.Addr().String())
}

// limitWait returns a context that expires if the allocator waits for other hosts after limit, or after a multiple of it. A host that is
// merely busy keeps the time that ctx gives it.
func (s *Subnets) limitWait(ctx context.Context, limit time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	waiting := s.Addresses.Waiting // the timer may outlive the call
	var check func()
	check = func() {
		if len(waiting()) > 0 {
			cancel(context.DeadlineExceeded)
		} else if ctx.Err() == nil {
			time.AfterFunc(limit, check)
		}
	}
	first := time.AfterFunc(limit, check)
	return ctx, func() { first.Stop(); cancel(nil) }
}

// Take allocates an address of a subnet. That is want if it is valid, otherwise one of part, or of the whole subnet if part is invalid too.
// The address is pinned: the caller must call Unpin once a port has the address, or none will get it.
func (s *Subnets) Take(ctx context.Context, d ports.Driver, subnet, part netip.Prefix, want netip.Addr) (netip.Prefix, error) {
	subnet, part = subnet.Masked(), cmp.Or(part, subnet).Masked()
	if want.IsValid() && !subnet.Contains(want) {
		return netip.Prefix{}, fmt.Errorf("the address %s is not within the network's subnet %s", want, subnet)
	}
	return s.take(ctx, request{tickets: tickets{subnet, s.Range}, driver: d, part: part, spare: s.Ephemeral && !want.IsValid()}, want)
}

func (s *Subnets) take(ctx context.Context, t request, want netip.Addr) (netip.Prefix, error) {
	if s.Refresh != nil {
		s.Refresh(ctx)
	}
	var got netip.Addr
	err := s.refusal(want)
	switch {
	case err != nil:
	case s.Reserved(want):
		err = fmt.Errorf("the address %s is reserved in its network (--aux-address), or a WireGuard client has it: choose another one", want)
	case want.IsValid():
		got = want
		err = s.claim(ctx, t, want)
	case t.subnet.Addr().Is6():
		got, err = s.pick6(ctx, t)
	case t.own():
		got, err = s.allocate(ctx, t)
	default:
		got, err = s.pick(ctx, t)
	}
	if err != nil && ctx.Err() != nil {
		what := TextNoAddress
		remedy := "connect the missing hosts, or run 'weave remove' for those that are gone for good"
		if want.IsValid() {
			what = fmt.Sprintf("the address %s %s", want, TextNoClaim)
			remedy = "connect that host, or let weave choose the address"
		}
		if s.Ephemeral {
			remedy = "this host is ephemeral, so it needs a connection to the lasting host that lends the address"
		}
		text := fmt.Sprintf("%s: %v", what, err)
		if errors.Is(context.Cause(ctx), context.Canceled) { // the daemon stops
			text += "; try again once weave runs"
		} else if s.Ephemeral || s.Addresses.View().HasRing { // otherwise err has the remedy
			text += "; see 'weave status ipam': " + remedy
		}
		err = &api.Error{Kind: api.KindUnavailable, Text: text}
	}
	s.stock.taken.Store(t.subnet, true)
	queue.Wake(s.stock.changed())
	return netip.PrefixFrom(got, t.subnet.Bits()), err
}

// TakeAgain is like Take for any address, but prefers one that the container had before.
func (s *Subnets) TakeAgain(ctx context.Context, d ports.Driver, subnet, part netip.Prefix, had []netip.Prefix) (netip.Prefix, error) {
	for _, p := range had {
		if p.Masked() != subnet.Masked() || !cmp.Or(part, subnet).Contains(p.Addr()) {
			continue
		}
		limit := takeTimeout
		if !s.OwnsTicket(p) {
			limit = promptTimeout
		}
		limited, cancel := s.limitWait(ctx, limit)
		got, err := s.Take(limited, d, subnet, part, p.Addr())
		cancel()
		if err == nil {
			return got, nil
		}
		s.Log.Info("a container's previous address is no longer free; it gets another", "address", p, "why", err)
	}
	return s.Take(ctx, d, subnet, part, netip.Addr{})
}

// sparseBits is the number of random bits that make an IPv6 address unique without a ticket.
const sparseBits = 48

// isSparse reports whether the random addresses of a subnet need no tickets.
func isSparse(p netip.Prefix) bool { return hostBits(p) >= sparseBits }

// pick6 chooses a random IPv6 address. If this host has a free ticket for it, pick6 claims the ticket too, so that no container can request
// the same address. In a small subnet the address must have a ticket, if necessary one of another host. As in pick, the addresses of
// slow hosts and kept ones come last.
func (s *Subnets) pick6(ctx context.Context, t request) (netip.Addr, error) {
	size := 1 << min(hostBits(t.part), surveyedBits)
	own := size // the number of draws that accept only this host's tickets
	tried := map[netip.Addr]bool{}
	kept := s.kept()
	var silent, last []netip.Addr
	a := randomIn(t.part)
	for i := 0; i < own+min(size, 128*tries) && ctx.Err() == nil; i++ {
		a = a.Next()
		if !t.part.Contains(a) {
			a = t.part.Addr()
		}
		switch self, away := s.Addresses.Owner(t.of(a)); {
		case !self && i < own || tried[a] || a == t.subnet.Addr() || s.withheld(a):
		case kept[a]:
			last = append(last, a)
		case i >= own && isSparse(t.part):
			return a, nil
		case !away:
			switch s.claimPromptly(ctx, t, a) {
			case nil:
				return a, nil
			case errOwnerAway:
				silent = append(silent, a)
			}
			tried[a] = true
			if len(tried) == 4*tries { // this host has few free tickets
				own = min(own, i+1)
			}
		}
	}
	for _, a := range slices.Concat(silent, last) {
		if err := s.claim(ctx, t, a); !errors.Is(err, ErrInUse) {
			return a, err
		}
	}
	return netip.Addr{}, cmp.Or(context.Cause(ctx), fmt.Errorf("no free address was found in %s", t.part))
}

// randomIn returns a random address of an IPv6 prefix.
func randomIn(p netip.Prefix) netip.Addr {
	var random [16]byte
	_, _ = rand.Read(random[:]) // crypto/rand never fails
	b := p.Masked().Addr().As16()
	for i := p.Bits(); i < 128; i++ {
		b[i/8] |= random[i/8] & (0x80 >> (i % 8))
	}
	return netip.AddrFrom16(b)
}

// withheld reports whether an address must not be chosen for a container that asks for any.
func (s *Subnets) withheld(a netip.Addr) bool {
	skips := func(f func(netip.Addr) bool) bool { return f(a) }
	return s.Reserved(a) || s.Gateway != nil && s.Gateway(a) || slices.ContainsFunc(s.onChoose, skips)
}

func (s *Subnets) kept() map[netip.Addr]bool {
	if s.Kept == nil {
		return nil
	}
	return s.Kept()
}

// allocate lets the allocator choose an address of a subnet within its range.
func (s *Subnets) allocate(ctx context.Context, t request) (netip.Addr, error) {
	return s.pinned(ctx, t.newHolder(""), func(holder string) (netip.Addr, string, error) {
		got, err := s.Addresses.AllocateFor(ctx, holder, t.part, false)
		return got.Addr(), got.Addr().String(), err
	})
}

// tries is the number of tickets for one address. Only a judge of a release without loans refuses one that stands for another address.
const tries = 8

// ErrInUse is wrapped by the errors for an address that another has, or that its owner keeps.
var ErrInUse = errors.New("in use")

// claim allocates a specific address.
func (s *Subnets) claim(ctx context.Context, t request, a netip.Addr) error {
	key := t.key(a)
	holder := t.newHolder("")
	taken := fmt.Errorf("the address %s is %w, %s", a, ErrInUse, TextTaken)
	if !t.found && s.isFound(key) {
		return taken
	}
	if !t.own() {
		holder = t.newHolder(key)
		// The address may be held by a later ticket even though its first ticket is free again.
		if held, err := s.held(ctx); err != nil || held[key].OwnerID != "" {
			return cmp.Or(err, taken)
		}
		if other := s.unjudged(t, a); other != "" {
			return fmt.Errorf("%w: %s", taken, other)
		}
	}
	for after := range uint32(tries) {
		ticket := t.try(a, after)
		_, err := s.pinned(ctx, holder, func(holder string) (netip.Addr, string, error) {
			if t.spare {
				return ticket, key, s.Addresses.ClaimSpare(ctx, holder, netip.PrefixFrom(ticket, t.span.Bits()))
			}
			return ticket, key, s.Addresses.ClaimFor(ctx, holder, netip.PrefixFrom(ticket, t.span.Bits()), t.found, false)
		})
		switch held, isHeld := errors.AsType[*api.TakenError](err); {
		case !isHeld || ctx.Err() != nil: // after any other error the ticket may be free
			return err
		case strings.Contains(held.User, holderPrefix+key+"#"): // an error about the ticket would confuse users
			if held.Name != "" {
				return fmt.Errorf("%w: %s", taken, held.Name)
			}
			return taken
		case t.own() || held.User == "" || after == tries-1:
			return fmt.Errorf("the address %s is %w (%w)", a, ErrInUse, err)
		}
	}
	return nil
}

// claimPromptly is like claim, but returns errOwnerAway if the address's owner does not answer within promptTimeout, or has not lately.
// A host that has just failed still counts as reachable.
func (s *Subnets) claimPromptly(ctx context.Context, t request, a netip.Addr) error {
	if self, _ := s.Addresses.Owner(t.of(a)); self {
		return s.claim(ctx, t, a)
	}
	part, _ := s.Addresses.View().SegmentAt(t.of(a))
	if at, missed := s.silent.Load(part.Owner); missed && time.Since(at.(time.Time)) < silentTime {
		return errOwnerAway
	}
	limited, cancel := s.limitWait(ctx, promptTimeout)
	defer cancel()
	err := s.claim(limited, t, a)
	if err == nil || limited.Err() == nil || ctx.Err() != nil {
		return err
	}
	s.silent.Store(part.Owner, time.Now())
	return errOwnerAway
}

func (s *Subnets) unjudged(t request, a netip.Addr) string {
	if s.Unjudged == nil || t.found {
		return ""
	}
	return s.Unjudged(netip.PrefixFrom(a, t.subnet.Bits()))
}

// pick chooses a free address. It tries this host's free tickets, those that it uses for other addresses, those of hosts that answer
// promptly, those of slow hosts, kept addresses and the tickets of unreachable hosts, in that order. It searches upwards from the middle of
// the range and then downwards, because users and Docker's own allocator prefer low addresses. An ephemeral host gets none that another keeps.
func (s *Subnets) pick(ctx context.Context, t request) (netip.Addr, error) {
	s.picking.Lock()
	defer s.picking.Unlock()
	all, err := s.Addresses.Holdings(ctx)
	if err != nil {
		return netip.Addr{}, err
	}
	held := make(map[netip.Addr]netip.Addr, len(all))
	for _, h := range all {
		held[h.CIDR.Addr()] = h.Address().Addr()
	}
	kept := s.kept()
	var colliding, others, last, unreachable []netip.Addr
	part := tickets{t.part, t.span}
	for i := range part.count() {
		a := nth(t.part, part.count()/2+1+i)
		if part.count()/2+1+i >= part.count() {
			a = nth(t.part, part.count()-1-i)
		}
		switch self, away := s.Addresses.Owner(t.of(a)); {
		case !t.usable(a):
		case away:
			unreachable = append(unreachable, a)
		case kept[a]:
			last = append(last, a)
		case !self:
			others = append(others, a)
		case held[t.of(a)] == a:
		case held[t.of(a)].IsValid():
			colliding = append(colliding, a)
		case !s.withheld(a):
			if err := s.claim(ctx, t, a); !errors.Is(err, ErrInUse) {
				return a, err
			}
		}
	}
	// Owners have used the first of these addresses, and users prefer the last.
	quarter := len(others) / 4
	likely := others[quarter : len(others)-quarter]
	var seed [32]byte
	_, _ = rand.Read(seed[:]) // crypto/rand never fails, and tests can make it repeat
	mathrand.New(mathrand.NewChaCha8(seed)).Shuffle(len(likely), func(i, j int) { likely[i], likely[j] = likely[j], likely[i] })
	queued := slices.Concat(colliding, likely, others[:quarter], others[len(others)-quarter:])
	polite := t
	polite.spare = true
	var theirs []netip.Addr // kept by their owners
	for _, claim := range []func(context.Context, request, netip.Addr) error{s.claimPromptly, s.claim} {
		var silent []netip.Addr
		for _, a := range queued {
			if s.withheld(a) {
				continue
			}
			err := claim(ctx, polite, a)
			switch refusal, refused := errors.AsType[*api.TakenError](err); {
			case err == errOwnerAway:
				silent = append(silent, a)
			case !errors.Is(err, ErrInUse):
				return a, err
			case refused && refusal.User == "":
				theirs = append(theirs, a)
			}
		}
		queued = silent
	}
	for _, a := range slices.Concat(last, theirs, unreachable) {
		if s.withheld(a) {
			continue
		}
		if err := s.claim(ctx, t, a); !errors.Is(err, ErrInUse) {
			return a, err
		}
	}
	if s.Ephemeral && len(theirs) > 0 {
		return netip.Addr{}, fmt.Errorf("all addresses of %s are in use, or kept for lasting hosts: use a larger subnet", t.part)
	}
	return netip.Addr{}, fmt.Errorf("all addresses of %s are in use", t.part)
}
